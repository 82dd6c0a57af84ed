//! Reports a handler in a block without `#[actor]`.

use proc_macro2::{Span, TokenStream};
use quote::{ToTokens, quote};
use syn::{Expr, Ident, ImplItemFn, Stmt};

use super::block::{Block, MARKERS};
use super::check;
use super::expand::generated;
use super::handler::variant;
use super::model::Model;
use super::modules::Crate;
use super::namespace::{self, Import};
use super::source::{File, Item, text_from};
use crate::attr::{ADDED, Args, SELF_DESCRIBING};
use crate::errors::Errors;
use crate::{fallback, recover};

/// Expands `#[attribute] method`. One handler of a block reports the mistake for all of them, and generates stubs of the actor's
/// traits, so that references to the actor keep their methods. Returns `None` if the item is no method.
pub(crate) fn expand(attribute: &str, item: &TokenStream) -> Option<TokenStream> {
    if !item.clone().into_iter().any(|token| recover::is_word(&token, "fn")) {
        return None;
    }
    let mut method: ImplItemFn =
        syn::parse2(recover::without_attributes(item.clone(), &[SELF_DESCRIBING, ADDED])).ok()?;
    let text = text_from(item.clone(), "fn");
    let place = File::of(method.sig.ident.span()).and_then(|file| find(&Item::all(&file.text), &text));
    if place.is_none() && method.sig.inputs.is_empty() {
        return None;
    }
    let (error, code) = match place {
        Some(place) if !place.reports => (None, fallback::unparsed()),
        Some(place) => report(attribute, &place),
        None => (Some(Remedy::Either.error(attribute)), TokenStream::new()),
    };
    if !crate::editor::is_asking() {
        // The body may use messages and steps, which only `#[actor]` provides.
        method.block.stmts = vec![Stmt::Expr(Expr::Verbatim(quote!(#code loop {})), None)];
        method.attrs.push(syn::parse_quote!(#[allow(warnings)]));
    }
    Some(fallback::with_errors(error, method.into_token_stream()))
}

/// Returns the error of a block, and the code for the body of the handler that reports it.
fn report(attribute: &str, place: &Place) -> (Option<syn::Error>, TokenStream) {
    let modules = Crate::current().map(|krate| krate.modules()).unwrap_or_default();
    let items = || modules.iter().flat_map(|module| &module.items);
    let remedy = if place.has_actor {
        Remedy::Move
    } else if place.has_type || !modules.is_empty() && !items().any(|item| is_actor(item, &place.name)) {
        Remedy::Add
    } else {
        Remedy::Either
    };
    let stubs = if remedy == Remedy::Add { stubs(place.block.clone()) } else { None };
    let is_used = |name: &String| items().any(|item| item.mentions(name));
    if place.generated.iter().any(is_used) {
        // The attribute of a method cannot add the messages to the module, so each use of one would be an error. The compiler reports no
        // unknown names after an import with `*` has failed. Its error has no other text than the path.
        let remedy = Ident::new(remedy.as_name(), Span::call_site());
        // The error shows the path only up to its first name with the span of the unknown one.
        let here = syn::token::SelfValue(Span::mixed_site());
        let guard = fallback::unparsed();
        return (None, quote!({ use #here::#remedy::*; } #stubs #guard));
    }
    (Some(remedy.error(attribute)), stubs.unwrap_or_default())
}

/// The remedy for the user.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Remedy {
    Add,
    Move,
    Either,
}

impl Remedy {
    fn error(self, attribute: &str) -> syn::Error {
        let remedy = match self {
            Self::Add => "put `#[actor]` on the `impl` block around it",
            Self::Move => "move the handlers of this block into the `#[actor]` block, because an actor has one block",
            Self::Either => {
                "put `#[actor]` on the `impl` block around it, or move it into the actor's block if there is one"
            }
        };
        syn::Error::new(Span::call_site(), format!("`#[{attribute}]` marks a method of an actor: {remedy}"))
    }

    fn as_name(self) -> &'static str {
        match self {
            Self::Add => "put_the_attribute_actor_on_this_impl_block",
            Self::Move => "move_these_handlers_into_the_actor_block",
            Self::Either => "these_handlers_need_an_impl_block_with_the_attribute_actor",
        }
    }
}

/// The place of a handler in its file.
struct Place {
    /// Whether it reports the mistake for its block.
    reports: bool,
    /// The type of its block, without a path.
    name: String,
    /// Whether its module has an `#[actor]` block for the type.
    has_actor: bool,
    /// Whether its module defines the type.
    has_type: bool,
    /// The names that `#[actor]` would add to the module.
    generated: Vec<String>,
    block: TokenStream,
}

fn find(items: &[Item], method: &str) -> Option<Place> {
    items.iter().find_map(|item| {
        let Some(path) = item.implemented() else { return find(&item.children(), method) };
        if item.has_attribute("actor") {
            return None;
        }
        let mut handlers = item.children();
        handlers.retain(|it| MARKERS.iter().any(|marker| it.has_attribute(marker)));
        // `#[flow]` is rarely imported. Its macro then does not run, so flows come last.
        handlers.sort_by_key(|it| it.has_attribute("flow"));
        let at = handlers.iter().position(|it| text_from(it.tokens_from("fn"), "fn") == method)?;
        let name = without_path(&path).to_owned();
        let actor = syn::parse_str(&name).ok()?;
        let mut generated = vec![namespace::module(&actor).to_string(), format!("{name}Msg"), format!("{name}Handle")];
        for handler in handlers.iter().filter(|it| !it.has_attribute("handler")) {
            let method = handler.name_after("fn").and_then(|name| syn::parse_str(&name).ok());
            let message = method.as_ref().map(variant).filter(|message| Import::of(message) != Import::No);
            generated.extend(message.map(|message| message.to_string()));
        }
        // A getter may be named like its type.
        generated.retain(|name| !items.iter().any(|it| it.defines(name)));
        Some(Place {
            reports: handlers[..at].iter().all(|it| it.has_attribute("cfg")),
            has_actor: items.iter().any(|it| it.has_attribute("actor") && it.implemented().as_ref() == Some(&path)),
            has_type: items.iter().any(|it| it.defines(&path)),
            name,
            generated,
            block: item.tokens_from("impl"),
        })
    })
}

fn is_actor(item: &Item, name: &str) -> bool {
    item.has_attribute("actor") && item.implemented().is_some_and(|path| without_path(&path) == name)
}

fn without_path(path: &str) -> &str {
    path.rsplit("::").next().unwrap_or(path)
}

fn stubs(block: TokenStream) -> Option<TokenStream> {
    // Other mistakes are reported at their own places when the block has its attribute.
    let mut errors = Errors::default();
    let mut model = Model::of(Block::parse(block, None).ok()?, Args::default(), &mut errors).ok()?;
    check::check(&mut model, &mut errors);
    for handler in &mut model.handlers {
        handler.is_stub = true;
        if let Some(own) = &mut handler.own {
            // In a body, an imported message would hide a type of the module.
            own.import = Import::No;
        }
    }
    errors.into_error().is_none().then(|| generated(&model))
}
