//! Adapts generated code to an editor.
//!
//! The compiler uses the span of a token to place its errors. rust-analyzer takes each token with the span of a name for a meaning of that
//! name: it shows them all in a hover, and renames them all. It never runs the code, so it also gets simpler code for some parts.

use std::collections::HashMap;
use std::sync::LazyLock;

use proc_macro2::{Group, Ident, Span, TokenStream, TokenTree};

/// Returns whether the macro runs for an editor, and not for the compiler.
pub(crate) fn is_asking() -> bool {
    // A variable of the environment would also reach the compilers that the editor starts.
    static IS_ASKING: LazyLock<bool> = LazyLock::new(|| {
        let program = std::env::current_exe().unwrap_or_default();
        program.file_name().is_some_and(|name| name.to_string_lossy().starts_with("rust-analyzer"))
    });
    *IS_ASKING
}

/// Runs a macro. For an editor, a generated token keeps the span of a user's name only if it is that name.
pub(crate) fn expand(
    args: TokenStream,
    item: TokenStream,
    expand: fn(TokenStream, TokenStream) -> TokenStream,
) -> TokenStream {
    if !is_asking() {
        return expand(args, item);
    }
    let mut names = Names::default();
    names.collect(args.clone());
    names.collect(item.clone());
    names.release(expand(args, item))
}

/// The user's names by their places.
#[derive(Default)]
struct Names(HashMap<String, Vec<String>>);

impl Names {
    fn collect(&mut self, tokens: TokenStream) {
        for token in tokens {
            match token {
                TokenTree::Group(group) => self.collect(group.stream()),
                TokenTree::Ident(name) => self.0.entry(place(&name)).or_default().push(stem(&name)),
                TokenTree::Punct(_) | TokenTree::Literal(_) => {}
            }
        }
    }

    /// Gives the span of the attribute to each name that has borrowed the span of another one.
    fn release(&self, tokens: TokenStream) -> TokenStream {
        let released = tokens.into_iter().map(|token| match token {
            TokenTree::Group(group) => {
                let mut inner = Group::new(group.delimiter(), self.release(group.stream()));
                inner.set_span(group.span());
                inner.into()
            }
            TokenTree::Ident(mut name) if self.has_borrowed(&name) => {
                name.set_span(Span::call_site());
                name.into()
            }
            other => other,
        });
        released.collect()
    }

    fn has_borrowed(&self, name: &Ident) -> bool {
        // The name of `compile_error!` places the error.
        let is_error = name == "compile_error";
        !is_error && self.0.get(&place(name)).is_some_and(|owners| !owners.contains(&stem(name)))
    }
}

/// Returns the place of a name, whichever macro has made it. Spans can be compared only as text.
fn place(name: &Ident) -> String {
    format!("{:?}", Span::call_site().located_at(name.span()))
}

/// Returns the letters that a method shares with its message, and an index with its constant. So these lead to the user's name.
fn stem(name: &Ident) -> String {
    name.to_string().trim_start_matches("r#").trim_start_matches("BY_").replace('_', "").to_lowercase()
}
