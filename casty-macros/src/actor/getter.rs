//! Imports the message of a method that is named like one of its types: `fn status(&self) -> Status`.
//!
//! That name may also mean the message, and the block does not show which is meant. So the message is imported as any other, and the
//! compiler decides. But Rust has no import that gives way to all others: two imports with `*` conflict, and a private type that hides a
//! public import gets a warning. So the message leaves its name to a type if the source of the crate shows that type for certain. The name
//! cannot mean the message in such a program.

use proc_macro2::{Span, TokenStream, TokenTree};
use syn::{Ident, UseTree};

use super::handler::mentions;
use super::modules::{Crate, Module};
use super::namespace::Import;
use super::source::Item;
use crate::editor;
use crate::recover::is_punct;

/// Returns how a message is imported. `types` are those of its method and its actor, and `method` is the place of the method's name.
pub(super) fn import(message: &Ident, types: TokenStream, method: Span) -> Import {
    let usual = Import::of(message);
    if usual == Import::No || !has_without_path(types, message) {
        return usual;
    }
    if editor::is_asking() {
        // Of two imports with `*`, rust-analyzer takes the one that the user has written.
        return Import::All;
    }
    match rival(&message.to_string(), usual, method) {
        Some(Rival::Type) => Import::AsValue,
        Some(Rival::TypeAndValue) => Import::No,
        None => usual,
    }
}

fn has_without_path(types: TokenStream, name: &Ident) -> bool {
    let tokens: Vec<_> = types.into_iter().collect();
    tokens.iter().enumerate().any(|(at, token)| match token {
        TokenTree::Group(group) => has_without_path(group.stream(), name),
        TokenTree::Ident(ident) => ident == name && (at == 0 || !is_punct(&tokens[at - 1], ':')),
        TokenTree::Punct(_) | TokenTree::Literal(_) => false,
    })
}

/// A type of the user that has the name of a message.
enum Rival {
    Type,
    /// A tuple struct or a unit struct.
    TypeAndValue,
}

/// Returns the type that would hide the usual import, or conflict with it.
fn rival(name: &str, usual: Import, method: Span) -> Option<Rival> {
    let mut krate = Crate::current()?;
    let module = krate.module_of(method)?;
    if usual == Import::ByName && !has_by_name(&module, name) {
        // The message hides a type that is imported with `*`.
        return None;
    }
    Search { krate: &krate, start: &module.path, seen: Vec::new() }.find(&module, name, &module.path)
}

fn has_by_name(module: &Module, name: &str) -> bool {
    module.items.iter().any(|item| item.defines(name) || mentions(&item.tokens_from("use"), name))
}

/// Follows imports to the definition of a type. It passes over each item that some builds lack.
struct Search<'a> {
    krate: &'a Crate,
    /// The module of the actor.
    start: &'a [String],
    /// The modules and the names that were searched, because modules may import each other.
    seen: Vec<(Vec<String>, String)>,
}

impl Search<'_> {
    /// Returns the type that has this name in `module`, if it is visible in `user`.
    fn find(&mut self, module: &Module, name: &str, user: &[String]) -> Option<Rival> {
        let place = (module.path.clone(), name.to_owned());
        if self.seen.contains(&place) {
            return None;
        }
        self.seen.push(place);
        // An item with the name hides those of `*`, also if it is private or comes from a macro.
        let has_macro = module.path != self.start && module.items.iter().any(Item::is_macro);
        let is_hidden = has_macro || has_by_name(module, name);
        // What `*` imports has to be visible in both modules.
        let shared = module.path.iter().zip(user).take_while(|(one, other)| one == other).count();
        for item in &module.items {
            if item.may_have_attribute("cfg") || !item.is_visible(module.path.len() - shared) {
                continue;
            }
            if item.defines(name) {
                let is_value = item.name_after("struct").is_some() && !item.has_body();
                return Some(if is_value { Rival::TypeAndValue } else { Rival::Type });
            }
            for (path, last) in item.use_tree().map(leaves).unwrap_or_default() {
                let (name, user) = match &last {
                    UseTree::Name(it) if it.ident == name => (name.to_owned(), &module.path[..]),
                    UseTree::Rename(it) if it.rename == name => (it.ident.to_string(), &module.path[..]),
                    UseTree::Glob(_) if !is_hidden => (name.to_owned(), &user[..shared]),
                    _ => continue,
                };
                if let Some(found) = self.module(module, &path).and_then(|source| self.find(&source, &name, user)) {
                    return Some(found);
                }
            }
        }
        None
    }

    /// Returns the module that a path names in `from`, unless the path leads through an import or into another crate.
    fn module(&self, from: &Module, path: &[String]) -> Option<Module> {
        let mut absolute = from.path.clone();
        for name in path {
            match &**name {
                "crate" => absolute.clear(),
                "self" => {}
                "super" => absolute.truncate(absolute.len().checked_sub(1)?),
                _ => absolute.push(name.clone()),
            }
        }
        self.krate.module(&absolute)
    }
}

/// Returns the path and the last part of each import: `a::b` and `C` for `a::{b::C}`.
fn leaves(tree: UseTree) -> Vec<(Vec<String>, UseTree)> {
    match tree {
        UseTree::Path(first) => {
            let mut leaves = leaves(*first.tree);
            for (path, _) in &mut leaves {
                path.insert(0, first.ident.to_string());
            }
            leaves
        }
        UseTree::Group(group) => group.items.into_iter().flat_map(leaves).collect(),
        last => vec![(Vec::new(), last)],
    }
}
