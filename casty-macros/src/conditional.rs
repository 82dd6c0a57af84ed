//! Lets the compiler decide a condition on a field or a method. A macro gets these unevaluated.

use proc_macro2::TokenStream;
use quote::{ToTokens, quote};

use crate::path::Casty;

/// Returns the item for each value of the condition, each with the macro `name`. The compiler expands only one of them.
pub(crate) fn either(
    condition: &TokenStream,
    name: &str,
    args: &TokenStream,
    holds: impl ToTokens,
    fails: impl ToTokens,
) -> TokenStream {
    let casty = Casty;
    let name = quote::format_ident!("{name}");
    quote! {
        #[cfg(#condition)]
        #[#casty::#name(#args)]
        #holds

        #[cfg(not(#condition))]
        #[#casty::#name(#args)]
        #fails
    }
}
