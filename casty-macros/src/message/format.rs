//! Attributes of serde that need a format that describes itself, as JSON does. The format between nodes does not.

use proc_macro2::{Ident, TokenStream, TokenTree};
use quote::{ToTokens, quote, quote_spanned};
use syn::{Attribute, Data, Fields, LitStr, Member};

use super::model::Model;
use crate::path::Casty;

/// The attributes of one message that the format does not support.
#[derive(Default)]
pub(super) struct Unsupported {
    /// No value with one of these attributes can be decoded.
    always: Vec<Ident>,
    /// A value cannot be decoded if a field was skipped.
    skips: Vec<Skip>,
}

/// `skip_serializing_if = "predicate"`
struct Skip {
    argument: Ident,
    /// The variant of the field, if the message is an enum.
    variant: Option<Ident>,
    field: Member,
    predicate: TokenStream,
}

impl Unsupported {
    pub(super) fn of(model: &Model) -> Self {
        let mut found = Self::default();
        found.add_always(&model.item.attrs);
        match &model.item.data {
            Data::Struct(data) => found.add_fields(None, &data.fields),
            Data::Enum(data) => {
                for variant in &data.variants {
                    found.add_always(&variant.attrs);
                    found.add_fields(Some(&variant.ident), &variant.fields);
                }
            }
            Data::Union(_) => {}
        }
        found
    }

    fn add_always(&mut self, attrs: &[Attribute]) {
        let names = arguments(attrs).into_iter().map(|(name, _)| name);
        self.always.extend(names.filter(|name| name == "tag" || name == "untagged" || name == "flatten"));
    }

    fn add_fields(&mut self, variant: Option<&Ident>, fields: &Fields) {
        for (field, member) in fields.iter().zip(fields.members()) {
            self.add_always(&field.attrs);
            for (argument, value) in arguments(&field.attrs) {
                if argument == "skip_serializing_if"
                    && let Some(predicate) = value.and_then(|path| path.parse().ok())
                {
                    self.skips.push(Skip { argument, variant: variant.cloned(), field: member.clone(), predicate });
                }
            }
        }
    }

    /// Returns code for which the compiler prints a warning at each attribute. Macros cannot print warnings themselves.
    pub(super) fn warnings(&self) -> TokenStream {
        let arguments = self.always.iter().chain(self.skips.iter().map(|skip| &skip.argument));
        let warnings = arguments.map(|argument| {
            let note = format!(
                "the format between nodes does not describe itself, so it does not support `#[serde({argument})]`: leave the attribute out, or write `#[message(local)]` if the message stays on its node"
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

    /// Returns the code that refuses values that the receiver could not decode. It runs before a value is encoded.
    pub(super) fn checks(&self, at: &TokenStream) -> TokenStream {
        let casty = Casty;
        let refuse = |argument: &Ident| {
            let argument = argument.to_string();
            quote!(return ::core::result::Result::Err(#casty::EncodeError::unsupported::<Self>(#argument)))
        };
        if let Some(first) = self.always.first() {
            let refuse = refuse(first);
            return quote!(if true { #refuse; });
        }
        let checks = self.skips.iter().map(|Skip { argument, variant, field, predicate }| {
            let (refuse, variant) = (refuse(argument), variant.iter());
            quote! {
                #[allow(irrefutable_let_patterns)]
                if let #at #(::#variant)* { #field: field, .. } = self && #predicate(field) {
                    #refuse;
                }
            }
        });
        checks.collect()
    }
}

/// Returns the code that appends `self` to `out`. It checks a sample of the values if the type of a field may have attributes.
pub(super) fn encode(model: &Model) -> TokenStream {
    let casty = Casty;
    if model.field_types().iter().all(|ty| is_standard(ty.to_token_stream())) {
        return quote!(#casty::encode_into(self, out));
    }
    quote! {
        static CHECK: #casty::FormatCheck = #casty::FormatCheck::new();
        CHECK.encode(self, out)
    }
}

/// Returns whether a type consists only of common types of the standard library.
fn is_standard(ty: TokenStream) -> bool {
    const NAMES: &str = "bool char f32 f64 i8 i16 i32 i64 i128 isize u8 u16 u32 u64 u128 usize Box Option String Vec";
    ty.into_iter().all(|token| match token {
        TokenTree::Ident(name) => NAMES.split(' ').any(|standard| name == standard),
        TokenTree::Group(group) => is_standard(group.stream()),
        TokenTree::Punct(_) | TokenTree::Literal(_) => true,
    })
}

/// Returns the arguments of all `#[serde(…)]` attributes, with their values if they are strings.
fn arguments(attrs: &[Attribute]) -> Vec<(Ident, Option<String>)> {
    let serde = attrs.iter().filter(|attr| attr.path().is_ident("serde"));
    let tokens: Vec<TokenTree> = serde
        .filter_map(|attr| attr.meta.require_list().ok())
        .flat_map(|list| list.tokens.clone().into_iter().chain(quote!(,)))
        .collect();
    let arguments = tokens.split(|token| matches!(token, TokenTree::Punct(punct) if punct.as_char() == ','));
    let parsed = arguments.filter_map(|argument| match argument {
        [TokenTree::Ident(name), rest @ ..] => {
            let value = rest.last().and_then(|value| syn::parse2::<LitStr>(value.to_token_stream()).ok());
            Some((name.clone(), value.map(|value| value.value())))
        }
        _ => None,
    });
    parsed.collect()
}

#[cfg(test)]
mod tests {
    use crate::attr::Args;

    use super::*;

    fn found(item: TokenStream) -> (Vec<String>, Vec<String>) {
        let found = Unsupported::of(&Model::parse(item, Args::default()).unwrap());
        let skips = found.skips.iter().map(|skip| format!("{} {}", skip.field.to_token_stream(), skip.predicate));
        (found.always.iter().map(Ident::to_string).collect(), skips.collect())
    }

    #[test]
    fn attributes_are_found_on_the_type_its_variants_and_fields() {
        let (always, skips) = found(quote! {
            #[serde(rename_all = "camelCase", tag = "type")]
            enum Event {
                #[serde(untagged)]
                Other(#[serde(default, skip_serializing_if = "Option::is_none")] Option<u8>),
                Plain { #[serde(flatten)] rest: Rest, #[serde(rename = "tag")] name: String },
            }
        });
        assert_eq!(
            (always, skips),
            (
                vec!["tag".to_owned(), "untagged".to_owned(), "flatten".to_owned()],
                vec!["0 Option :: is_none".to_owned()]
            )
        );
    }
}
