//! Lets the function of a `#[flow]` report the types of its steps, which only the compiler knows.

use proc_macro2::Span;
use quote::{format_ident, quote};
use syn::{Expr, FnArg, Ident, ImplItemFn, Stmt, parse_quote};

use crate::path::Casty;

/// Returns the variable that gets the type of the step at this position.
pub(super) fn slot(position: usize) -> Ident {
    format_ident!("slot_{position}", span = Span::mixed_site())
}

/// Makes the arguments of a flow one of the two inputs of its function. With the other one, it reports the types of these slots.
pub(crate) fn take_input(method: &mut ImplItemFn, typed: &[usize]) {
    let casty = Casty;
    let inputs = std::mem::take(&mut method.sig.inputs).into_iter();
    let arguments =
        inputs.filter_map(|input| if let FnArg::Typed(input) = input { Some((input.pat, input.ty)) } else { None });
    let (patterns, types): (Vec<_>, Vec<_>) = arguments.unzip();
    let input = Ident::new("input", Span::mixed_site());
    method.sig.inputs = parse_quote!(#input: #casty::FlowInput<'_, (#(#types,)*)>);
    method.attrs.push(parse_quote!(#[allow(clippy::type_complexity)]));
    let slots: Vec<_> = typed.iter().copied().map(slot).collect();
    let body = &method.block;
    // This follows the body, so that the compiler has inferred the types when it chooses each trait.
    let describe = quote! {
        #[allow(unused_imports)]
        use #casty::{OtherSlot as _, StoredSlot as _};
        #(#input.push((#typed, (&#slots).casty_shape()));)*
        let _ = #input;
        ::core::future::pending().await
    };
    // The body may have a syntax error, so this stays tokens.
    let statements = quote! {
        #(let #slots = #casty::Slot::NEW;)*
        match #input {
            #casty::FlowInput::Run((#(#patterns,)*)) => #body
            #[allow(clippy::needless_borrow)]
            #casty::FlowInput::Describe(#input) => { #describe }
        }
    };
    method.block.stmts = vec![Stmt::Expr(Expr::Verbatim(statements), None)];
}
