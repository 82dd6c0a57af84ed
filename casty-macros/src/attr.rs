//! Parses attributes and their arguments.

use proc_macro2::{Span, TokenStream, TokenTree};
use quote::ToTokens;
use syn::parse::Parser;
use syn::{Attribute, LitInt, LitStr, Meta, Path};

use crate::errors::Errors;

/// The name of the attribute on a field, and of the argument of `#[message]`.
pub(crate) const SELF_DESCRIBING: &str = "self_describing";

/// The attribute of a field that earlier programs lack.
pub(crate) const ADDED: &str = "added";

/// The names of arguments of `#[actor]` and of its handlers.
pub(crate) const UNDO_ON_ERR: &str = "undo_on_err";
pub(crate) const TRANSIENT: &str = "transient";
pub(crate) const RETRY_ON_ERR: &str = "retry_on_err";

/// The names of the arguments of a flow's `#[message]`. The first one is also an attribute.
pub(crate) const FLOW: &str = "flow";
pub(crate) const THEN: &str = "then";

/// The arguments of `#[actor]` and `#[message]`.
#[derive(Default)]
pub(crate) struct Args {
    /// The wire name, if the user set it: `name = "…"`.
    pub(crate) name: Option<LitStr>,
    /// The version of a message: `version = 2`.
    pub(crate) version: Option<LitInt>,
    /// `local`: the message or actor is used only on its own node.
    pub(crate) local: Option<Path>,
    /// `self_describing`: the message and the reply to it are encoded in a format that describes itself.
    pub(crate) self_describing: Option<Path>,
    /// The replacement for the module path in the wire names of an actor's method messages: `messages = "…"`.
    pub(crate) messages: Option<LitStr>,
    /// Where generated code finds casty: `crate = path`.
    pub(crate) krate: Option<Path>,
    /// The place of an actor's `undo_on_err`, which [`take_flag`] has removed.
    pub(crate) undo_on_err: Option<Span>,
    /// The place of its `retry_on_err`.
    pub(crate) retry_on_err: Option<Span>,
    /// An attribute for each `derive(…)` of an actor, which [`take_derives`] has removed.
    pub(crate) derives: Vec<Attribute>,
}

impl Args {
    /// Parses the arguments. After a mistake, it keeps `local` and `crate`, without which there would be further errors.
    pub(crate) fn recover(args: TokenStream, errors: &mut Errors) -> Self {
        errors.take(Self::parse(args.clone())).unwrap_or_else(|| {
            let tokens: Vec<_> = args.into_iter().collect();
            let mut kept = Self::default();
            for arg in tokens.split(is_comma) {
                let one = Self::parse(arg.iter().cloned().collect()).unwrap_or_default();
                kept.local = kept.local.or(one.local);
                kept.krate = kept.krate.or(one.krate);
            }
            kept
        })
    }

    /// Parses the arguments of the attribute.
    pub(crate) fn parse(args: TokenStream) -> syn::Result<Self> {
        // An actor has already taken its short name.
        if let Some(name) = take_strings(&mut args.clone()).first() {
            let message = format!("only an actor has a short name: write `name = {}`", name.token());
            return Err(syn::Error::new(name.span(), message));
        }

        let mut parsed = Self::default();
        let parser = syn::meta::parser(|meta| {
            if meta.path.is_ident("local") {
                parsed.local = Some(meta.path);
                return Ok(());
            }
            if meta.path.is_ident(SELF_DESCRIBING) {
                parsed.self_describing = Some(meta.path);
                return Ok(());
            }
            if meta.path.is_ident("crate") {
                parsed.krate = Some(meta.value()?.parse()?);
                return Ok(());
            }
            if meta.path.is_ident("version") {
                let value = version(meta.value()?.parse()?)?;
                return match parsed.version.replace(value) {
                    Some(_) => Err(meta.error("the version is given twice")),
                    None => Ok(()),
                };
            }
            if meta.path.is_ident(TRANSIENT) {
                let message =
                    "`transient` marks one method: write `#[message(transient)]` or `#[handler(transient)]` above it";
                return Err(meta.error(message));
            }
            let is_name = meta.path.is_ident("name");
            if !is_name && !meta.path.is_ident("messages") {
                let given = meta.path.to_token_stream();
                let allowed = "`name = \"…\"`, `version = …` and `self_describing` of a message, a name in quotes and `messages = \"…\"` of an actor, `derive(…)`, `undo_on_err` and `retry_on_err` of an actor or a method, `transient` and `flow` of a method, `then = path` of a flow, `local` and `crate = path` are allowed";
                return Err(meta.error(format!("unknown argument `{given}`; {allowed}")));
            }
            let value = wire_name(meta.value()?.parse()?)?;
            if (if is_name { &mut parsed.name } else { &mut parsed.messages }).replace(value).is_some() {
                return Err(meta.error("the wire name is given twice"));
            }
            Ok(())
        });
        parser.parse2(args)?;
        match (parsed.name.as_ref().or(parsed.messages.as_ref()), &parsed.version, &parsed.local) {
            (Some(name), _, Some(_)) => {
                Err(syn::Error::new(name.span(), "a `local` type has no wire name: remove `name` or `local`"))
            }
            (None, Some(version), Some(_)) => {
                Err(syn::Error::new(version.span(), "a `local` type has no version: remove `version` or `local`"))
            }
            _ => Ok(parsed),
        }
    }

