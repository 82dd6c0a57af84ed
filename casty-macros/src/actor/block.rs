//! Splits the `impl` block of an actor into its items, so that a syntax error concerns only one of them.
//!
//! The bodies of methods stay tokens. They may be unfinished, and parsing them would cost time in each build.

use proc_macro2::{Delimiter, Group, TokenStream, TokenTree};
use quote::{ToTokens, quote};
use syn::parse::{Parse, ParseStream, Parser};
use syn::{Attribute, FnArg, ImplItem, ImplItemFn, Item, ItemImpl, Meta, Path, Stmt, Token};

use crate::recover::{self, is_group, is_punct, is_word};
use crate::{attr, conditional};

/// The attributes that make a method a handler.
pub(super) const MARKERS: &[&str] = &["message", "handler", "flow"];

/// An `impl` block.
pub(super) struct Block {
    /// The block with the items that parse.
    pub(super) parsed: ItemImpl,
    /// The other items.
    pub(super) broken: Vec<TokenStream>,
}

impl Block {
    /// Parses a block. `krate` is the argument `crate = path` of the macro.
    pub(super) fn parse(item: TokenStream, krate: Option<&Path>) -> syn::Result<Self> {
        let refused = |error: syn::Error| {
            let message = format!("put `#[actor]` on the `impl` block with the actor's handlers: {error}");
            syn::Error::new(error.span(), message)
        };
        let (header, body) = take_body(item.into_iter().collect());
        let mut block = Self { parsed: syn::parse2(header).map_err(refused)?, broken: Vec::new() };
        (|input: ParseStream<'_>| block.items(input)).parse2(body)?;
        for item in &mut block.parsed.items {
            if let ImplItem::Fn(method) = item {
                for attr in &mut method.attrs {
                    shorten(&mut attr.meta, krate);
                }
            }
        }
        Ok(block)
    }

    fn items(&mut self, input: ParseStream<'_>) -> syn::Result<()> {
        self.parsed.attrs.extend(input.call(Attribute::parse_inner)?);
        while !input.is_empty() {
            let method = recover::attempt(input, |input| method(next_item(input)?)).map(ImplItem::Fn);
            // syn accepts a method without a body, as tokens. Another macro may complete it, unless it is a handler.
            let other = |input: ParseStream<'_>| match input.parse()? {
                ImplItem::Verbatim(item)
                    if salvage(&item).is_some_and(|it| attr::find(&it.attrs, MARKERS).is_some()) =>
                {
                    Err(input.error("unfinished"))
                }
                item => Ok(item),
            };
            match method.or_else(|| recover::attempt(input, other)) {
                Some(item) => self.parsed.items.push(item),
                None => self.broken.push(next_item(input)?.into_iter().collect()),
            }
        }
        Ok(())
    }

    /// Returns the block for each value of a `cfg_attr` that makes a method a handler, if there is one.
    pub(super) fn split(&self, args: &TokenStream, krate: Option<&Path>) -> Option<TokenStream> {
        for (item, method) in self.parsed.items.iter().enumerate() {
            let ImplItem::Fn(method) = method else { continue };
            for (at, attr) in method.attrs.iter().enumerate() {
                let Some((condition, attrs)) = conditional_markers(attr, krate) else { continue };
                let with = |attrs: Vec<Attribute>| {
                    let mut method = method.clone();
                    method.attrs.splice(at..=at, attrs);
                    let mut block = self.parsed.clone();
                    block.items[item] = ImplItem::Fn(method);
                    block.items.extend(self.broken.iter().cloned().map(ImplItem::Verbatim));
                    seal(&mut block);
                    block
                };
                return Some(conditional::either(&condition, "actor", args, with(attrs), with(Vec::new())));
            }
        }
        None
    }
}

