//! Generates `impl Handles` for each message.

use proc_macro2::TokenStream;
use quote::quote;

use super::Names;
use crate::actor::deferred::Deferred;
use crate::actor::flow::Flow;
use crate::actor::handler::Handler;
use crate::actor::model::Model;
use crate::actor::own_message::OwnMessage;
use crate::path::Casty;
use crate::types;

/// Returns `impl Handles<Deposit> for Account`, and so on.
pub(super) fn handles(model: &Model, names: &Names<'_>) -> TokenStream {
    let impls = model.handlers.iter().map(|handler| one(handler, model, names));
    let flows = model.handlers.iter().filter_map(|handler| flow(handler, names));
    let guard = guard(model, names);
    quote! {
        #(#impls)*
        #(#flows)*
        #guard
    }
}

fn one(handler: &Handler, model: &Model, names: &Names<'_>) -> TokenStream {
    let (casty, actor, msg) = (Casty, names.actor, &names.msg);
    let (impl_generics, _, where_clause) = names.sendable.split_for_impl();
    let Handler { variant, message, reply, cfgs, .. } = handler;
    let access = access(handler);
    let (ok, error, outcome) = if let Some(Deferred { returned, .. }) = &handler.deferred {
        (quote!(#returned::Ok), quote!(#returned::Error), quote!(#returned::outcome(reply)))
    } else if handler.is_result {
        (
            quote!(<#reply as #casty::IntoOutcome>::Ok),
            quote!(<#reply as #casty::IntoOutcome>::Error),
            quote!(#casty::IntoOutcome::into_outcome(reply)),
        )
    } else {
        (quote!(#reply), quote!(#casty::Infallible), quote!(::core::result::Result::Ok(reply)))
    };
    let message_type = handler.own.as_ref().map(|_| {
        let name = message_type(handler);
        quote!(
            fn message_type() -> &'static str {
                #name
            }
        )
    });
    let replies_later = match &handler.deferred {
        _ if handler.streams => Some(quote!(true)),
        deferred => deferred.as_ref().map(|deferred| deferred.is_castys.clone()),
    };
    let replies_later = replies_later.map(|value| quote!(const REPLIES_LATER: bool = #value;));
    let undoes = handler.undo_on_err.map(|_| {
        quote! {
            const UNDOES_ON_ERR: bool = {
                #[allow(unused_imports)]
                use #casty::NotResult as _;
                #casty::UndoProbe::<Self, #reply>::UNDOES
            };
        }
    });
    let reads_caller = model.caller_readers.contains(&handler.ident).then(|| {
        quote!(
            const READS_CALLER: bool = true;
        )
    });
    let is_only = model.handlers.len() == 1 && !model.is_generic();
    let others = (!is_only).then(|| quote!(msg => ::core::result::Result::Err(msg),));
    quote! {
        #(#cfgs)*
        #[automatically_derived]
        impl #impl_generics #casty::Handles<#message> for #actor #where_clause {
            type Message = #message;
            type Reply = #reply;
            type Ok = #ok;
            type Error = #error;
            const ACCESS: #casty::Access = #access;

            #replies_later
            #undoes
            #reads_caller

            #message_type

            #[inline]
            fn wrap(msg: #message, port: #casty::Port<#reply>) -> Self::Msg {
                #msg::#variant(msg, port)
            }

            #[allow(unreachable_patterns)]
            fn unwrap(msg: Self::Msg) -> ::core::result::Result<(#message, #casty::Port<#reply>), Self::Msg> {
                match msg {
                    #msg::#variant(msg, port) => ::core::result::Result::Ok((msg, port)),
                    #others
                }
            }

            #[inline]
            fn outcome(reply: #reply) -> ::core::result::Result<Self::Ok, Self::Error> {
                #outcome
            }
        }
    }
}

/// Returns `impl HandlesFlow`, if the handler is a `#[flow]`.
fn flow(handler: &Handler, names: &Names<'_>) -> Option<TokenStream> {
    let (casty, actor) = (Casty, names.actor);
    let (impl_generics, _, where_clause) = names.sendable.split_for_impl();
    let Flow { then, returns, .. } = handler.run()?;
    let message = &handler.message;
    // A constant cannot name the parameters of an actor.
    let output = if names.generics.params.is_empty() { types::checked_outcome(returns) } else { returns.clone() };
    let then = then.as_ref().map(|then| {
        quote! {
            const __HAS_THEN: bool = true;

            fn __then(&mut self, outcome: #casty::Outcome<Self::Output>, ctx: &mut #casty::Ctx<Self>) {
                #casty::Then::call(self, outcome, ctx, #then)
            }
        }
    });
    Some(quote! {
        #[automatically_derived]
        impl #impl_generics #casty::HandlesFlow<#message> for #actor #where_clause {
            type Output = #output;

            const __FLOW: &'static str = <#message as #casty::WireMessage>::NAME;

            #then
        }
    })
}

/// Returns an `impl Handles` for a message that cannot be created.
///
/// If there were only one `impl`, the compiler would expect its message everywhere and report a type mismatch for any other
/// message. With a second `impl`, the compiler reports that the actor has no handler for the message.
///
/// An actor that handles its own type parameter does not get this `impl`, because the parameter could be the same message.
fn guard(model: &Model, names: &Names<'_>) -> TokenStream {
    if model.handlers.iter().any(|handler| handler.is_parameter(names.generics)) {
        return TokenStream::new();
    }
    let (casty, actor) = (Casty, names.actor);
    let (impl_generics, _, where_clause) = names.sendable.split_for_impl();
    quote! {
        #[doc(hidden)]
        #[automatically_derived]
        #[diagnostic::do_not_recommend]
        impl #impl_generics #casty::Handles<#casty::Infallible> for #actor #where_clause {
            type Message = #casty::Infallible;
            type Reply = #casty::Infallible;
            type Ok = #casty::Infallible;
            type Error = #casty::Infallible;
            const ACCESS: #casty::Access = #casty::Access::Read;

            fn wrap(msg: #casty::Infallible, _: #casty::Port<#casty::Infallible>) -> Self::Msg {
                match msg {}
            }

            fn unwrap(
                msg: Self::Msg,
            ) -> ::core::result::Result<(#casty::Infallible, #casty::Port<#casty::Infallible>), Self::Msg> {
                ::core::result::Result::Err(msg)
            }

            fn outcome(reply: #casty::Infallible) -> ::core::result::Result<Self::Ok, Self::Error> {
                match reply {}
            }
        }
    }
}

/// Returns the name of the message in logs: the name of its type, without the module that the macro generates.
pub(super) fn message_type(handler: &Handler) -> TokenStream {
    match &handler.own {
        Some(OwnMessage { ident, .. }) => {
            quote!(::core::concat!(::core::module_path!(), "::", ::core::stringify!(#ident)))
        }
        None => {
            let message = &handler.message;
            quote!(::core::any::type_name::<#message>())
        }
    }
}

/// Returns `Access::Read` or `Access::Write`.
pub(super) fn access(handler: &Handler) -> TokenStream {
    let casty = Casty;
    if handler.is_read { quote!(#casty::Access::Read) } else { quote!(#casty::Access::Write) }
}
