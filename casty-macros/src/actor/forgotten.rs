//! Reports a handler in a block without `#[actor]`.

use proc_macro2::{Span, TokenStream};
use quote::{ToTokens, quote};
use syn::{Expr, ImplItemFn, Stmt};

use super::block::{Block, MARKERS};
use super::check;
use super::expand::generated;
use super::model::Model;
use super::source::{File, Item, text_from};
use crate::attr::{Args, SELF_DESCRIBING};
use crate::errors::Errors;
use crate::{fallback, recover};

/// Expands `#[attribute] method`. The first handler of a block reports the mistake for all of them, and generates stubs of the actor's
/// traits, so that references to the actor keep their methods. Returns `None` if the item is no method.
pub(crate) fn expand(attribute: &str, item: &TokenStream) -> Option<TokenStream> {
    if !item.clone().into_iter().any(|token| recover::is_word(&token, "fn")) {
        return None;
    }
    let mut method: ImplItemFn = syn::parse2(recover::without_attributes(item.clone(), &[SELF_DESCRIBING])).ok()?;
    let text = text_from(item.clone(), "fn");
    let place = File::of(method.sig.ident.span()).and_then(|file| find(&Item::all(&file.text), &text));
    if place.is_none() && method.sig.inputs.is_empty() {
        return None;
    }
    let Place { is_first, has_actor, block } = place.unwrap_or(Place { is_first: true, has_actor: false, block: None });
    let remedy = match (has_actor, &block) {
        (true, _) => "move the handlers of this block into the `#[actor]` block, because an actor has one block",
        (false, Some(_)) => "put `#[actor]` on the `impl` block around it",
        (false, None) => {
            "put `#[actor]` on the `impl` block around it, or move it into the actor's block if there is one"
        }
    };
    let error = syn::Error::new(Span::call_site(), format!("`#[{attribute}]` marks a method of an actor: {remedy}"));
    let stubs = if is_first { block.and_then(stubs) } else { Some(fallback::unparsed()) };
    if !crate::editor::is_asking() {
        // The body may use messages and steps, which only `#[actor]` provides.
        method.block.stmts = vec![Stmt::Expr(Expr::Verbatim(quote!(#stubs loop {})), None)];
        method.attrs.push(syn::parse_quote!(#[allow(warnings)]));
    }
    Some(fallback::with_errors(is_first.then_some(error), method.into_token_stream()))
}

/// The place of a handler in its file.
struct Place {
    /// Whether no handler of its block stands before it.
    is_first: bool,
    /// Whether its module has an `#[actor]` block for the type.
    has_actor: bool,
    /// Its block, if that stands beside the definition of a type which is no actor yet.
    block: Option<TokenStream>,
}

fn find(items: &[Item], method: &str) -> Option<Place> {
    items.iter().find_map(|item| {
        let Some(name) = item.implemented() else { return find(&item.children(), method) };
        if item.has_attribute("actor") {
            return None;
        }
        let mut handlers = item.children();
        handlers.retain(|it| MARKERS.iter().any(|marker| it.has_attribute(marker)));
        let at = handlers.iter().position(|it| text_from(it.tokens_from("fn"), "fn") == method)?;
        let has_actor = items.iter().any(|it| it.has_attribute("actor") && it.implemented().as_ref() == Some(&name));
        let is_only = !has_actor && items.iter().any(|it| it.defines(&name));
        let is_first = handlers[..at].iter().all(|it| it.has_attribute("cfg"));
        Some(Place { is_first, has_actor, block: is_only.then(|| item.tokens_from("impl")) })
    })
}

fn stubs(block: TokenStream) -> Option<TokenStream> {
    // Other mistakes are reported at their own places when the block has its attribute.
    let mut errors = Errors::default();
    let mut model = Model::of(Block::parse(block, None).ok()?, Args::default(), &mut errors).ok()?;
    check::check(&mut model, &mut errors);
    for handler in &mut model.handlers {
        handler.is_stub = true;
    }
    errors.into_error().is_none().then(|| generated(&model))
}
