//! Finds the methods that read `Ctx::caller`, so that casty-http can warn about streams that have no caller.

use proc_macro2::{TokenStream, TokenTree};
use quote::ToTokens;
use syn::{FnArg, Ident, ImplItem, ImplItemFn, ItemImpl, Pat};

/// Returns the methods of a block that read the caller from their context, or pass that to a method which does.
pub(super) fn caller_readers(block: &ItemImpl) -> Vec<Ident> {
    let mut methods = Vec::new();
    for item in &block.items {
        if let ImplItem::Fn(method) = item
            && let Some(context) = context_of(method)
        {
            let mut calls = Vec::new();
            collect_calls(method.block.to_token_stream(), &mut calls);
            methods.push((&method.sig.ident, context, calls));
        }
    }

    let mut readers = Vec::new();
    while let Some(found) =
        methods.iter().position(|(_, context, calls)| calls.iter().any(|call| call.reads_caller(context, &readers)))
    {
        readers.push(methods.swap_remove(found).0.clone());
    }
    readers
}

/// A call of the form `owner.name(..)` or `owner::name(..)`.
struct MethodCall {
    owner: Ident,
    name: Ident,
}

impl MethodCall {
    fn reads_caller(&self, context: &Ident, readers: &[Ident]) -> bool {
        if self.owner == *context || self.owner == "Ctx" {
            return self.name == "caller";
        }
        (self.owner == "self" || self.owner == "Self") && readers.contains(&self.name)
    }
}

/// Returns the name of the argument that has a `Ctx`.
fn context_of(method: &ImplItemFn) -> Option<&Ident> {
    method.sig.inputs.iter().find_map(|input| {
        let FnArg::Typed(input) = input else { return None };
        let Pat::Ident(name) = &*input.pat else { return None };
        let mut tokens = input.ty.to_token_stream().into_iter();
        tokens.any(|token| matches!(token, TokenTree::Ident(word) if word == "Ctx")).then_some(&name.ident)
    })
}

/// Reads tokens and no syntax tree, so that it also finds the calls in the arguments of macros.
fn collect_calls(tokens: TokenStream, calls: &mut Vec<MethodCall>) {
    use TokenTree::{Group, Ident, Punct};

    let tokens: Vec<_> = tokens.into_iter().collect();
    for (position, token) in tokens.iter().enumerate() {
        let Group(group) = token else { continue };
        collect_calls(group.stream(), calls);
        let (owner, name) = match &tokens[..position] {
            [.., Ident(owner), Punct(dot), Ident(name)] if dot.as_char() == '.' => (owner, name),
            [.., Ident(owner), Punct(colon), Punct(_), Ident(name)] if colon.as_char() == ':' => (owner, name),
            _ => continue,
        };
        calls.push(MethodCall { owner: owner.clone(), name: name.clone() });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_methods_that_reach_the_caller_of_their_context_are_readers() {
        let block = syn::parse_quote! {
            impl Table {
                fn far(&self, ctx: &Ctx<Self>) { Self::near(self, ctx); }
                fn near(&self, ctx: &Ctx<Self>) { if true { self.direct(ctx); } }
                fn direct(&self, context: &mut casty::Ctx<Self>) { context.caller(); }
                fn in_macro(&self, ctx: &Ctx<Self>) { format!("{:?}", Ctx::caller(ctx)); }
                fn of_phone(&self, call: Call, ctx: &Ctx<Self>) { call.caller(); self.caller(); call.direct(ctx); }
                fn endless(&self, ctx: &Ctx<Self>) { self.endless(ctx); ctx.now(); }
            }
        };
        let mut readers = caller_readers(&block);
        readers.sort();
        assert_eq!(readers, ["direct", "far", "in_macro", "near"]);
    }
}
