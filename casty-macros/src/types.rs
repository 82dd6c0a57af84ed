//! Looks into the user's types, and generates the checks of their serde support.

use proc_macro2::{Ident, Span, TokenStream, TokenTree};
use quote::{ToTokens, quote, quote_spanned};
use syn::{GenericArgument, PathArguments, Type};

use crate::editor;
use crate::path::Casty;
use crate::recover::is_word;

/// The containers of the standard library, and how many of their arguments are contents.
const CONTAINERS: &[(&str, usize)] = &[
    ("BTreeMap", 2),
    ("BTreeSet", 1),
    ("HashMap", 2),
    ("HashSet", 1),
    ("Option", 1),
    ("Result", 2),
    ("Vec", 1),
    ("VecDeque", 1),
];

/// Returns whether the type consists of primitive types only, which have the same name everywhere.
pub(crate) fn is_primitive(ty: &TokenStream) -> bool {
    const NAMES: &[&str] = &[
        "bool", "char", "f32", "f64", "i128", "i16", "i32", "i64", "i8", "isize", "u128", "u16", "u32", "u64", "u8",
        "usize",
    ];
    ty.clone().into_iter().all(|token| match token {
        TokenTree::Ident(ident) => NAMES.contains(&&*ident.to_string()),
        TokenTree::Group(group) => is_primitive(&group.stream()),
        TokenTree::Punct(punct) => punct.as_char() == ',',
        TokenTree::Literal(_) => false,
    })
}

/// Returns whether the type is one primitive type, or `()`. serde supports those, but no long tuples.
fn needs_no_check(ty: &TokenStream) -> bool {
    let is_simple = |token| !matches!(token, TokenTree::Group(group) if !group.stream().is_empty());
    is_primitive(ty) && ty.clone().into_iter().all(is_simple)
}

/// Returns the types inside of tuples and containers: `u64` and `Loan` for `Vec<(u64, Loan)>`. Any other type is its own content.
pub(crate) fn contents(ty: &Type) -> Vec<&Type> {
    match children(ty) {
        Some(children) => children.into_iter().flat_map(contents).collect(),
        None => vec![ty],
    }
}

fn children(ty: &Type) -> Option<Vec<&Type>> {
    match ty {
        Type::Array(array) => Some(vec![&array.elem]),
        Type::Group(inner) => children(&inner.elem),
        Type::Paren(inner) => children(&inner.elem),
        Type::Tuple(tuple) => Some(tuple.elems.iter().collect()),
        Type::Path(path) => {
            let last = path.path.segments.last()?;
            let PathArguments::AngleBracketed(arguments) = &last.arguments else { return None };
            let (_, count) = CONTAINERS.iter().find(|(name, _)| last.ident == name)?;
            let types =
                arguments.args.iter().filter_map(|it| if let GenericArgument::Type(ty) = it { Some(ty) } else { None });
            Some(types.take(*count).collect())
        }
        _ => None,
    }
}

/// Returns the statement that calls one of casty's checks without an argument.
pub(crate) fn check(function: &str, ty: &impl ToTokens) -> TokenStream {
    let casty = Casty;
    let function = Ident::new(function, Span::call_site());
    quote!(#casty::#function::<#ty>();)
}

/// Returns the statements that check a field of a message or of a state.
pub(crate) fn check_field(ty: &TokenStream) -> TokenStream {
    let has_map = ty.clone().into_iter().any(|token| is_word(&token, "Map"));
    if has_map { check("check_field_with_map", ty) } else { check_contents("check_field", ty) }
}

/// Returns the statements that check an argument of a `#[message]` method.
pub(crate) fn check_argument(ty: &TokenStream) -> TokenStream {
    let has_map = ty.clone().into_iter().any(|token| is_word(&token, "Map"));
    if has_map { check_field(ty) } else { check_contents("check_value", ty) }
}

/// Returns a spelling of the return type of a flow that also checks it.
pub(crate) fn checked_outcome(ty: &TokenStream) -> TokenStream {
    let casty = Casty;
    let checks = check_contents("check_outcome", ty);
    if checks.is_empty() { ty.clone() } else { quote!(<[(); { #checks 0 }] as #casty::Passed<#ty>>::Type) }
}

/// Returns the statements that check the reply of a handler.
pub(crate) fn check_reply(reply: &TokenStream, is_result: bool) -> TokenStream {
    if needs_no_check(reply) {
        return TokenStream::new();
    }
    let parsed = syn::parse2::<Type>(reply.clone()).ok();
    // A type of the user may implement `WireReply` without serde.
    let Some(children) = parsed.as_ref().and_then(children) else { return check("check_reply", reply) };
    let mut parts = Vec::new();
    for (at, child) in children.iter().enumerate() {
        let function = if is_result && at == 1 { "check_error" } else { "check_value" };
        parts.extend(contents(child).into_iter().map(|part| (function, part.to_token_stream())));
    }
    if is_result && children.len() == 1 {
        // An alias such as `anyhow::Result<T>` does not show its error.
        let casty = Casty;
        let spans: Vec<_> = reply.clone().into_iter().map(|token| token.span()).collect();
        let start = quote_spanned!(spans[0]=> <);
        let end = quote_spanned!(spans[spans.len() - 1]=> >::Error);
        parts.push(("check_error", quote!(#start #reply as #casty::IntoOutcome #end)));
    }
    check_parts("check_value", reply, parts)
}

fn check_contents(function: &'static str, ty: &TokenStream) -> TokenStream {
    let parsed = syn::parse2::<Type>(ty.clone()).ok();
    let children = parsed.as_ref().and_then(children).unwrap_or_default();
    let parts = children.into_iter().flat_map(contents).map(|part| (function, part.to_token_stream()));
    check_parts(function, ty, parts.collect())
}

/// Checks the parts if the whole type lacks serde support, and the whole type if all parts have it. So the spelling of a type decides
/// only where the error is, and never whether there is one.
fn check_parts(function: &str, whole: &TokenStream, mut parts: Vec<(&str, TokenStream)>) -> TokenStream {
    if needs_no_check(whole) || editor::is_asking() {
        return TokenStream::new();
    }
    let casty = Casty;
    let function = Ident::new(function, Span::call_site());
    parts.retain(|(_, part)| !needs_no_check(part) && !part.clone().into_iter().all(|token| is_word(&token, "String")));
    if parts.is_empty() {
        return quote!(#casty::Yes.#function::<#whole>(););
    }
    let functions = parts.iter().map(|(function, _)| Ident::new(function, Span::call_site()));
    let parts: Vec<_> = parts.iter().map(|(_, part)| part).collect();
    let all = list(&parts);
    quote! {{
        #[allow(unused_imports)]
        use #casty::LacksSerde as _;
        #(#casty::SerdeProbe::<#whole>::LACKS_SERDE.#functions::<#parts>();)*
        #casty::SerdeProbe::<#all>::HAS_SERDE.#function::<#whole>();
    }}
}

/// Returns nested pairs: `(a, (b, ()))`.
pub(crate) fn list(elements: &[impl ToTokens]) -> TokenStream {
    elements.iter().rfold(quote!(()), |rest, first| quote!((#first, #rest)))
}

/// Returns a type as a person writes it.
pub(crate) fn text(ty: &TokenStream) -> String {
    let spaces = [(" <", "<"), ("< ", "<"), (" >", ">"), (" ,", ","), (" ::", "::"), (":: ", "::"), ("& ", "&")];
    spaces.iter().fold(ty.to_string().replace('\n', " "), |text, (wide, narrow)| text.replace(wide, narrow))
}
