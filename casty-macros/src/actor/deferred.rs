//! Handlers whose return type has the name `Deferred`. It may be casty's type, or one of the user's.

use proc_macro2::{TokenStream, TokenTree};
use quote::{ToTokens, quote};
use syn::{GenericArgument, PathArguments, Type, parse_quote};

use super::handler::mentions;
use super::model::last_ident;
use crate::path::Casty;
use crate::self_type;

/// A return type with the name `Deferred`.
pub(crate) struct Deferred {
    /// A constant that says whether the type is casty's.
    pub(crate) is_castys: TokenStream,
    /// `<Type as Returned<…>>`, whose items depend on that constant.
    pub(crate) returned: TokenStream,
}

impl Deferred {
    /// Returns `None` unless `ty` is written as `Deferred<T>`.
    pub(crate) fn of(ty: &Type, actor: &Type) -> Option<Self> {
        let (casty, mut probed) = (Casty, ty.clone());
        let reply = argument(&mut probed)?;
        let is_result = last_ident(reply).is_some_and(|name| name == "Result");
        if mentions_parameter(reply, actor) {
            // A constant cannot name the parameters of the actor.
            *reply = parse_quote!(());
        }
        let (ty, probed) = (self_type::resolve(ty, actor), self_type::resolve(&probed, actor));
        let is_castys = quote!({
            #[allow(unused_imports)]
            use #casty::NotDeferred as _;
            <#casty::DeferredProbe<#probed>>::IS_DEFERRED
        });
        Some(Self { returned: quote!(<#ty as #casty::Returned<#is_castys, #is_result>>), is_castys })
    }
}

/// Returns the `T` of a `Deferred<T>`.
fn argument(ty: &mut Type) -> Option<&mut Type> {
    let Type::Path(path) = ty else { return None };
    let last = path.path.segments.last_mut().filter(|last| last.ident == "Deferred")?;
    let PathArguments::AngleBracketed(arguments) = &mut last.arguments else { return None };
    let mut arguments = arguments.args.iter_mut();
    match (arguments.next(), arguments.next()) {
        (Some(GenericArgument::Type(ty)), None) => Some(ty),
        _ => None,
    }
}

/// Returns whether `ty` may depend on a parameter of the actor.
fn mentions_parameter(ty: &Type, actor: &Type) -> bool {
    let Type::Path(path) = actor else { return false };
    let ty = self_type::resolve(ty, actor);
    let arguments = path.path.segments.iter().flat_map(|segment| segment.arguments.to_token_stream());
    has_name_of(&ty, arguments.collect())
}

/// Returns whether `ty` has one of the names in `tokens`.
fn has_name_of(ty: &TokenStream, tokens: TokenStream) -> bool {
    tokens.into_iter().any(|token| match token {
        TokenTree::Ident(name) => mentions(ty, &name.to_string()),
        TokenTree::Group(group) => has_name_of(ty, group.stream()),
        TokenTree::Punct(_) | TokenTree::Literal(_) => false,
    })
}
