//! Emits code together with errors, so that the compiler reports each mistake only once.

use proc_macro2::TokenStream;
use quote::quote;

/// Returns `rest`, which is the user's item with the code that could be generated for it, and the errors.
///
/// Without `rest` the compiler would also report every use of the missing code. It comes first, because an editor completes a name only
/// if typing does not move it within the expansion.
pub(crate) fn with_errors(errors: impl Into<Option<syn::Error>>, rest: TokenStream) -> TokenStream {
    let errors = errors.into().map(|errors| errors.to_compile_error());
    quote! {
        #rest
        #errors
    }
}

/// Returns an item for code that does not parse. The compiler has reported that already, so a macro adds no error. If the compiler
/// accepts a syntax that the macro does not know, this item stops the build, so that no stub ever runs.
pub(crate) fn unparsed() -> TokenStream {
    quote! {
        const _: () = {
            fn unparsed<T>() {
                const { ::core::assert!(::core::mem::size_of::<T>() > 0, "casty cannot parse this item: move new syntax into a function or a type alias outside of it") }
            }
            #[used]
            static UNPARSED: fn() = unparsed::<()>;
        };
    }
}