    /// Applies the string in `#[actor("account")]`, which stands for both `name` and `messages`.
    pub(crate) fn set_short_name(&mut self, name: LitStr) -> syn::Result<()> {
        let name = wire_name(name)?;
        if self.local.is_some() {
            return Err(syn::Error::new(name.span(), "a `local` actor has no wire name: remove this name or `local`"));
        }
        if self.name.is_some() || self.messages.is_some() {
            let message = "this string sets both `name` and `messages`: write it alone, or write `name = \"…\", messages = \"…\"` instead. \
                           A deployed actor must keep the names that it has";
            return Err(syn::Error::new(name.span(), message));
        }

        self.name = Some(name.clone());
        self.messages = Some(name);
        Ok(())
    }
}

/// Checks that a string can be a wire name.
fn wire_name(name: LitStr) -> syn::Result<LitStr> {
    if name.value().is_empty() || name.value().contains(char::is_whitespace) {
        return Err(syn::Error::new(name.span(), "a wire name must not be empty or contain whitespace"));
    }
    Ok(name)
}

/// Removes the arguments that are only a string, and returns them.
pub(crate) fn take_strings(args: &mut TokenStream) -> Vec<LitStr> {
    let tokens: Vec<_> = std::mem::take(args).into_iter().collect();
    let mut strings = Vec::new();
    for arg in tokens.split_inclusive(is_comma) {
        let value = arg.iter().filter(|token| !is_comma(token)).cloned().collect();
        match syn::parse2(value) {
            Ok(string) => strings.push(string),
            Err(_) => args.extend(arg.iter().cloned()),
        }
    }
    strings
}

/// Removes a flag from the arguments of an attribute, and returns its place.
pub(crate) fn take_flag(args: &mut TokenStream, flag: &str) -> Option<Span> {
    let tokens: Vec<_> = std::mem::take(args).into_iter().collect();
    let mut found = None;
    for arg in tokens.split_inclusive(is_comma) {
        match arg {
            [TokenTree::Ident(name), rest @ ..] if name == flag && rest.iter().all(is_comma) => {
                found = Some(name.span())
            }
            _ => args.extend(arg.iter().cloned()),
        }
    }
    found
}

