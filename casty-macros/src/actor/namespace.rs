//! The module with the messages of an actor's `#[message]` methods, so that two actors can have methods of one name.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Mutex, PoisonError};

use proc_macro2::{Span, TokenStream};
use quote::{ToTokens, format_ident, quote};
use syn::{Ident, ItemImpl, Path, Visibility};

use crate::editor;

/// Types, traits and variants of Rust's prelude. Messages with these names are not imported beside the actor, where they would hide
/// the others.
const PRELUDE: &[&str] = &[
    "AsMut",
    "AsRef",
    "AsyncFn",
    "AsyncFnMut",
    "AsyncFnOnce",
    "Box",
    "Clone",
    "Copy",
    "Default",
    "DoubleEndedIterator",
    "Drop",
    "Eq",
    "Err",
    "ExactSizeIterator",
    "Extend",
    "Fn",
    "FnMut",
    "FnOnce",
    "From",
    "FromIterator",
    "Future",
    "Into",
    "IntoFuture",
    "IntoIterator",
    "Iterator",
    "None",
    "Ok",
    "Option",
    "Ord",
    "PartialEq",
    "PartialOrd",
    "Result",
    "Send",
    "Sized",
    "Some",
    "String",
    "Sync",
    "ToOwned",
    "ToString",
    "TryFrom",
    "TryInto",
    "Unpin",
    "Vec",
];

/// The items of `casty::prelude`. Programs import them with `*`, so a message with such a name is imported by its name.
const CASTY_PRELUDE: &[&str] = &[
    "Actor",
    "ActorRef",
    "ActorSystem",
    "AskError",
    "BoxError",
    "Ctx",
    "Directive",
    "Durability",
    "Entities",
    "EntityId",
    "EntityRef",
    "EventSourced",
    "Failure",
    "Handles",
    "Message",
    "Node",
    "NodeConfig",
    "Recipient",
    "Restarts",
    "SendError",
    "StopReason",
    "Strategy",
    "Target",
    "Terminated",
    "Tls",
];

/// How a message gets from its module into the scope of the actor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Import {
    /// With `*`, so that two actors can have a message of this name.
    All,
    /// By its name, which hides an item that the program imports with `*`.
    ByName,
    /// Only as a value, so that `ask(Status)` works beside a type `Status`. A message with fields is no value.
    AsValue,
    /// Only as `account_msg::String`.
    No,
}

impl Import {
    /// Returns how the message with this name is imported.
    pub(super) fn of(message: &Ident) -> Self {
        if PRELUDE.iter().any(|name| message == name) {
            Self::No
        } else if CASTY_PRELUDE.iter().any(|name| message == name) {
            Self::ByName
        } else {
            Self::All
        }
    }
}

/// Returns the name of the module: `account_msg` for `Account`.
pub(super) fn module(actor: &Ident) -> Ident {
    let (name, mut snake) = (actor.to_string(), String::new());
    let letters: Vec<char> = name.trim_start_matches("r#").chars().collect();
    for (at, letter) in letters.iter().enumerate() {
        let follows_lower = at > 0 && !letters[at - 1].is_uppercase() && letters[at - 1] != '_';
        let ends_upper =
            at > 0 && letters[at - 1].is_uppercase() && letters.get(at + 1).is_some_and(|next| next.is_lowercase());
        if letter.is_uppercase() && (follows_lower || ends_upper) {
            snake.push('_');
        }
        snake.extend(letter.to_lowercase());
    }
    format_ident!("{snake}_msg", span = Span::call_site())
}

/// Returns the name under which the module is defined. `#[actor]` imports from it, and an import cannot use a name that a glob import
/// has too: a nested module with `use super::*` may have another actor of this name.
///
/// The compiler checks all users of a module again when its name changes. So the name has only the position of the block among those of
/// its file and its type name, which an edit of the block does not change.
pub(super) fn definition(actor: &Ident, block: &ItemImpl) -> Ident {
    static BLOCKS: Mutex<BTreeMap<u64, u64>> = Mutex::new(BTreeMap::new());
    let module = module(actor);
    if editor::is_asking() {
        // Its process sees each version of a block, so it has no positions.
        return format_ident!("__{module}_{:x}", hash(block.to_token_stream().to_string()));
    }
    let file = if proc_macro::is_available() { actor.span().unwrap().file() } else { String::new() };
    // Errors show the name, so it must not depend on the folder of the package.
    let file: Vec<_> = file.rsplit(['/', '\\']).take(3).collect();
    let place = hash((std::env::var("CARGO_PKG_NAME").ok(), file, module.to_string()));
    let mut blocks = BLOCKS.lock().unwrap_or_else(PoisonError::into_inner);
    let position = blocks.entry(place).or_default();
    *position += 1;
    format_ident!("__{module}_{:x}", hash((place, position)))
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Returns the visibility for an item in a module that is `depth` levels below the place where `vis` was written.
pub(super) fn deepen(vis: &Visibility, depth: usize) -> TokenStream {
    let supers = std::iter::repeat_n(quote!(super), depth);
    let Visibility::Restricted(restricted) = vis else { return quote!(#vis) };
    let path: &Path = &restricted.path;
    let first = path.segments.first().map(|segment| segment.ident.to_string());
    match first.as_deref() {
        Some("self") => {
            let rest = path.segments.iter().skip(1);
            let path = supers.chain(rest.map(|segment| quote!(#segment)));
            quote!(pub(in #(#path)::*))
        }
        Some("super") => quote!(pub(in #(#supers::)* #path)),
        _ => quote!(#vis),
    }
}

#[cfg(test)]
mod tests {
    use syn::parse_quote;

    use super::*;

    #[test]
    fn the_module_is_named_after_the_actor() {
        let name = |actor: &str| module(&format_ident!("{actor}")).to_string();
        assert_eq!(name("Account"), "account_msg");
        assert_eq!(name("HTTPServer"), "http_server_msg");
        assert_eq!(name("Gate2Keeper"), "gate2_keeper_msg");
        assert_eq!(name("A"), "a_msg");
    }

    #[test]
    fn a_visibility_means_the_same_in_a_module() {
        let deep = |vis: Visibility, depth| deepen(&vis, depth).to_string().replace(' ', "");
        assert_eq!(deep(parse_quote!(pub), 2), "pub");
        assert_eq!(deep(parse_quote!(pub(crate)), 2), "pub(crate)");
        assert_eq!(deep(parse_quote!(pub(self)), 1), "pub(insuper)");
        assert_eq!(deep(parse_quote!(pub(super)), 1), "pub(insuper::super)");
        assert_eq!(deep(parse_quote!(pub(in super::super)), 2), "pub(insuper::super::super::super)");
        assert_eq!(deep(parse_quote!(pub(in crate::bank)), 1), "pub(incrate::bank)");
    }

    #[test]
    fn only_names_of_preludes_are_not_imported_with_a_star() {
        let import = |name: &str| Import::of(&format_ident!("{name}"));
        assert_eq!([import("Rename"), import("Node"), import("String")], [Import::All, Import::ByName, Import::No]);
    }
}
