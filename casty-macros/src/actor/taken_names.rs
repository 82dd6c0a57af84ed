//! Finds a user's type with a name that `#[actor]` generates.
//!
//! The compiler would report each use of that name, and never say that the macro takes it.

use proc_macro2::TokenStream;
use syn::Ident;

use super::source::{File, Item, text_from};

/// Returns those of `names` that the scope of `block` certainly has already. Returns none if the file cannot be read.
pub(super) fn taken(block: &TokenStream, actor: &Ident, names: &[String]) -> Vec<String> {
    let Some(file) = File::of(actor.span()) else { return Vec::new() };
    // Nearly all files end here, so they are not split into items.
    if !names.iter().any(|name| file.text.contains(name)) {
        return Vec::new();
    }

    let mut scopes = Vec::new();
    find_scopes(Item::all(&file.text), &text_from(block.clone(), "impl"), &mut scopes);
    // If the same block is in several modules, any of them may be this one.
    let is_taken = |name: &&String| !scopes.is_empty() && scopes.iter().all(|items| has_type(items, name));
    names.iter().filter(is_taken).cloned().collect()
}

/// Adds the items of each module or function that has a block with this text.
fn find_scopes(items: Vec<Item>, block: &str, scopes: &mut Vec<Vec<Item>>) {
    for item in items.iter().filter(|item| item.has_body()) {
        find_scopes(item.children(), block, scopes);
    }
    if items.iter().any(|item| text_from(item.tokens_from("impl"), "impl") == block) {
        scopes.push(items);
    }
}

fn has_type(items: &[Item], name: &str) -> bool {
    // Any attribute but these may be a condition, or a macro that renames the item.
    let mut certain =
        items.iter().filter(|item| item.has_only_attributes(&["allow", "derive", "doc", "message", "serde"]));
    certain.any(|item| item.defines(name))
}
