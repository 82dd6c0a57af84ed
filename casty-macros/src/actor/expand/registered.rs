//! Generates `impl Registered`, and the entry in the program's list of actor types.

use proc_macro2::TokenStream;
use quote::{format_ident, quote, quote_spanned};

use super::Names;
use crate::actor::handler::Handler;
use crate::actor::model::Model;
use crate::path::Casty;
use crate::types;

/// Returns the code that lets other nodes reach the actor. A local actor gets none. A generic actor is local, because the macro
/// cannot know for which types other nodes use it.
pub(super) fn registered(model: &Model, names: &Names<'_>) -> TokenStream {
    if model.is_local() {
        return TokenStream::new();
    }
    let (entry, made_of) = (entry(model, names), impl_made_of(model, names));
    quote! {
        #entry
        #made_of
    }
}

/// Returns `impl MadeOf<Args>`, if another node can call `new`.
fn impl_made_of(model: &Model, names: &Names<'_>) -> Option<TokenStream> {
    let (casty, actor, types) = (Casty, names.actor, model.new_args.as_ref()?);
    let args = args(types);
    let (_, _, where_clause) = names.sendable.split_for_impl();
    let names: Vec<_> = (0..types.len()).map(|at| format_ident!("arg{at}")).collect();
    let pattern = if let [name] = &names[..] { quote!(#name) } else { quote!((#(#names),*)) };
    Some(quote! {
        #[automatically_derived]
        impl #casty::MadeOf<#args> for #actor #where_clause {
            #[allow(deprecated, clippy::unit_arg)]
            fn make(#pattern: #args) -> Self {
                Self::new(#(#names),*)
            }
        }
    })
}

/// Returns the types of the arguments of `new` as one type.
fn args(types: &[TokenStream]) -> TokenStream {
    match types {
        [one] => one.clone(),
        types => quote!((#(#types),*)),
    }
}

/// Returns `impl Registered`. It has no bounds, and compiles for any message and reply. Only the checks report one that cannot be
/// sent, at its type.
fn implementation(model: &Model, names: &Names<'_>) -> TokenStream {
    let (casty, actor, msg) = (Casty, names.actor, &names.msg);
    let handlers = || model.handlers.iter().filter(|handler| !handler.is_stub);
    let probes: Vec<_> =
        handlers().map(|Handler { message, .. }| quote!(#casty::WireProbe::<Self, #message>)).collect();
    let checks = handlers().map(|Handler { message, reply, is_result, .. }| {
        let message = types::check("check_message", message);
        let reply = types::check_reply(reply, *is_result);
        quote!(#message #reply)
    });
    let variants = handlers().map(|handler| &handler.variant);
    let stubs = (probes.len() < model.handlers.len()).then(|| quote!(_ => loop {},));
    let show_result = show_result(model);
    let encode_signature = quote_spanned! {names.at=>
        fn encode(msg: Self::Msg) -> ::core::result::Result<#casty::Outbound, #casty::EncodeError>
    };
    let decode_signature = quote_spanned! {names.at=>
        fn decode(
            tag: u32,
            bytes: &[u8],
            origin: #casty::Origin,
        ) -> ::core::result::Result<Self::Msg, #casty::DecodeError>
    };
    quote! {
        #[automatically_derived]
        impl #casty::Registered for #actor {
            const MESSAGES: &'static [#casty::MessageOf] = {
                #(#checks)*
                &[#(#probes::MESSAGE,)*]
            };

            #encode_signature {
                match msg {
                    #(#msg::#variants(msg, port) => #probes::casty_encode(msg, port),)*
                    #stubs
                }
            }

            #[allow(unused_variables)]
            #decode_signature {
                #(if tag == #probes::TAG {
                    return #probes::casty_decode(bytes, origin);
                })*
                ::core::result::Result::Err(#casty::DecodeError::UnknownTag {
                    actor: <Self as #casty::Actor>::NAME,
                    tag,
                })
            }

            #[allow(unused_variables)]
            fn __show_message(tag: u32, bytes: &[u8], show: &mut impl #casty::ShowFields) -> bool {
                #(if tag == #probes::TAG {
                    return #probes::casty_show(bytes, show);
                })*
                false
            }

            #show_result
        }
    }
}

/// Returns the method that shows the results of the actor's runs, if it has a `#[flow]`.
fn show_result(model: &Model) -> Option<TokenStream> {
    let casty = Casty;
    let flows = model.handlers.iter().filter(|handler| !handler.is_stub && handler.run().is_some());
    let messages: Vec<_> = flows.map(|handler| &handler.message).collect();
    if messages.is_empty() {
        return None;
    }

    Some(quote! {
        fn __show_result(tag: u32, bytes: &[u8], show: &mut impl #casty::ShowFields) -> bool {
            #(if tag == #casty::WireProbe::<Self, #messages>::TAG {
                return #casty::show_result::<Self, #messages>(bytes, show);
            })*
            false
        }
    })
}

fn entry(model: &Model, names: &Names<'_>) -> TokenStream {
    let (casty, actor) = (Casty, names.actor);
    let spawn = match &model.new_args {
        Some(types) => {
            let args = args(types);
            quote!(#casty::SpawnProbe::<#actor, #args>::SPAWN)
        }
        None => quote!(::core::option::Option::None),
    };
    let registered = implementation(model, names);
    // The macro of `inventory` uses `cfg` values that the user's compiler may not know.
    quote! {
        #[allow(unexpected_cfgs)]
        const _: () = {
            #[allow(unused_imports)]
            use #casty::{NotAnEntity as _, NotSpawned as _, NotWire as _};

            #registered

            #casty::inventory::submit! {
                #casty::Registration {
                    name: #casty::Probe::<#actor>::NAME,
                    rust_name: ::core::any::type_name::<#actor>,
                    location: ::core::concat!(::core::file!(), ":", ::core::line!()),
                    type_id: ::core::any::TypeId::of::<#actor>,
                    messages: #casty::Probe::<#actor>::MESSAGES,
                    entity: #casty::Probe::<#actor>::ENTITY,
                    // A persistent actor never runs without its state, so the code for running it without state is not compiled.
                    stateless: if #casty::Probe::<#actor>::ENTITY.is_none() {
                        #casty::Probe::<#actor>::STATELESS
                    } else {
                        ::core::option::Option::None
                    },
                    remote: #casty::Probe::<#actor>::REMOTE,
                    spawn: #spawn,
                }
            }

            #[automatically_derived]
            impl #casty::Addressed for #actor {
                const REMOTE: ::core::option::Option<&'static dyn #casty::RemoteType> =
                    #casty::Probe::<#actor>::REMOTE;
            }
        };
    }
}
