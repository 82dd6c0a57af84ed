//! Generates `impl Actor`.

use proc_macro2::{Span, TokenStream};
use quote::{ToTokens, quote, quote_spanned};

use super::{Names, handles};
use crate::actor::deferred::Deferred;
use crate::actor::flow::{Flow, Rules};
use crate::actor::handler::Handler;
use crate::actor::hooks::{Hook, HookKind};
use crate::actor::model::Model;
use crate::path::{Casty, place};
use crate::types;

/// Returns `impl Actor for Account`, `FromId` if the actor has `new`, and `WatchesOthers` if it has `on_terminated`.
///
/// The signatures of all methods have the span of the actor's name. If the actor is not `Send`, the compiler finds the same mistake in
/// each of them, and reports mistakes with one span only once.
pub(super) fn actor(model: &Model, names: &Names<'_>) -> TokenStream {
    let (casty, actor, msg, handle) = (Casty, names.actor, &names.msg, &names.handle);
    let (impl_generics, ty_generics, where_clause) = names.generics.split_for_impl();
    let (_, handle_generics, _) = names.handle_generics.split_for_impl();
    let ident = &model.ident;
    let name = match &model.args.name {
        Some(name) => quote!(#name),
        None => quote!(::core::concat!(::core::module_path!(), "::", ::core::stringify!(#ident))),
    };
    let at = names.at;
    let placed = place(actor.to_token_stream(), at);
    let dispatch = dispatch(model, names);
    let access = access(model, names);
    let message_name = message_name(model, names);
    let flows = flows(model);
    let transient = transient(model, names);
    let hooks = model.hooks.iter().map(|of| hook(of, at));
    let create = model.creates.then(|| {
        quote_spanned! {at=>
            fn create(id: &#casty::EntityId) -> ::core::option::Option<Self> {
                ::core::option::Option::Some(Self::new(::core::clone::Clone::clone(id)))
            }
        }
    });
    let (_, _, sendable) = names.sendable.split_for_impl();
    let from_id = model.creates.then(|| {
        quote! {
            #[automatically_derived]
            impl #impl_generics #casty::FromId for #actor #sendable {}
        }
    });
    let watches = model.hooks.iter().any(|hook| hook.kind == HookKind::Terminated).then(|| {
        quote! {
            #[automatically_derived]
            impl #impl_generics #casty::WatchesOthers for #actor #sendable {}
        }
    });
    quote! {
        #[automatically_derived]
        impl #impl_generics #casty::Actor for #placed #where_clause {
            type Msg = #msg #ty_generics;
            type Handle<__T: #casty::Target<Self>> = #handle #handle_generics;
            const NAME: &'static str = #name;
            #flows
            #transient
            #dispatch
            #access
            #message_name
            #(#hooks)*
            #create
        }
        #from_id
        #watches
    }
}

/// Returns the list of the actor's flows, if it has any.
fn flows(model: &Model) -> Option<TokenStream> {
    let casty = Casty;
    let flows = model.handlers.iter().filter(|handler| !handler.is_stub).filter_map(
        |Handler { flow, message, ident, .. }| {
            let Flow { steps, rules, then, .. } = flow.as_ref()?;
            let steps = &steps.listed;
            let rules = rules.as_ref().map(|Rules { at_once, interval, runs_per_day, deadline, keep, keeps_input }| {
            let has_then = then.is_some();
            let [interval, runs_per_day, deadline] = [interval, runs_per_day, deadline].map(|rule| match rule {
                Some(number) => quote!(::core::option::Option::Some(#number)),
                None => quote!(::core::option::Option::None),
            });
            let rules = quote!(
                at_once: #at_once, interval: #interval, runs_per_day: #runs_per_day, deadline: #deadline, keep: #keep,
                keeps_input: #keeps_input, has_then: #has_then
            );
            let types = quote!({
                #[allow(deprecated)]
                let function = Self::#ident(#casty::FlowInput::Describe(types));
                #casty::describe_flow(function)
            });
            quote!(.rules(#casty::RunRules { #rules }, |types| #types).outcome::<Self, #message>())
        });
            let method = syn::ext::IdentExt::unraw(ident).to_string();
            Some(quote!(#casty::FlowOf::new::<#message>(&[#(#steps),*]).method(#method) #rules))
        },
    );
    let flows: Vec<_> = flows.collect();
    (!flows.is_empty()).then(|| quote!(const __FLOWS: &'static [#casty::FlowOf] = &[#(#flows),*];))
}

/// Returns the methods that call the handlers. Handlers that are not `async` are called by a separate method, so that their
/// messages are not moved into a future.
fn dispatch(model: &Model, names: &Names<'_>) -> TokenStream {
    let (casty, msg, at) = (Casty, &names.msg, names.at);
    let arm = |handler: &Handler| {
        if handler.is_stub {
            let Handler { variant, cfgs, flow, .. } = handler;
            // An editor finds and renames the function of `then` here.
            let then = flow.iter().filter_map(|flow| flow.then.as_ref());
            return quote!(#(#cfgs)* #msg::#variant(..) => { #(let _ = #then;)* });
        }
        let (Handler { variant, cfgs, .. }, reply) =
            (handler, if handler.ends_runs { end_runs(model) } else { call(handler) });
        let (reply_type, retries) = (&handler.reply, handler.retries_on_err);
        let error = if handler.is_result {
            quote!(<#reply_type as #casty::IntoOutcome>::error(&reply))
        } else {
            quote!(#casty::Replied(&reply).casty_error())
        };
        let message_type = handles::message_type(handler);
        let text = quote! {
            &|| match (&&#casty::ErrText(error)).casty_masked() {
                ::core::option::Option::Some(masked) => masked,
                ::core::option::Option::None => (&&&#casty::ErrText(error)).casty_text(),
            }
        };
        // Many messages have no caller who would see the error, and a flow must not undo a call that has returned one.
        let note_err = (!types::is_primitive(reply_type)).then(|| {
            quote! {{
                #[allow(unused_imports)]
                use #casty::replies::*;
                if let ::core::option::Option::Some(error) = #error {
                    let __text: &dyn ::core::ops::Fn() -> ::std::string::String = #text;
                    if #casty::is_awaited(ctx, &port) {
                        #casty::note_err(ctx, #retries, __text);
                    } else {
                        #casty::drop_err(ctx, #message_type, __text);
                    }
                }
            }}
        });
        let is_result = handler.needs_result.then(|| types::check("check_result", reply_type));
        let answer = match (&handler.deferred, handler.undo_on_err) {
            (Some(Deferred { returned, .. }), _) => quote! {
                let deferred = #reply;
                if port.has_caller() {
                    #returned::answer(deferred, port);
                } else {
                    let dropped = #casty::DeferredErr::new(ctx, #message_type);
                    #returned::inspect(deferred, ::std::boxed::Box::new(move |reply: #reply_type| {
                        #[allow(unused_imports)]
                        use #casty::replies::*;
                        if let ::core::option::Option::Some(error) = #error {
                            dropped.note(#text);
                        }
                    }));
                }
            },
            (None, Some(_)) if !handler.is_result && !handler.needs_result => {
                let access = handles::access(handler);
                quote! {
                    #[allow(unused_imports)]
                    use #casty::replies::*;
                    let __undo = #casty::UndoProbe::<Self, #reply_type>::casty_begin(self, ctx, #access);
                    let reply = #reply;
                    #note_err
                    if let (::core::option::Option::Some(__undo), true) = (__undo, #error.is_some()) {
                        __undo.run(self, ctx);
                    }
                    port.reply(reply);
                }
            }
            (None, Some(at)) => {
                let (here, access) = (Casty.at(at), handles::access(handler));
                let actor = place(quote!(Self), at);
                let begin = quote_spanned!(at=> #here::Undo::<#actor>::begin);
                quote! {
                    #[allow(unused_imports)]
                    use #casty::replies::*;
                    let undo = #begin(self, ctx, #access);
                    let reply = #reply;
                    #note_err
                    if #error.is_some() {
                        undo.run(self, ctx);
                    }
                    port.reply(reply);
                }
            }
            (None, None) if note_err.is_none() => quote!(port.reply(#reply);),
            (None, None) => quote! {
                let reply = #reply;
                #note_err
                port.reply(reply);
            },
        };
        quote! {
            #(#cfgs)*
            #msg::#variant(msg, port) => {
                let port = ctx.accept(port);
                #is_result
                #answer
            }
        }
    };
    let (async_handlers, sync_handlers): (Vec<_>, Vec<_>) = model.handlers.iter().partition(|handler| handler.is_async);
    let phantom = model.is_generic().then(|| quote!(#msg::__Phantom(_, never) => match never {},));
    let others = (!async_handlers.is_empty()).then(|| quote!(msg => return ::core::option::Option::Some(msg),));
    let allowed = quote! {
        #[allow(
            deprecated,
            unreachable_code,
            unreachable_patterns,
            unused_variables,
            clippy::let_unit_value,
            clippy::unit_arg
        )]
    };
    let dispatch = (!sync_handlers.is_empty() || async_handlers.is_empty()).then(|| {
        let arms = sync_handlers.iter().map(|handler| arm(handler));
        let signature = quote_spanned! {at=>
            fn dispatch(&mut self, msg: Self::Msg, ctx: &mut #casty::Ctx<Self>) -> ::core::option::Option<Self::Msg>
        };
        quote! {
            #[inline]
            #allowed
            #signature {
                match msg {
                    #(#arms)*
                    #phantom
                    #others
                }
                ::core::option::Option::None
            }
        }
    });
    let dispatch_async = (!async_handlers.is_empty()).then(|| {
        let arms = async_handlers.iter().map(|handler| arm(handler));
        let others = (!sync_handlers.is_empty()).then(|| quote!(_ => {}));
        let phantom = others.is_none().then_some(&phantom);
        let signature = quote_spanned! {at=>
            fn dispatch_async(
                &mut self,
                msg: Self::Msg,
                ctx: &mut #casty::Ctx<Self>,
            ) -> impl ::core::future::Future<Output = ()> + ::core::marker::Send
        };
        quote! {
            const HAS_ASYNC: bool = true;

            #[inline]
            #allowed
            #signature {
                async move {
                    match msg {
                        #(#arms)*
                        #phantom
                        #others
                    }
                }
            }
        }
    });
    quote! {
        #dispatch
        #dispatch_async
    }
}

/// Returns the body of the handler that passes the outcome of a run to the `then` of its flow.
fn end_runs(model: &Model) -> TokenStream {
    let casty = Casty;
    let with_then = model.handlers.iter().filter(|handler| handler.run().is_some_and(|flow| flow.then.is_some()));
    let messages = with_then.map(|handler| &handler.message);
    quote!({ #(#casty::end_run::<Self, #messages>(self, ctx);)* })
}

/// Returns the call of a handler.
///
/// If the future of the handler is not `Send`, the compiler reports this once, at the name of the handler. The wrapper is `Send`
/// by its signature, so the compiler does not check the surrounding future again.
fn call(handler: &Handler) -> TokenStream {
    let (ident, args) = (&handler.ident, &handler.args);
    let casty = Casty.at(ident.span());
    // The handler may be an argument of a user's macro. `self` must still mean the receiver of the generated method.
    let receiver = syn::token::SelfValue(Span::call_site().located_at(ident.span()));
    if let Some(Flow { then, output, .. }) = &handler.flow {
        let flow = quote!(flow);
        let at_output = Casty.at(*output);
        let mut input = quote!(#flow, #(#args,)*);
        if handler.run().is_some() {
            input = quote!(#casty::FlowInput::Run((#input)));
        }
        let function = quote_spanned!(*output=> Self::#ident(#input));
        let poll = quote_spanned!(*output=> #at_output::poll_flow(#function));
        if handler.run().is_some() {
            let message = &handler.message;
            return quote!(#casty::handle_run::<Self, #message>(#receiver, ctx, msg, |#flow, msg| #poll));
        }
        // Inside a closure, `then` does not decide the type of the result, so a mismatch is reported at `then`.
        let then = match then {
            Some(then) => quote!(|actor, result, ctx| #casty::Then::call(actor, result, ctx, #then)),
            None => quote!(|_, _, _| ()),
        };
        return quote!(#casty::handle_flow(#receiver, ctx, msg, |#flow, msg| #poll, #then));
    }
    let call = quote_spanned!(ident.span()=> Self::#ident(#receiver, #(#args),*));
    match (handler.is_async, handler.is_read) {
        (false, _) => call,
        (true, false) => quote_spanned!(ident.span()=> #casty::write_handler(#call).await),
        (true, true) => quote_spanned!(ident.span()=> #casty::read_handler::<Self, _>(#call).await),
    }
}

fn access(model: &Model, names: &Names<'_>) -> TokenStream {
    let (casty, msg) = (Casty, &names.msg);
    let arms = model.handlers.iter().map(|handler| {
        let (Handler { variant, cfgs, .. }, access) = (handler, handles::access(handler));
        quote!(#(#cfgs)* #msg::#variant(..) => #access)
    });
    let phantom = model.is_generic().then(|| quote!(#msg::__Phantom(_, never) => match never {}));
    let arms = arms.chain(phantom);
    let signature = quote_spanned!(names.at=> fn access(msg: &Self::Msg) -> #casty::Access);
    quote! {
        #[allow(clippy::match_same_arms)]
        #signature {
            match *msg {
                #(#arms,)*
            }
        }
    }
}

/// Returns the constant that recognises the messages of transient handlers, if the actor has any.
fn transient(model: &Model, names: &Names<'_>) -> Option<TokenStream> {
    let msg = &names.msg;
    let handlers = model.handlers.iter().filter(|handler| handler.is_transient);
    let variants: Vec<_> = handlers.map(|handler| &handler.variant).collect();
    if variants.is_empty() {
        return None;
    }
    Some(quote! {
        const __IS_TRANSIENT: ::core::option::Option<fn(&Self::Msg) -> ::core::primitive::bool> =
            ::core::option::Option::Some(|msg| ::core::matches!(msg, #(#msg::#variants(..))|*));
    })
}

/// Returns the method that names a message. Dead letters use the same name for a message that was never in a mailbox.
fn message_name(model: &Model, names: &Names<'_>) -> TokenStream {
    let msg = &names.msg;
    let arms = model.handlers.iter().map(|handler| {
        let (Handler { variant, cfgs, .. }, name) = (handler, handles::message_type(handler));
        quote!(#(#cfgs)* #msg::#variant(..) => #name)
    });
    let phantom = model.is_generic().then(|| quote!(#msg::__Phantom(_, never) => match never {}));
    let arms = arms.chain(phantom);
    let signature = quote_spanned!(names.at=> fn message_name(msg: &Self::Msg) -> &'static str);
    quote! {
        #signature {
            match *msg {
                #(#arms,)*
            }
        }
    }
}

fn hook(hook: &Hook, at: Span) -> TokenStream {
    let (casty, ident, args) = (Casty, &hook.ident, &hook.args);
    let here = Casty.at(ident.span());
    let call = quote_spanned!(ident.span()=> Self::#ident(self, #(#args),*));
    let call = if hook.is_async { quote_spanned!(ident.span()=> #here::write_handler(#call).await) } else { call };
    let signature = match hook.kind {
        HookKind::Start => quote_spanned! {at=>
            fn started(
                &mut self,
                ctx: &mut #casty::Ctx<Self>,
            ) -> impl ::core::future::Future<Output = ::core::result::Result<(), #casty::BoxError>> + ::core::marker::Send
        },
        HookKind::Stop => quote_spanned! {at=>
            fn stopped(
                &mut self,
                ctx: &mut #casty::Ctx<Self>,
            ) -> impl ::core::future::Future<Output = ()> + ::core::marker::Send
        },
        HookKind::Terminated => quote_spanned! {at=>
            fn terminated(
                &mut self,
                msg: #casty::Terminated,
                ctx: &mut #casty::Ctx<Self>,
            ) -> impl ::core::future::Future<Output = ()> + ::core::marker::Send
        },
        HookKind::Error => quote_spanned!(at=> fn failed(&mut self, msg: &#casty::Failure) -> #casty::Directive),
    };
    match hook.kind {
        HookKind::Start => quote! {
            const HAS_START: bool = true;

            #[allow(unused_variables, clippy::needless_question_mark)]
            #signature {
                async move { ::core::result::Result::Ok(#call?) }
            }
        },
        HookKind::Stop => quote! {
            const HAS_STOP: bool = true;

            #[allow(unused_variables)]
            #signature {
                async move { #call }
            }
        },
        HookKind::Terminated => quote! {
            #[allow(unused_variables)]
            #signature {
                async move { #call }
            }
        },
        HookKind::Error => quote!(#signature { #call }),
    }
}
