//! Gives the steps of a flow their types if its body does not parse, and in an editor.

use proc_macro2::{Group, TokenStream, TokenTree};
use quote::quote;
use syn::{Expr, ImplItemFn, Stmt};

use crate::actor::block;
use crate::actor::handler::mentions;
use crate::fallback;
use crate::path::Casty;
use crate::recover::is_word;

/// Replaces each `.await` of the flow itself by the value of the step. That needs no syntax tree.
pub(super) fn rewrite(method: &mut ImplItemFn) {
    let casty = Casty;
    let body = replace(block::body(method));
    let guard = fallback::unparsed();
    let body = quote! {
        #[allow(unused_imports)]
        use #casty::IntoStep as _;
        #guard
        #body
    };
    method.block.stmts = vec![Stmt::Expr(Expr::Verbatim(body), None)];
}

fn replace(tokens: TokenStream) -> TokenStream {
    let mut replaced = TokenStream::new();
    let mut is_nested = false;
    for token in tokens {
        match &token {
            TokenTree::Ident(word) if word == "await" => {
                replaced.extend(quote::quote_spanned!(word.span()=> into_value().unwrap()));
            }
            TokenTree::Group(group) if !std::mem::take(&mut is_nested) && mentions(&group.stream(), "await") => {
                let mut inner = Group::new(group.delimiter(), replace(group.stream()));
                inner.set_span(group.span());
                replaced.extend([TokenTree::Group(inner)]);
            }
            _ => {
                // The next group is an `async` block, whose awaits are its own.
                is_nested |= is_word(&token, "async");
                replaced.extend([token]);
            }
        }
    }
    replaced
}
