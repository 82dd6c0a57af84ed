//! Parses a `#[flow]` or `#[message(flow)]` method.

mod body;
mod captures;
mod rules;
mod types;
mod unfinished;

use proc_macro2::{Span, TokenStream};
use quote::ToTokens;
use syn::{FnArg, Ident, ImplItemFn, Pat, ReturnType, Type, parse_quote};

pub(crate) use self::body::Steps;
pub(crate) use self::rules::{AT_ONCE_MAX, Rules};
pub(crate) use self::types::take_input;
use super::block::with_body;
use super::handler::Arg;
use super::model::last_ident;
use crate::editor;
use crate::errors::Errors;
use crate::path::Casty;

/// The parts of a handler that only a flow has.
pub(crate) struct Flow {
    /// The function that gets its result.
    pub(crate) then: Option<TokenStream>,
    pub(crate) steps: Steps,
    /// The place of its return type, or else of its name.
    pub(crate) output: Span,
    /// Its return type.
    pub(crate) returns: TokenStream,
    /// Only a `#[flow]` has these.
    pub(crate) rules: Option<Rules>,
}

/// The attribute of a flow.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    /// `#[message(flow)]`
    Released,
    /// `#[flow]`
    Run,
}

impl Form {
    /// Returns the name of the type of the flow's first argument.
    fn handle(self) -> &'static str {
        match self {
            Self::Released => "Flow",
            Self::Run => "Run",
        }
    }
}

/// The advice for a flow that uses `self` or a context.
const USE_WITH: &str = "read or change the entity in a step: `flow.with(\"name\", |entity, ctx| …).await`";

impl Flow {
    /// Checks a flow, and rewrites its body. After a mistake, the method is left in a form that compiles, so that only the first one is
    /// reported, and its callers still find its message.
    pub(crate) fn parse(
        method: &mut ImplItemFn,
        then: Option<TokenStream>,
        rules: Option<Rules>,
        errors: &mut Errors,
    ) -> Self {
        let (output, returns) = match &method.sig.output {
            ReturnType::Type(_, ty) => (first_span(ty), ty.to_token_stream()),
            ReturnType::Default => (method.sig.ident.span(), quote::quote!(())),
        };
        let form = if rules.is_some() { Form::Run } else { Form::Released };
        let written = method.block.clone();
        let checked = check_signature(method, form, then.is_some()).and_then(|flow| {
            let Some(parsed) = with_body(method) else {
                unfinished::rewrite(method);
                return Ok(Steps::default());
            };
            *method = parsed;
            body::rewrite(method, &flow, form)
        });
        let steps = errors.take(checked).unwrap_or_else(|| {
            disarm(method, form);
            Steps::default()
        });
        if editor::is_asking() {
            // The editor needs the body whatever its mistakes are, and in one form, because it compares two expansions to complete a name.
            method.block = written;
            unfinished::rewrite(method);
        }
        Self { then, steps, output, returns, rules }
    }
}

fn first_span(tokens: impl ToTokens) -> Span {
    tokens.into_token_stream().into_iter().next().map_or_else(Span::call_site, |token| token.span())
}

/// Returns whether an argument is a reference to the handle of this form.
fn is_handle(ty: &Type, form: Form) -> bool {
    matches!(ty, Type::Reference(reference) if last_ident(&reference.elem).is_some_and(|name| name == form.handle()))
}

/// Returns the name of the flow's first argument.
fn check_signature(method: &ImplItemFn, form: Form, has_then: bool) -> syn::Result<Ident> {
    let sig = &method.sig;
    let handle = form.handle();
    let first = format!("take `flow: &mut {handle}<'_, Self>` as its first argument");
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
        Some(FnArg::Typed(input)) if is_handle(&input.ty, form) && is_exclusive(&input.ty) => match &*input.pat {
            Pat::Ident(pat) => pat.ident.clone(),
            _ => Ident::new("_flow", Span::call_site()),
        },
        _ => {
            return Err(syn::Error::new(
                sig.ident.span(),
                format!("a flow makes its steps through a `{handle}`: {first}"),
            ));
        }
    };
    if sig.asyncness.is_none() {
        return Err(syn::Error::new(sig.ident.span(), "a flow awaits its steps: make it an `async fn`"));
    }
    match &sig.output {
        ReturnType::Type(_, ty)
            if form == Form::Released
                && !has_then
                && !matches!(&**ty, Type::Tuple(tuple) if tuple.elems.is_empty()) =>
        {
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
fn disarm(method: &mut ImplItemFn, form: Form) {
    let casty = Casty;
    let is_any_handle = |ty: &Type| is_handle(ty, Form::Released) || is_handle(ty, Form::Run);
    let inputs: Vec<_> = std::mem::take(&mut method.sig.inputs).into_iter().collect();
    let is_field = |input: &&FnArg| matches!(input, FnArg::Typed(input) if !is_any_handle(&input.ty) && !Arg::of(&input.ty).is_ctx());
    let fields: Vec<_> = inputs.iter().filter(is_field).collect();
    // With the user's own argument, the import of its type stays in use.
    let flow = inputs.iter().find(|input| matches!(input, FnArg::Typed(input) if is_handle(&input.ty, form)));
    let handle = Ident::new(form.handle(), Span::call_site());
    let flow = flow.cloned().unwrap_or_else(|| parse_quote!(_: &mut #casty::#handle<'_, Self>));
    method.sig.inputs = parse_quote!(#flow #(, #fields)*);
    method.sig.asyncness = Some(Default::default());
    method.block = parse_quote!({ loop {} });
    method.attrs.push(parse_quote!(#[allow(unused_variables, unused_mut)]));
}
