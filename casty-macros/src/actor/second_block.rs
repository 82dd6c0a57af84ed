//! Finds the second `#[actor]` block of an actor.
//!
//! Both blocks would generate the same types. The compiler would report each of them, and never name the cause. The macro sees only one
//! block at a time, so it looks for the other one in the source file.

use std::cell::RefCell;

use proc_macro2::TokenStream;
use syn::Ident;

use super::handler::mentions;
use super::source::{File, Item, text_from};
use crate::recover::is_punct;

thread_local! {
    /// The text of the last file that was searched, and its second blocks. A file with many actors is searched once.
    static LAST: RefCell<(String, Vec<String>)> = RefCell::default();
}

/// Returns whether the type has another `#[actor]` block, before `block` or in the parent module. Returns `false` if the file cannot be
/// read.
pub(super) fn is_second(block: &TokenStream, actor: &Ident) -> bool {
    let Some(file) = File::of(actor.span()) else { return false };
    LAST.with_borrow_mut(|(text, found)| {
        let name = actor.to_string();
        let is_defined = || ["struct", "enum"].iter().any(|keyword| file.text.contains(&format!("{keyword} {name}")));
        let parent = if is_defined() { None } else { file.parent() };
        if let Some(parent) = parent {
            let outer = Outer { actors: actors(&Item::all(&parent.text)), is_root: parent.is_root() };
            return second_blocks(&Item::all(&file.text), &outer, false).contains(&text_from(block.clone(), "impl"));
        }
        if *text != file.text {
            // Nearly all files end here, so they are not split into items.
            if !has_two_blocks(&file.text, &name) {
                return false;
            }
            *found = second_blocks(&Item::all(&file.text), &Outer::default(), file.is_root());
            *text = file.text;
        }
        !found.is_empty() && found.contains(&text_from(block.clone(), "impl"))
    })
}

/// Returns whether the text seems to have two `#[actor]` blocks for types of this name.
fn has_two_blocks(text: &str, actor: &str) -> bool {
    let blocks = text.split("actor").skip(1).filter(|rest| {
        let header = rest.split('{').next().unwrap_or_default();
        let mut words = header.split(|char: char| !char.is_alphanumeric() && char != '_');
        rest.starts_with([']', '(']) && words.any(|word| word == "impl") && words.any(|word| word == actor)
    });
    blocks.count() >= 2
}

/// The parent of a module.
#[derive(Default)]
struct Outer {
    /// The types that have an `#[actor]` block there.
    actors: Vec<String>,
    is_root: bool,
}

impl Outer {
    /// Returns whether a type that these items name is certainly one of the parent's actors.
    fn has(&self, ty: &str, items: &[Item]) -> bool {
        let starts: &[&str] = if self.is_root { &["super::", "crate::"] } else { &["super::"] };
        let in_parent = |path: &str| starts.iter().find_map(|start| path.strip_prefix(start)).map(str::to_owned);
        if let Some(name) = in_parent(ty) {
            return self.actors.contains(&name);
        }
        if !self.actors.iter().any(|actor| actor == ty) || items.iter().any(|it| it.defines(ty) || it.is_macro()) {
            return false;
        }
        // An import by name hides one with `*`.
        let is_named = items.iter().any(|item| mentions(&item.tokens_from("use"), ty));
        let wanted = if is_named { ty } else { "*" };
        items.iter().filter(|item| !item.has_attribute("cfg")).any(|item| {
            let text = text_from(item.tokens_from("use"), "use");
            let names = text.strip_prefix("use").and_then(in_parent).unwrap_or_default();
            !names.contains("::") && names.split(['{', '}', ',', ';']).any(|name| name == wanted)
        })
    }
}

/// Returns the type of a block that has `#[actor]` in each build.
fn actor_of(item: &Item) -> Option<String> {
    if item.has_attribute("actor") && !item.has_attribute("cfg") { item.implemented() } else { None }
}

fn actors(items: &[Item]) -> Vec<String> {
    items.iter().filter_map(actor_of).collect()
}

/// Returns the text of each second block in a module and below it.
fn second_blocks(items: &[Item], outer: &Outer, is_root: bool) -> Vec<String> {
    let mut found = Vec::new();
    let mut this = Outer { actors: Vec::new(), is_root };
    for item in items {
        let Some(actor) = actor_of(item) else { continue };
        // `Letter<Draft>` and `Letter<Sent>` are two actors, if they are in two modules.
        let has_arguments = item.tokens_from("impl").into_iter().any(|token| is_punct(&token, '<'));
        if this.actors.contains(&actor) || !has_arguments && outer.has(&actor, items) {
            found.push(text_from(item.tokens_from("impl"), "impl"));
        }
        this.actors.push(actor);
    }
    for module in items.iter().filter(|item| item.name_after("mod").is_some()) {
        found.extend(second_blocks(&module.children(), &this, false));
    }
    found
}

#[cfg(test)]
mod tests {
    use quote::quote;

    use super::*;

    fn is_found(file: &str, block: TokenStream) -> bool {
        has_two_blocks(file, "A")
            && second_blocks(&Item::all(file), &Outer::default(), true).contains(&text_from(block, "impl"))
    }

    #[test]
    fn the_second_block_of_a_module_is_found() {
        let file = "mod bank { #[actor] impl A { fn a(&self) {} } impl A {} #[casty::actor(local)] impl A { fn b(&self) {} } }";
        assert!(is_found(file, quote!(impl A { fn b(&self) {} })));
        assert!(!is_found(file, quote!(impl A { fn a(&self) {} })));
    }

    #[test]
    fn a_block_in_a_child_module_is_second_only_if_its_type_is_that_of_the_parent() {
        let with = |items: &str| {
            let file = format!("mod b {{ {items} #[actor] impl A {{ fn b(&self) {{}} }} }} #[actor] impl A {{}}");
            is_found(&file, quote!(impl A { fn b(&self) {} }))
        };
        for same in ["use super::*;", "use super::A;", "use crate::{B, A};"] {
            assert!(with(same), "{same}");
        }
        for other in ["struct A;", "use other::A;", "use super::B as A;", "use super::{c::{A}};", "define!();"] {
            assert!(!with(&format!("use super::*; {other}")), "{other}");
        }
    }

    #[test]
    fn blocks_of_other_modules_and_builds_are_not_second_blocks() {
        let b = || quote!(impl A { fn b(&self) {} });
        assert!(!is_found("#[actor] impl A { fn a(&self) {} } mod b { #[actor] impl A { fn b(&self) {} } }", b()));
        assert!(!is_found("#[cfg(unix)] #[actor] impl A {} #[cfg(windows)] #[actor] impl A { fn b(&self) {} }", b()));
        assert!(!is_found("#[actor] impl A {} #[actor] impl B { fn b(&self) {} }", b()));
    }
}
