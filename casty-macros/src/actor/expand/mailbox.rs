//! Generates the enum of the mailbox.

use proc_macro2::TokenStream;
use quote::quote;

use super::Names;
use crate::actor::handler::Handler;
use crate::actor::model::Model;
use crate::path::Casty;

/// Returns `enum AccountMsg`.
pub(super) fn mailbox(model: &Model, names: &Names<'_>) -> TokenStream {
    let (casty, actor, msg) = (Casty, names.actor, &names.msg);
    let (impl_generics, _, where_clause) = names.generics.split_for_impl();
    let doc = format!(
        " A message in the mailbox of an [`{0}`]: one variant for each handler, with its message and the port for its reply.",
        model.ident
    );
    let variants = model.handlers.iter().map(|handler| {
        let Handler { variant, message, reply, cfgs, .. } = handler;
        let doc = format!(" The message of the handler `{}`.", handler.ident);
        quote! {
            #(#cfgs)*
            #[doc = #doc]
            #variant(#message, #casty::Port<#reply>)
        }
    });
    // This variant uses the type parameters of a generic actor, which may not occur in its messages.
    let phantom = model.is_generic().then(|| {
        quote! {
            #[doc(hidden)]
            __Phantom(::core::marker::PhantomData<fn() -> #actor>, #casty::Infallible)
        }
    });
    let variants = variants.chain(phantom);
    quote! {
        #[doc = #doc]
        #[allow(
            dead_code,
            missing_debug_implementations,
            private_bounds,
            private_interfaces,
            unreachable_pub,
            clippy::empty_enums,
            clippy::enum_variant_names,
            clippy::large_enum_variant
        )]
        pub enum #msg #impl_generics #where_clause {
            #(#variants,)*
        }
    }
}