/// Removes each `derive(…)` from the arguments of `#[actor]` or of a method's `#[message]`, and returns them as attributes.
pub(crate) fn take_derives(args: &mut TokenStream) -> Vec<Attribute> {
    let tokens: Vec<_> = std::mem::take(args).into_iter().collect();
    let mut derives = Vec::new();
    for arg in tokens.split_inclusive(is_comma) {
        match arg {
            [TokenTree::Ident(name), TokenTree::Group(traits), rest @ ..]
                if name == "derive" && rest.iter().all(is_comma) =>
            {
                derives.push(syn::parse_quote!(#[#name #traits]))
            }
            _ => args.extend(arg.iter().cloned()),
        }
    }
    derives
}

pub(crate) fn is_comma(token: &TokenTree) -> bool {
    matches!(token, TokenTree::Punct(punct) if punct.as_char() == ',')
}

/// Removes a flag from the `#[handler]` or `#[message]` of a method, and returns its place.
pub(crate) fn take_flag_of_method(attrs: &mut [Attribute], flag: &str) -> Option<Span> {
    let attr = attrs.iter_mut().find(|attr| attr.path().is_ident("handler") || attr.path().is_ident("message"))?;
    let Meta::List(list) = &mut attr.meta else { return None };
    let found = take_flag(&mut list.tokens, flag)?;
    if list.tokens.is_empty() {
        attr.meta = Meta::Path(list.path.clone());
    }
    Some(found)
}

/// Removes `name = value` from the `#[message]` of a method, and returns the value.
pub(crate) fn take_value_of_method(attrs: &mut [Attribute], name: &str) -> Option<TokenStream> {
    let attr = attrs.iter_mut().find(|attr| attr.path().is_ident("message"))?;
    let Meta::List(list) = &mut attr.meta else { return None };
    let tokens: Vec<_> = std::mem::take(&mut list.tokens).into_iter().collect();
    let mut found = None;
    for arg in tokens.split_inclusive(is_comma) {
        match arg {
            [TokenTree::Ident(key), TokenTree::Punct(equals), value @ ..] if key == name && equals.as_char() == '=' => {
                found = Some(value.iter().filter(|token| !is_comma(token)).cloned().collect());
            }
            _ => list.tokens.extend(arg.iter().cloned()),
        }
    }
    found
}

/// Checks that a version is at least 1.
pub(crate) fn version(literal: LitInt) -> syn::Result<LitInt> {
    match literal.base10_parse::<u32>()? {
        0 => Err(syn::Error::new(literal.span(), "the first version is 1")),
        _ => Ok(literal),
    }
}

/// Removes the attribute `#[name]` from `attrs` and returns it.
pub(crate) fn take(attrs: &mut Vec<Attribute>, name: &str) -> Option<Attribute> {
    let at = attrs.iter().position(|attr| attr.path().is_ident(name))?;
    Some(attrs.remove(at))
}

/// Returns the first attribute that has one of these names.
pub(crate) fn find<'a>(attrs: &'a [Attribute], names: &[&str]) -> Option<&'a Attribute> {
    attrs.iter().find(|attr| names.iter().any(|name| attr.path().is_ident(name)))
}

#[cfg(test)]
mod tests {
    use quote::quote;

    use super::*;

    fn error(args: TokenStream) -> String {
        Args::parse(args).err().unwrap().to_string()
    }

    #[test]
    fn a_wire_name_is_read() {
        assert_eq!(Args::parse(quote!(name = "bank.Account")).unwrap().name.unwrap().value(), "bank.Account");
        let none = Args::parse(quote!()).unwrap();
        assert!(none.name.is_none() && none.local.is_none());
        assert!(Args::parse(quote!(local)).unwrap().local.is_some());
    }

    #[test]
    fn undo_on_err_is_removed_from_any_position() {
        for mut args in [quote!(undo_on_err, name = "a",), quote!(name = "a", undo_on_err)] {
            assert!(take_flag(&mut args, UNDO_ON_ERR).is_some());
            assert_eq!(args.to_string(), quote!(name = "a",).to_string());
        }
        assert!(take_flag(&mut quote!(undo_on_err = false, crate = undo_on_err), UNDO_ON_ERR).is_none());
    }

    #[test]
    fn invalid_arguments_are_reported() {
        assert!(error(quote!(lokal)).starts_with("unknown argument `lokal`; `name = \"…\"`"));
        assert!(error(quote!(local, name = "a")).contains("has no wire name"));
        assert!(error(quote!(name = "")).contains("must not be empty"));
        assert!(error(quote!(name = "a b")).contains("whitespace"));
        assert_eq!(error(quote!(version = 0)), "the first version is 1");
        assert_eq!(error(quote!(version = 2, version = 3)), "the version is given twice");
        assert!(error(quote!(local, version = 2)).contains("has no version"));
        assert_eq!(error(quote!(name = "a", name = "b")), "the wire name is given twice");
    }
}
