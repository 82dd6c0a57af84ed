//! Replaces a handler that has a mistake, so that its callers still find its method and its message.

use proc_macro2::TokenStream;
use quote::{ToTokens, format_ident, quote};
use syn::{Attribute, FnArg, Ident, ImplItemFn, Pat, PatType, ReturnType, Signature, Type, parse_quote};

use super::handler::{Handler, check_owned, is_misnamed_context, mentions, static_text};
use super::model::last_ident;
use crate::{attr, editor};

/// Returns a handler that never calls its method. `message` is the attribute `#[message]`, if the method has it. `mistake` is its
/// error, unless the compiler has found it.
pub(super) fn of(
    method: &ImplItemFn,
    message: Option<&Attribute>,
    actor: &Type,
    mistake: Option<&syn::Error>,
) -> Option<Handler> {
    let unknown = mistake.map(|mistake| unknown(mistake, actor));
    let mut values = Vec::new();
    for input in &method.sig.inputs {
        if let FnArg::Typed(input) = input
            && is_value(input)
            && !is_misnamed_context(&input.ty)
        {
            values.push(input.clone());
        }
    }
    let has_own_message = message.is_some() || values.len() != 1;
    for (at, value) in values.iter_mut().enumerate() {
        value.attrs.clear();
        if !matches!(*value.pat, Pat::Ident(_)) {
            let name = format_ident!("_{at}");
            *value.pat = parse_quote!(#name);
        }
        if !has_own_message {
            *value.ty = referent(&value.ty).clone();
        }
        if !is_usable(&value.ty, &method.sig) {
            *value.ty = unknown.clone()?;
        }
    }
    let mut output = method.sig.output.clone();
    if let ReturnType::Type(_, ty) = &mut output
        && !is_usable(ty, &method.sig)
    {
        **ty = unknown?;
    }
    let name = &method.sig.ident;
    let mut stub = method.clone();
    stub.sig = parse_quote!(fn #name(&mut self, #(#values),*) #output);
    let plain: Attribute = parse_quote!(#[message]);
    let mut handler = Handler::parse(&stub, has_own_message.then_some(&plain), actor).ok()?;
    // Routes and other users of the message need its traits.
    if let Some(own) = &mut handler.own
        && let Some(list) = message.and_then(|message| message.meta.require_list().ok())
    {
        own.derives = attr::take_derives(&mut list.tokens.clone());
    }
    Some(Handler { is_stub: true, ..handler })
}

/// Gives a type that fits any use to each wrong argument, because the body may be written for the type that the error advises.
pub(super) fn excuse_arguments(method: &mut ImplItemFn, mistake: &syn::Error, actor: &Type) {
    // An editor needs the types for its completions.
    if editor::is_asking() {
        return;
    }
    for input in &mut method.sig.inputs {
        if let FnArg::Typed(input) = input
            && is_value(input)
            && check_owned(&input.ty, "").is_err()
        {
            *input.ty = unknown(mistake, actor);
        }
    }
}

/// Returns a type that depends on an error, and so fits any use.
fn unknown(mistake: &syn::Error, actor: &Type) -> Type {
    if editor::is_asking() {
        return Type::Verbatim(mistake.to_compile_error());
    }
    // An incremental build would print the error again for each use of a type that contains it.
    let alias = unknown_alias(actor);
    parse_quote!(#alias)
}

/// Reports the errors of an actor in the definition of the type that [`unknown`] names.
pub(super) fn report(errors: &syn::Error, actor: &Type) -> TokenStream {
    let errors = errors.to_compile_error();
    if editor::is_asking() {
        return errors;
    }
    let alias = unknown_alias(actor);
    // The compiler would take the error itself for `()`.
    quote!(type #alias = <[(); { #errors 0 }] as ::core::iter::IntoIterator>::Item;)
}

fn unknown_alias(actor: &Type) -> Ident {
    last_ident(actor).map_or_else(|| format_ident!("__Unknown"), |name| format_ident!("__Unknown{name}"))
}

/// Returns whether a message or a reply can have this type of a method.
fn is_usable(ty: &Type, method: &Signature) -> bool {
    let tokens = ty.to_token_stream();
    let is_generic = method.generics.type_params().any(|param| mentions(&tokens, &param.ident.to_string()));
    !is_generic && check_owned(ty, "").is_ok() && static_text(ty).is_none()
}

/// Returns whether an argument belongs to the message.
fn is_value(input: &PatType) -> bool {
    !last_ident(referent(&input.ty)).is_some_and(|name| name == "Ctx" || name == "Flow" || name == "Run")
}

fn referent(ty: &Type) -> &Type {
    if let Type::Reference(reference) = ty { &reference.elem } else { ty }
}