/// Returns the condition and the attributes of a `cfg_attr` that has one of the [`MARKERS`].
fn conditional_markers(attr: &Attribute, krate: Option<&Path>) -> Option<(TokenStream, Vec<Attribute>)> {
    if !attr.path().is_ident("cfg_attr") {
        return None;
    }
    let tokens: Vec<_> = attr.meta.require_list().ok()?.tokens.clone().into_iter().collect();
    let mut parts = tokens.split(attr::is_comma).filter(|part| !part.is_empty()).map(|part| quote!(#(#part)*));
    let condition = parts.next()?;
    let mut attrs = Vec::new();
    for part in parts {
        let mut meta = syn::parse2(part).ok()?;
        shorten(&mut meta, krate);
        attrs.push(Attribute { meta, ..attr.clone() });
    }
    attr::find(&attrs, MARKERS).is_some().then_some((condition, attrs))
}

/// Turns `casty::message` into `message`.
fn shorten(meta: &mut Meta, krate: Option<&Path>) {
    let path = match meta {
        Meta::Path(path) => path,
        Meta::List(list) => &mut list.path,
        Meta::NameValue(pair) => &mut pair.path,
    };
    let own_name = krate.and_then(|path| path.segments.last()).map(|last| &last.ident);
    let is_castys = path.segments.iter().any(|it| it.ident == "casty" || Some(&it.ident) == own_name);
    if is_castys
        && let Some(last) = path.segments.last()
        && MARKERS.iter().any(|marker| last.ident == marker)
    {
        *path = last.ident.clone().into();
    }
}

/// Returns the item with empty braces at its end, and the tokens that were between them.
fn take_body(mut item: Vec<TokenTree>) -> (TokenStream, TokenStream) {
    let mut body = TokenStream::new();
    if let Some(TokenTree::Group(group)) = item.last_mut()
        && group.delimiter() == Delimiter::Brace
    {
        body = group.stream();
        let span = group.span();
        *group = Group::new(Delimiter::Brace, TokenStream::new());
        group.set_span(span);
    }
    (item.into_iter().collect(), body)
}

/// Parses a signature. The only statement of the result is the body with its braces, which [`body`] returns.
fn method(tokens: Vec<TokenTree>) -> syn::Result<ImplItemFn> {
    let body = tokens.last().filter(|last| is_group(last, Delimiter::Brace)).map(ToTokens::to_token_stream);
    let mut method: ImplItemFn = syn::parse2(take_body(tokens).0)?;
    if let Some(body) = body {
        method.block.stmts = vec![Stmt::Item(Item::Verbatim(body))];
    }
    Ok(method)
}

/// Returns the body of a method with its braces. New braces would have other spans, and the compiler would repeat an error at one.
pub(super) fn body(method: &ImplItemFn) -> TokenStream {
    match &method.block.stmts[..] {
        [Stmt::Item(Item::Verbatim(body))] => body.clone(),
        _ => method.block.to_token_stream(),
    }
}

fn tokens(method: &ImplItemFn) -> TokenStream {
    let ImplItemFn { attrs, vis, sig, block, .. } = method;
    match &block.stmts[..] {
        [Stmt::Item(Item::Verbatim(body))] => quote!(#(#attrs)* #vis #sig #body),
        _ => method.to_token_stream(),
    }
}

/// Turns the methods into tokens again, so that the block can be printed.
pub(super) fn seal(block: &mut ItemImpl) {
    for item in &mut block.items {
        if let ImplItem::Fn(method) = item {
            *item = ImplItem::Verbatim(tokens(method));
        }
    }
}

/// Takes the tokens up to the end of an item, or up to the start of the next one.
fn next_item(input: ParseStream<'_>) -> syn::Result<Vec<TokenTree>> {
    let mut tokens = Vec::new();
    let mut has_name = false;
    while !input.is_empty() {
        let is_function = input.peek(Token![fn]) && input.peek2(syn::Ident);
        let begins_item = is_function || input.peek(Token![pub]) || input.peek(Token![async]);
        let has_word = tokens.iter().any(|token| matches!(token, TokenTree::Ident(_)));
        if has_name && begins_item || has_word && input.peek(Token![#]) {
            break;
        }
        has_name |= input.peek(syn::Ident) || input.peek(Token![fn]);
        let token: TokenTree = input.parse()?;
        let is_end = is_group(&token, Delimiter::Brace) || is_punct(&token, ';');
        tokens.push(token);
        if is_end {
            break;
        }
    }
    Ok(tokens)
}

/// Returns a method with as much of a broken signature as parses.
pub(super) fn salvage(broken: &TokenStream) -> Option<ImplItemFn> {
    let tokens: Vec<_> = broken.clone().into_iter().collect();
    let name = tokens.iter().position(|token| is_word(token, "fn"))? + 1;
    let (start, rest) = tokens.split_at_checked(name + 1)?;
    let [TokenTree::Group(inputs), rest @ ..] = rest else { return None };
    let inputs = recover::elements(inputs, FnArg::parse);
    let is_arrow = |token: &&TokenTree| "-=>:".chars().any(|char| is_punct(token, char));
    let output = rest.iter().skip_while(is_arrow).take_while(|token| !is_group(token, Delimiter::Brace));
    let with_output = syn::parse2(quote!(#(#start)* #inputs -> #(#output)* {}));
    with_output.or_else(|_| syn::parse2(quote!(#(#start)* #inputs {}))).ok()
}

/// Returns the method with its body parsed.
pub(super) fn with_body(method: &ImplItemFn) -> Option<ImplItemFn> {
    syn::parse2(tokens(method)).ok()
}
