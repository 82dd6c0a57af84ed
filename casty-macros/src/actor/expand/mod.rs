//! Generates the code of `#[actor]`: the messages of `#[message]` methods, the enum of the mailbox, the handle, and the traits of
//! the actor.

mod actor;
mod handle;
mod handles;
mod mailbox;
mod messages;
mod registered;

use proc_macro2::{Span, TokenStream};
use quote::{format_ident, quote};
use syn::{Generics, Ident, Type};

use super::block::MARKERS;
use super::model::Model;
use crate::attr::{ADDED, SELF_DESCRIBING};
use crate::{fallback, recover};

/// Returns the user's block and all generated code.
pub(crate) fn actor(model: &Model) -> TokenStream {
    let block = &model.block;
    // The compiler may skip the rest of a block after a syntax error, so each such item gets its own block.
    let broken = model.broken.iter().map(|item| {
        let item = recover::without_attributes(item.clone(), &[MARKERS, &[SELF_DESCRIBING, ADDED]].concat());
        let mut block = block.clone();
        block.items = vec![syn::ImplItem::Verbatim(item)];
        block
    });
    let guard = (!model.broken.is_empty()).then(fallback::unparsed);
    let generated = generated(model);
    quote!(#block #(#broken)* #guard #generated)
}

/// Returns all generated code.
pub(super) fn generated(model: &Model) -> TokenStream {
    let names = Names::of(model);
    let parts = [
        messages::messages(model),
        mailbox::mailbox(model, &names),
        handle::handle(model, &names),
        actor::actor(model, &names),
        handles::handles(model, &names),
        registered::registered(model, &names),
    ];
    quote!(#(#parts)*)
}

/// The names that several parts of the generated code use.
struct Names<'a> {
    /// The actor's type.
    actor: &'a Type,
    /// The position of the actor's name, for code that may not compile.
    at: Span,
    /// `AccountMsg`
    msg: Ident,
    /// `AccountHandle`
    handle: Ident,
    /// The parameters of the user's block.
    generics: &'a Generics,
    /// The same parameters, followed by the target of the handle.
    handle_generics: Generics,
    /// The parameters of the user's block, for traits that require [`Actor`]. See [`assume_send`].
    sendable: Generics,
}

impl<'a> Names<'a> {
    fn of(model: &'a Model) -> Self {
        let generics = &model.block.generics;
        let mut handle_generics = generics.clone();
        handle_generics.params.push(syn::parse_quote!(__T));
        let actor = &*model.block.self_ty;
        let at = Span::call_site().located_at(model.ident.span());
        let generated = |suffix: &str| {
            let name = format_ident!("{}{suffix}", model.ident, span = at);
            // With another name, the rest of the program compiles, so that the mistake causes one error.
            if model.taken_names.iter().any(|taken| name == taken) { format_ident!("{name}OfCasty") } else { name }
        };
        Self {
            sendable: assume_send(generics.clone(), actor),
            actor,
            at,
            msg: generated("Msg"),
            handle: generated("Handle"),
            generics,
            handle_generics,
        }
    }
}

/// Lets a generated `impl` assume that the actor is `Send`. Otherwise the compiler would report an `Rc` in an actor for each `impl` of a
/// trait that requires `Actor`, and not only for `impl Actor`. Without `for<'__a>`, it would check the bound itself.
fn assume_send(mut generics: Generics, actor: &Type) -> Generics {
    let clause = generics.make_where_clause();
    clause.predicates.push(syn::parse_quote!(for<'__a> #actor: ::core::marker::Send));
    // More predicates may follow.
    clause.predicates.push_punct(Default::default());
    generics
}
