//! Finds the closure of a step that changes a variable of its flow.

use syn::visit_mut::{self, VisitMut};
use syn::{BinOp, Expr, ExprClosure, Ident, PatIdent};

/// The methods with which the collections of the standard library change. A macro cannot see which others take `&mut self`.
const CHANGING: &[&str] =
    &["append", "clear", "extend", "insert", "pop", "push", "push_back", "push_front", "push_str", "remove", "retain"];

/// Returns the place at which `closure` changes one of the `variables`. A `move` closure changes only its copy.
pub(super) fn changed_by(closure: &mut Expr, variables: &[Ident]) -> Option<Ident> {
    let Expr::Closure(ExprClosure { capture: None, .. }) = closure else { return None };
    let mut search = Search { variables: variables.to_vec(), found: None };
    search.visit_expr_mut(closure);
    search.found
}

struct Search {
    variables: Vec<Ident>,
    found: Option<Ident>,
}

impl VisitMut for Search {
    fn visit_pat_ident_mut(&mut self, pat: &mut PatIdent) {
        // The closure has a variable of its own with this name.
        self.variables.retain(|variable| *variable != pat.ident);
    }

    fn visit_expr_mut(&mut self, expr: &mut Expr) {
        let place = match &*expr {
            Expr::Assign(assign) => Some(&assign.left),
            Expr::Binary(binary) if assigns(binary.op) => Some(&binary.left),
            Expr::Reference(reference) if reference.mutability.is_some() => Some(&reference.expr),
            Expr::MethodCall(call) if CHANGING.iter().any(|name| call.method == name) => Some(&call.receiver),
            _ => None,
        };
        if let Some(variable) = place.and_then(|place| variable_of(place)).filter(|it| self.variables.contains(it)) {
            self.found.get_or_insert_with(|| variable.clone());
        }
        visit_mut::visit_expr_mut(self, expr);
    }
}

fn assigns(op: BinOp) -> bool {
    matches!(
        op,
        BinOp::AddAssign(_)
            | BinOp::SubAssign(_)
            | BinOp::MulAssign(_)
            | BinOp::DivAssign(_)
            | BinOp::RemAssign(_)
            | BinOp::BitXorAssign(_)
            | BinOp::BitAndAssign(_)
            | BinOp::BitOrAssign(_)
            | BinOp::ShlAssign(_)
            | BinOp::ShrAssign(_)
    )
}

/// Returns the variable of which a place is a part.
fn variable_of(place: &Expr) -> Option<&Ident> {
    match place {
        Expr::Path(path) => path.path.get_ident(),
        Expr::Field(field) => variable_of(&field.base),
        Expr::Index(index) => variable_of(&index.expr),
        Expr::Paren(inner) => variable_of(&inner.expr),
        _ => None,
    }
}
