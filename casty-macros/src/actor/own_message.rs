//! The message that is generated from the arguments of a `#[message]` method.

use proc_macro2::TokenStream;
use quote::quote;
use syn::{Attribute, FnArg, Ident, ImplItemFn, Meta, Pat, PatType, Type, Visibility};

use super::getter;
use super::handler::{Arg, check_owned};
use super::namespace::Import;
use crate::{attr, self_type};

/// The generated message: a struct with a field for each argument.
pub(crate) struct OwnMessage {
    /// The name of the struct.
    pub(crate) ident: Ident,
    /// How it gets into the scope of the actor.
    pub(super) import: Import,
    /// The visibility of the struct and its fields.
    pub(crate) vis: Visibility,
    /// The fields, in the order of the arguments.
    pub(crate) fields: Vec<Field>,
    /// The arguments of `#[message(…)]`, without `derive(…)`.
    pub(crate) args: TokenStream,
    /// An attribute for each `derive(…)` among the arguments. Without one, the message gets those of its actor.
    pub(crate) derives: Vec<Attribute>,
}

/// An argument, which becomes a field of the message.
pub(crate) struct Field {
    pub(crate) ident: Ident,
    pub(crate) ty: TokenStream,
    /// The attribute `#[self_describing]`, if the argument has it.
    pub(crate) self_describing: Option<Attribute>,
    /// The attribute `#[added]`, if the argument has it.
    pub(crate) added: Option<Attribute>,
}

impl OwnMessage {
    /// Returns the message `ident` of a method, and the arguments of the method after `self`.
    pub(crate) fn parse(
        ident: Ident,
        method: &ImplItemFn,
        attr: &Attribute,
        actor: &Type,
    ) -> syn::Result<(Self, Vec<Arg>)> {
        let (mut args, mut fields): (Vec<Arg>, Vec<Field>) = (Vec::new(), Vec::new());
        for input in &method.sig.inputs {
            let FnArg::Typed(input) = input else { continue };
            let arg = match Arg::of(&input.ty) {
                Arg::Value => {
                    let field = Field::parse(input, actor)?;
                    let arg = Arg::Field(field.ident.clone());
                    fields.push(field);
                    arg
                }
                _ if args.iter().any(Arg::is_ctx) => {
                    return Err(syn::Error::new_spanned(input, "a handler can take its context only once"));
                }
                ctx => ctx,
            };
            args.push(arg);
        }
        let vis = match &method.vis {
            Visibility::Inherited => syn::parse_quote!(pub),
            vis => vis.clone(),
        };
        let mut meta = match &attr.meta {
            Meta::Path(_) => TokenStream::new(),
            Meta::List(list) => list.tokens.clone(),
            Meta::NameValue(pair) => {
                let message = "write `#[message]`, or `#[message(name = \"…\", version = 2)]` to set the wire name and the version";
                return Err(syn::Error::new_spanned(pair, message));
            }
        };
        let derives = attr::take_derives(&mut meta);
        let types = fields.iter().map(|field| &field.ty);
        let output = &method.sig.output;
        let import = getter::import(&ident, quote!(#(#types,)* #actor #output), method.sig.ident.span());
        Ok((Self { ident, import, vis, fields, args: meta, derives }, args))
    }
}

impl Field {
    fn parse(input: &PatType, actor: &Type) -> syn::Result<Self> {
        check_owned(&input.ty, "a message")?;
        match &*input.pat {
            Pat::Ident(pat) if pat.by_ref.is_none() && pat.subpat.is_none() => {
                let self_describing = attr::find(&input.attrs, &[attr::SELF_DESCRIBING]).cloned();
                let added = attr::find(&input.attrs, &[attr::ADDED]).cloned();
                Ok(Self { ident: pat.ident.clone(), ty: self_type::resolve(&input.ty, actor), self_describing, added })
            }
            pat => {
                let message =
                    "an argument becomes a field of the message: give it a name, and destructure it in the body";
                Err(syn::Error::new_spanned(pat, message))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use quote::ToTokens;
    use syn::parse_quote;

    use super::*;

    fn parse(method: ImplItemFn) -> Result<(OwnMessage, Vec<Arg>), String> {
        let attr = method.attrs.first().cloned().unwrap_or_else(|| parse_quote!(#[message]));
        let ident = parse_quote!(Rename);
        OwnMessage::parse(ident, &method, &attr, &parse_quote!(Account)).map_err(|error| error.to_string())
    }

    fn error(method: ImplItemFn) -> String {
        parse(method).err().unwrap()
    }

    #[test]
    fn all_arguments_except_the_context_become_fields() {
        let (message, args) = parse(parse_quote!(
            pub(crate) fn rename(&mut self, mut name: &'static str, ctx: &Ctx<Self>, friends: Vec<Self>) {}
        ))
        .unwrap();
        let fields: Vec<_> = message.fields.iter().map(|field| format!("{}: {}", field.ident, field.ty)).collect();
        assert_eq!(fields, ["name: & 'static str", "friends: Vec < Account >"]);
        assert_eq!(message.vis.to_token_stream().to_string(), "pub (crate)");
        assert_eq!(args, [Arg::Field(parse_quote!(name)), Arg::Ctx, Arg::Field(parse_quote!(friends))]);
        assert!(message.args.is_empty());
    }

    #[test]
    fn the_wire_name_is_passed_to_the_message() {
        let (message, args) = parse(parse_quote!(
            #[message(name = "bank.Rename")]
            fn rename(&mut self) {}
        ))
        .unwrap();
        assert_eq!(message.args.to_string(), "name = \"bank.Rename\"");
        assert!(message.fields.is_empty() && args.is_empty());
        assert!(
            error(parse_quote!(
                #[message = "x"]
                fn rename(&mut self) {}
            ))
            .contains("to set the wire name")
        );
    }

    #[test]
    fn an_argument_must_have_a_name_and_be_owned() {
        assert!(
            error(parse_quote!(
                fn rename(&mut self, _: String) {}
            ))
            .contains("give it a name")
        );
        assert!(
            error(parse_quote!(
                fn rename(&mut self, (a, b): (u8, u8)) {}
            ))
            .contains("give it a name")
        );
        assert!(
            error(parse_quote!(
                fn rename(&mut self, name: &str) {}
            ))
            .contains("not a reference")
        );
        assert!(
            error(parse_quote!(
                fn rename(&mut self, name: impl Into<String>) {}
            ))
            .contains("name the type")
        );
        assert!(
            error(parse_quote!(
                fn rename(&mut self, a: &Ctx<Self>, b: &Ctx<Self>) {}
            ))
            .contains("once")
        );
    }
}
