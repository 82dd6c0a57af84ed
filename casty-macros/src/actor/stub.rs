//! Replaces a handler that has a mistake, so that its callers still find its method and its message.

use quote::{ToTokens, format_ident};
use syn::{Attribute, FnArg, ImplItemFn, Pat, ReturnType, Type, parse_quote};

use super::handler::{Handler, check_owned, mentions, static_text};
use super::model::last_ident;
use crate::editor;

/// Returns a handler that never calls its method. `mistake` is its error, unless the compiler has found it.
pub(super) fn of(
    method: &ImplItemFn,
    has_own_message: bool,
    actor: &Type,
    mistake: Option<&syn::Error>,
) -> Option<Handler> {
    // A type that depends on an error fits any use. The compiler prints equal errors once.
    let unknown = mistake.map(syn::Error::to_compile_error);
    let unknown: Option<Type> = unknown.map(|error| {
        // The compiler would take the error itself for `()`.
        if editor::is_asking() {
            Type::Verbatim(error)
        } else {
            parse_quote!(<[(); #error] as ::core::iter::IntoIterator>::Item)
        }
    });
    let is_usable = |ty: &Type| {
        let tokens = ty.to_token_stream();
        let is_generic = method.sig.generics.type_params().any(|param| mentions(&tokens, &param.ident.to_string()));
        !is_generic && check_owned(ty, "").is_ok() && static_text(ty).is_none()
    };
    let mut values = Vec::new();
    for input in &method.sig.inputs {
        if let FnArg::Typed(input) = input
            && !last_ident(referent(&input.ty)).is_some_and(|name| name == "Ctx" || name == "Flow" || name == "Run")
        {
            values.push(input.clone());
        }
    }
    let has_own_message = has_own_message || values.len() != 1;
    for (at, value) in values.iter_mut().enumerate() {
        value.attrs.clear();
        if !matches!(*value.pat, Pat::Ident(_)) {
            let name = format_ident!("_{at}");
            *value.pat = parse_quote!(#name);
        }
        if !has_own_message {
            *value.ty = referent(&value.ty).clone();
        }
        if !is_usable(&value.ty) {
            *value.ty = unknown.clone()?;
        }
    }
    let mut output = method.sig.output.clone();
    if let ReturnType::Type(_, ty) = &mut output
        && !is_usable(ty)
    {
        **ty = unknown?;
    }
    let name = &method.sig.ident;
    let mut stub = method.clone();
    stub.sig = parse_quote!(fn #name(&mut self, #(#values),*) #output);
    let message: Attribute = parse_quote!(#[message]);
    let handler = Handler::parse(&stub, has_own_message.then_some(&message), actor).ok()?;
    Some(Handler { is_stub: true, ..handler })
}

fn referent(ty: &Type) -> &Type {
    if let Type::Reference(reference) = ty { &reference.elem } else { ty }
}
