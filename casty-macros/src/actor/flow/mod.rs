//! Parses a `#[message(flow)]` method.

mod body;
mod captures;

use proc_macro2::{Span, TokenStream};
use quote::ToTokens;
use syn::{FnArg, Ident, ImplItemFn, Pat, ReturnType, Type, parse_quote};

use super::handler::Arg;
use super::model::last_ident;
use crate::errors::Errors;
use crate::path::Casty;

/// The parts of a handler that only a flow has.
pub(crate) struct Flow {
    /// The function that gets its result.
    pub(crate) then: Option<TokenStream>,
    /// Its steps and undos in the order of its source, such as `call Hold`.
    pub(crate) steps: Vec<String>,
    /// The place of its return type, or else of its name.
    pub(crate) output: Span,
}

/// The advice for a flow that uses `self` or a context.
const USE_WITH: &str = "read or change the entity in a step: `flow.with(\"name\", |entity, ctx| …).await`";

impl Flow {
    /// Checks a flow, and rewrites its body. After a mistake, the method is left in a form that compiles, so that only the first one is
    /// reported, and its callers still find its message.
    pub(crate) fn parse(method: &mut ImplItemFn, then: Option<TokenStream>, errors: &mut Errors) -> Self {
        let output = match &method.sig.output {
            ReturnType::Type(_, ty) => first_span(ty),
            ReturnType::Default => method.sig.ident.span(),
        };
        let checked = check_signature(method, then.is_some()).and_then(|flow| body::rewrite(method, &flow));
        let steps = errors.take(checked).unwrap_or_else(|| {
            disarm(method);
            Vec::new()
        });
        Self { then, steps, output }
    }
}

fn first_span(tokens: impl ToTokens) -> Span {
    tokens.into_token_stream().into_iter().next().map_or_else(Span::call_site, |token| token.span())
}

/// Returns whether an argument is the `&mut Flow`.
fn is_flow(ty: &Type) -> bool {
    matches!(ty, Type::Reference(reference) if last_ident(&reference.elem).is_some_and(|name| name == "Flow"))
}

/// Returns the name of the flow's first argument.
fn check_signature(method: &ImplItemFn, has_then: bool) -> syn::Result<Ident> {
    let sig = &method.sig;
    let first = "take `flow: &mut Flow<'_, Self>` as its first argument";
    for input in &sig.inputs {
        match input {
            FnArg::Receiver(receiver) => {
                let message = format!(
                    "a flow has no `self`, because it runs again from its start whenever it continues: {first}, and {USE_WITH}"
                );
                return Err(syn::Error::new_spanned(receiver, message));
            }
            FnArg::Typed(input) if Arg::of(&input.ty).is_ctx() => {
                return Err(syn::Error::new_spanned(input, format!("a flow has no context: {USE_WITH}")));
            }
            FnArg::Typed(_) => {}
        }
    }
    let flow = match sig.inputs.first() {
        Some(FnArg::Typed(input)) if is_flow(&input.ty) && is_exclusive(&input.ty) => match &*input.pat {
            Pat::Ident(pat) => pat.ident.clone(),
            _ => Ident::new("_flow", Span::call_site()),
        },
        _ => {
            return Err(syn::Error::new(sig.ident.span(), format!("a flow makes its steps through a `Flow`: {first}")));
        }
    };
    if sig.asyncness.is_none() {
        return Err(syn::Error::new(sig.ident.span(), "a flow awaits its steps: make it an `async fn`"));
    }
    match &sig.output {
        ReturnType::Type(_, ty) if !has_then && !matches!(&**ty, Type::Tuple(tuple) if tuple.elems.is_empty()) => {
            let message = "no caller waits for the result of a flow: write `#[message(flow, then = Self::ended)]`, and store the result \
                           in `fn ended(&mut self, result: …)`";
            Err(syn::Error::new_spanned(ty, message))
        }
        _ => Ok(flow),
    }
}

fn is_exclusive(ty: &Type) -> bool {
    matches!(ty, Type::Reference(reference) if reference.mutability.is_some())
}

/// Gives a method with a mistake the signature of a flow, and a body that does nothing.
fn disarm(method: &mut ImplItemFn) {
    let casty = Casty;
    let is_field =
        |input: &FnArg| matches!(input, FnArg::Typed(input) if !is_flow(&input.ty) && !Arg::of(&input.ty).is_ctx());
    let (fields, others): (Vec<_>, Vec<_>) = std::mem::take(&mut method.sig.inputs).into_iter().partition(is_field);
    // With the user's own argument, the import of `Flow` stays in use.
    let flow = others.into_iter().find(|input| matches!(input, FnArg::Typed(input) if is_flow(&input.ty)));
    let flow = flow.unwrap_or_else(|| parse_quote!(_: &mut #casty::Flow<'_, Self>));
    method.sig.inputs = parse_quote!(#flow #(, #fields)*);
    method.sig.asyncness = Some(Default::default());
    method.block = parse_quote!({ loop {} });
    method.attrs.push(parse_quote!(#[allow(unused_variables, unused_mut)]));
}
