//! Finds the parts that parse in code with a syntax error.

use proc_macro2::{Delimiter, Group, TokenStream, TokenTree};
use quote::{ToTokens, quote};
use syn::parse::discouraged::Speculative;
use syn::parse::{Parse, ParseStream, Parser};
use syn::{DeriveInput, Field, Variant};

/// Parses a value, or else leaves the input as it is.
pub(crate) fn attempt<T>(input: ParseStream<'_>, parse: impl FnOnce(ParseStream<'_>) -> syn::Result<T>) -> Option<T> {
    let fork = input.fork();
    let parsed = parse(&fork).ok()?;
    input.advance_to(&fork);
    Some(parsed)
}

/// Returns the group with only those of its elements that parse, with commas between them.
pub(crate) fn elements<T: ToTokens>(group: &Group, parse: fn(ParseStream<'_>) -> syn::Result<T>) -> TokenTree {
    let all = |input: ParseStream<'_>| {
        let mut found = Vec::new();
        while !input.is_empty() {
            match attempt(input, parse) {
                Some(element) => found.push(element),
                None => drop(input.parse::<TokenTree>()?),
            }
        }
        Ok(found)
    };
    let found = all.parse2(group.stream()).unwrap_or_default();
    Group::new(group.delimiter(), quote!(#(#found),*)).into()
}

/// Returns a struct or an enum with only those of its fields or variants that parse.
pub(crate) fn item(tokens: &TokenStream) -> Option<DeriveInput> {
    let mut tokens: Vec<_> = tokens.clone().into_iter().collect();
    let is_enum = tokens.iter().any(|token| is_word(token, "enum"));
    let body = tokens.iter_mut().rfind(|token| matches!(token, TokenTree::Group(_)))?;
    let TokenTree::Group(group) = &*body else { return None };
    *body = match group.delimiter() {
        Delimiter::Brace if is_enum => elements(group, Variant::parse),
        Delimiter::Brace => elements(group, Field::parse_named),
        _ => elements(group, Field::parse_unnamed),
    };
    syn::parse2(tokens.into_iter().collect()).ok()
}

/// Removes the attributes with these names, at any depth. Only a macro knows them, so the compiler would report each.
pub(crate) fn without_attributes(tokens: TokenStream, names: &[&str]) -> TokenStream {
    let mut kept: Vec<TokenTree> = Vec::new();
    for token in tokens {
        let TokenTree::Group(group) = &token else {
            kept.push(token);
            continue;
        };
        let last_word = group.stream().into_iter().filter(|token| matches!(token, TokenTree::Ident(_))).last();
        let is_named = last_word.is_some_and(|word| names.iter().any(|name| is_word(&word, name)));
        if is_named && kept.last().is_some_and(|last| is_punct(last, '#')) {
            kept.pop();
            continue;
        }
        let mut inner = Group::new(group.delimiter(), without_attributes(group.stream(), names));
        inner.set_span(group.span());
        // The compiler repeats its error if the spans of the delimiters differ, and only the original group has these.
        kept.push(if count(inner.stream()) == count(group.stream()) { token } else { inner.into() });
    }
    kept.into_iter().collect()
}

fn count(tokens: TokenStream) -> usize {
    tokens
        .into_iter()
        .map(|token| if let TokenTree::Group(group) = token { 1 + count(group.stream()) } else { 1 })
        .sum()
}

/// Returns whether the token is this name or keyword.
pub(crate) fn is_word(token: &TokenTree, word: &str) -> bool {
    matches!(token, TokenTree::Ident(ident) if ident == word)
}

/// Returns whether the token is this character.
pub(crate) fn is_punct(token: &TokenTree, char: char) -> bool {
    matches!(token, TokenTree::Punct(punct) if punct.as_char() == char)
}

/// Returns whether the token is a group with these delimiters.
pub(crate) fn is_group(token: &TokenTree, delimiter: Delimiter) -> bool {
    matches!(token, TokenTree::Group(group) if group.delimiter() == delimiter)
}
