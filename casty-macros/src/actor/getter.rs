//! Finds a method that is named like one of its types: `fn status(&self) -> Status`. Its message must leave that name to the type.

use proc_macro2::{Delimiter, TokenStream, TokenTree};
use syn::visit_mut::{self, VisitMut};
use syn::{Expr, FnArg, Ident, ImplItemFn, Member, ReturnType, Type};

use super::block::with_body;
use super::model::last_ident;
use super::own_message::Field;
use crate::recover::{is_group, is_punct};
use crate::types;

/// Returns whether the name of the method's message stands for another type in its signature, or for the actor.
pub(super) fn shares_name(method: &ImplItemFn, message: &Ident, fields: &[Field], actor: &Type) -> bool {
    let has_name = |ty: &Type| {
        types::contents(ty)
            .iter()
            .any(|ty| matches!(ty, Type::Path(ty) if ty.path.segments.len() == 1) && last_ident(ty) == Some(message))
    };
    let takes = method.sig.inputs.iter().any(|input| matches!(input, FnArg::Typed(input) if has_name(&input.ty)));
    let returns = matches!(&method.sig.output, ReturnType::Type(_, ty) if has_name(ty));
    if !takes && !returns {
        return has_name(actor);
    }
    // A method that builds its own message may also return it.
    let mut search = Search { message, fields, is_built: false };
    if let Some(mut method) = with_body(method) {
        search.visit_block_mut(&mut method.block);
    }
    !search.is_built
}

struct Search<'a> {
    message: &'a Ident,
    fields: &'a [Field],
    is_built: bool,
}

impl VisitMut for Search<'_> {
    fn visit_expr_mut(&mut self, expr: &mut Expr) {
        let is_name = |expr: &Expr| matches!(expr, Expr::Path(path) if path.path.is_ident(self.message));
        match &*expr {
            // A message is no tuple struct.
            Expr::Call(call) if is_name(&call.func) => return,
            Expr::Struct(literal) if literal.path.is_ident(self.message) => {
                let is_set =
                    |field: &Field| literal.fields.iter().any(|it| it.member == Member::Named(field.ident.clone()));
                self.is_built |= literal.rest.is_none()
                    && literal.fields.len() == self.fields.len()
                    && self.fields.iter().all(is_set);
            }
            other => self.is_built |= self.fields.is_empty() && is_name(other),
        }
        visit_mut::visit_expr_mut(self, expr);
    }
}

/// Returns whether the code uses the name as that of a tuple struct, which needs the name for its constructor too.
pub(super) fn is_called(code: TokenStream, name: &Ident) -> bool {
    let tokens: Vec<_> = code.into_iter().collect();
    tokens.iter().enumerate().any(|(at, token)| match token {
        TokenTree::Group(group) => is_called(group.stream(), name),
        TokenTree::Ident(ident) if ident == name => {
            let is_in_path = at >= 2 && tokens[at - 2..at].iter().all(|token| is_punct(token, ':'));
            !is_in_path && tokens.get(at + 1).is_some_and(|next| is_group(next, Delimiter::Parenthesis))
        }
        _ => false,
    })
}
