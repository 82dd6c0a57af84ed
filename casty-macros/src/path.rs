//! The path under which generated code finds casty. No other file of this crate contains it.

use std::cell::RefCell;

use proc_macro2::{Ident, Span, TokenStream};
use quote::{ToTokens, quote, quote_spanned};
use syn::{Attribute, Path};

thread_local! {
    /// The path of the crate from the argument `crate = path` of the macro that is being expanded.
    static CRATE: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Runs a macro whose generated code finds casty at `path`, or at `::casty` if the user gave none.
pub(crate) fn with_crate<T>(path: Option<&Path>, expand: impl FnOnce() -> T) -> T {
    let path = path.map(|path| path.to_token_stream().to_string());
    let outer = CRATE.replace(path.or_else(|| CRATE.with_borrow(Clone::clone)));
    let expanded = expand();
    CRATE.replace(outer);
    expanded
}

/// Returns the path as text, for the arguments of serde's attributes.
fn private(item: &str) -> String {
    let path = CRATE.with_borrow(|path| path.clone().unwrap_or_else(|| "::casty".to_owned()));
    format!("{path}::__private::{item}")
}

/// The tokens `::casty::__private`, for use in `quote!`.
#[derive(Clone, Copy)]
pub(crate) struct Casty;

impl ToTokens for Casty {
    fn to_tokens(&self, tokens: &mut TokenStream) {
        tokens.extend(self.at(Span::call_site()));
    }
}

impl Casty {
    /// Returns the same path for a call that may not compile. The compiler then reports the error at `span`.
    pub(crate) fn at(self, span: Span) -> TokenStream {
        let path = CRATE.with_borrow(|path| path.as_ref().and_then(|path| path.parse::<TokenStream>().ok()));
        match path {
            Some(path) => {
                let path = place(path, span);
                quote_spanned!(span=> #path::__private)
            }
            None => quote_spanned!(span=> ::casty::__private),
        }
    }

    /// Returns the bound `ty: name`. If the bound does not hold, the compiler reports the error at `ty`.
    pub(crate) fn bound(self, ty: &impl ToTokens, name: &str) -> TokenStream {
        let ty = ty.to_token_stream();
        // The compiler marks a bound from its first token to its last. So all tokens after the type get the span of the type's
        // end.
        let end = ty.clone().into_iter().last().map_or_else(Span::call_site, |last| last.span());
        let (casty, name) = (self.at(end), Ident::new(name, end));
        let colon = quote_spanned!(end=> :);
        quote!(#ty #colon #casty::#name)
    }

    /// Returns the bound of a field that serde writes and reads.
    pub(crate) fn wire_bound(self, ty: &impl ToTokens) -> TokenStream {
        let has_map = ty.to_token_stream().into_iter().any(|token| token.to_string() == "Map");
        self.bound(ty, if has_map { "WireFieldWithMap" } else { "WireField" })
    }
}

/// Returns the same tokens, for which the compiler reports errors at `span`.
pub(crate) fn place(tokens: TokenStream, span: Span) -> TokenStream {
    if crate::editor::is_asking() {
        // A rename would replace the text at `span`.
        return tokens;
    }
    let tokens = tokens.into_iter().map(|mut token| {
        token.set_span(span);
        token
    });
    tokens.collect()
}

/// Returns the path of serde, for serde's `crate` argument.
pub(crate) fn serde() -> String {
    private("serde")
}

/// Returns an import that makes `serde` a name beside a type with added fields. `JsonSchema` uses that name for a field with `default` and
/// `serialize_with`. The import is a glob, so that it can be repeated and never conflicts with the user's own names.
pub(crate) fn import_of_serde() -> TokenStream {
    let casty = Casty;
    quote::quote!(#[allow(unused_imports, clippy::wildcard_imports)] use #casty::serde_name::*;)
}

/// Returns the attribute of serde that `#[self_describing]` stands for. It avoids `with`, whose module `JsonSchema` takes for a type.
pub(crate) fn self_describing() -> Attribute {
    let (serialize, deserialize) = (private("self_describing::serialize"), private("self_describing::deserialize"));
    syn::parse_quote!(#[serde(serialize_with = #serialize, deserialize_with = #deserialize)])
}

/// Returns the bounds of a field, for serde's `bound` argument.
pub(crate) fn serde_field() -> String {
    format!("{0}::Serialize + {0}::de::DeserializeOwned", serde())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Programs that test the macros have casty under its own name too, so they would not notice the default path.
    #[test]
    fn with_a_given_path_no_generated_code_names_casty() {
        let args = || quote!(crate = framework::actors);
        let block = quote! {
            impl Sum {
                fn new(_: EntityId) -> Self {}
                #[handler]
                async fn add(&mut self, add: Add) -> Result<u64, Full> {}
                #[message]
                fn get(&self, unit: Unit) -> Deferred<u64> {}
            }
        };
        for expanded in [
            crate::message::expand(
                args(),
                quote!(
                    struct Add {
                        amount: Amount,
                    }
                ),
            ),
            crate::persistent::expand(
                args(),
                quote!(
                    struct Sum {
                        sum: u64,
                    }
                ),
            ),
            crate::actor::expand(args(), block),
        ] {
            let text = expanded.to_string().replace(' ', "");
            assert!(text.contains("framework::actors::__private") && !text.contains("casty::"), "{text}");
        }
    }
}
