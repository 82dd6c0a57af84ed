//! Warns of attributes of serde that need a format that describes itself, as JSON does. casty's default format does not.

use proc_macro2::{Ident, TokenStream, TokenTree};
use quote::{quote, quote_spanned};
use syn::{Attribute, Data};

use super::model::Model;

/// Returns code for which the compiler prints a warning at each such attribute. Macros cannot print warnings themselves.
pub(super) fn warnings(model: &Model) -> TokenStream {
    let warnings = unsupported(model).into_iter().map(|argument| {
        let note = format!(
            "`#[serde({argument})]` needs a format that describes itself: write `#[message(self_describing)]`, or `#[message(local)]` if the message stays on its node"
        );
        let call = quote_spanned!(argument.span()=> unsupported_by_the_format);
        quote! {
            const _: () = {
                #[deprecated(note = #note)]
                const fn unsupported_by_the_format() {}
                #call()
            };
        }
    });
    warnings.collect()
}

/// Returns the arguments of `#[serde(…)]` that the format of the message does not support.
fn unsupported(model: &Model) -> Vec<Ident> {
    if model.args.self_describing.is_some() {
        return Vec::new();
    }
    let variants = match &model.item.data {
        Data::Enum(data) => data.variants.iter().flat_map(|variant| &variant.attrs).collect(),
        _ => Vec::new(),
    };
    let attrs =
        model.item.attrs.iter().chain(variants).chain(model.fields().into_iter().flat_map(|field| &field.attrs));
    let is_unsupported =
        |name: &Ident| ["tag", "untagged", "flatten", "skip_serializing_if"].iter().any(|known| name == known);
    attrs.flat_map(arguments).filter(is_unsupported).collect()
}

/// Returns the names of the arguments of an attribute of serde.
fn arguments(attr: &Attribute) -> Vec<Ident> {
    let list = attr.meta.require_list().ok().filter(|list| list.path.is_ident("serde"));
    let tokens: Vec<TokenTree> = list.into_iter().flat_map(|list| list.tokens.clone()).collect();
    let arguments = tokens.split(|token| matches!(token, TokenTree::Punct(punct) if punct.as_char() == ','));
    let names = arguments.filter_map(|argument| match argument {
        [TokenTree::Ident(name), ..] => Some(name.clone()),
        _ => None,
    });
    names.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::attr::Args;

    #[test]
    fn attributes_are_found_on_the_type_its_variants_and_fields() {
        let item = quote! {
            #[serde(rename_all = "camelCase", tag = "type")]
            enum Event {
                #[serde(untagged)]
                Other(#[serde(default, skip_serializing_if = "Option::is_none")] Option<u8>),
                Plain { #[serde(flatten)] rest: Rest, #[serde(rename = "tag")] name: String },
            }
        };
        let found = |args| unsupported(&Model::parse(item.clone(), Args::parse(args).unwrap()).unwrap());
        assert_eq!(found(quote!()), ["tag", "untagged", "skip_serializing_if", "flatten"]);
        assert_eq!(found(quote!(self_describing)), [""; 0]);
    }
}
