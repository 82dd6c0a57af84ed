//! Reads the source file around a macro, for mistakes and conflicts that its own item does not show.

use std::path::{Path, PathBuf};

use proc_macro2::{Delimiter, Span, TokenStream, TokenTree};

use super::handler::mentions;
use crate::editor;
use crate::recover::{is_group, is_punct, is_word};

/// A source file.
pub(super) struct File {
    pub(super) path: PathBuf,
    pub(super) text: String,
}

impl File {
    /// Reads the file of a span.
    pub(super) fn of(span: Span) -> Option<Self> {
        // An editor may have another text than the disk.
        if !proc_macro::is_available() || editor::is_asking() {
            return None;
        }
        Self::read(span.unwrap().local_file()?)
    }

    /// Reads the file at a path.
    pub(super) fn read(path: PathBuf) -> Option<Self> {
        Some(Self { text: std::fs::read_to_string(&path).ok()?, path })
    }

    /// Reads the file that declares this one as a module, unless several could.
    pub(super) fn parent(&self) -> Option<Self> {
        let module = if self.path.ends_with("mod.rs") { self.path.parent()? } else { &self.path };
        let declaration = format!("mod {};", module.file_stem()?.to_str()?);
        let folder = module.parent().unwrap_or(Path::new(""));
        let paths = [folder.join("mod.rs"), folder.with_extension("rs"), folder.join("lib.rs"), folder.join("main.rs")];
        let mut parents = paths.into_iter().filter_map(Self::read).filter(|file| file.text.contains(&declaration));
        let first = parents.next();
        if parents.next().is_some() { None } else { first }
    }

    /// Returns whether the file is the root of its crate.
    pub(super) fn is_root(&self) -> bool {
        self.path.ends_with("src/lib.rs") || self.path.ends_with("src/main.rs")
    }
}

/// An item of a module or of an `impl` block. It need not parse.
pub(super) struct Item(Vec<TokenTree>);

impl Item {
    /// Returns the items of a file.
    pub(super) fn all(text: &str) -> Vec<Self> {
        Self::split(text.parse().unwrap_or_default())
    }

    fn split(tokens: TokenStream) -> Vec<Self> {
        let tokens: Vec<_> = tokens.into_iter().collect();
        let items = tokens.split_inclusive(|token| is_group(token, Delimiter::Brace) || is_punct(token, ';'));
        items.map(|item| Self(item.to_vec())).collect()
    }

    /// Returns the items between its braces.
    pub(super) fn children(&self) -> Vec<Self> {
        match self.0.last() {
            Some(TokenTree::Group(body)) => Self::split(body.stream()),
            _ => Vec::new(),
        }
    }

    /// Returns whether it ends with braces.
    pub(super) fn has_body(&self) -> bool {
        self.0.last().is_some_and(|last| is_group(last, Delimiter::Brace))
    }

    /// Returns whether it is certainly visible this many modules above its own.
    pub(super) fn is_visible(&self, above: usize) -> bool {
        let Some(at) = self.0.iter().position(|token| is_word(token, "pub")) else { return above == 0 };
        match self.0.get(at + 1) {
            Some(TokenTree::Group(scope)) => match &*scope.stream().to_string() {
                "crate" => true,
                "super" => above <= 1,
                _ => above == 0,
            },
            _ => true,
        }
    }

    /// Returns what it imports.
    pub(super) fn use_tree(&self) -> Option<syn::UseTree> {
        let tree = self.tokens_from("use").into_iter().skip(1).filter(|token| !is_punct(token, ';'));
        syn::parse2(tree.collect()).ok()
    }

    /// Returns whether the name occurs in it, at any depth.
    pub(super) fn mentions(&self, name: &str) -> bool {
        mentions(&self.0.iter().cloned().collect(), name)
    }

    /// Returns the name that follows a keyword, if the item has that keyword outside of all brackets.
    pub(super) fn name_after(&self, keyword: &str) -> Option<String> {
        self.0.windows(2).find(|pair| is_word(&pair[0], keyword)).map(|pair| pair[1].to_string())
    }

    /// Returns the type of an inherent `impl` block, without its arguments.
    pub(super) fn implemented(&self) -> Option<String> {
        let start = self.0.iter().position(|token| is_word(token, "impl"))?;
        let header = &self.0[start..self.0.len() - 1];
        let block: syn::ItemImpl = syn::parse2(quote::quote!(#(#header)* {})).ok()?;
        let syn::Type::Path(ty) = &*block.self_ty else { return None };
        let names: Vec<_> = ty.path.segments.iter().map(|segment| segment.ident.to_string()).collect();
        block.trait_.is_none().then(|| names.join("::"))
    }

    /// Returns whether it defines a type of this name.
    pub(super) fn defines(&self, name: &str) -> bool {
        ["struct", "enum", "type", "union"].iter().any(|keyword| self.name_after(keyword).as_deref() == Some(name))
    }

    /// Returns whether it calls a macro, which may define anything.
    pub(super) fn is_macro(&self) -> bool {
        self.0.windows(2).any(|pair| matches!(pair[0], TokenTree::Ident(_)) && is_punct(&pair[1], '!'))
    }

    /// Returns whether it has an attribute whose path ends with this name.
    pub(super) fn has_attribute(&self, name: &str) -> bool {
        self.attributes().any(|attr| attr.into_iter().any(|it| is_word(&it, name)))
    }

    /// Returns whether the name occurs in one of its attributes, such as a `cfg_attr`.
    pub(super) fn may_have_attribute(&self, name: &str) -> bool {
        self.attributes().any(|attr| mentions(&attr, name))
    }

    /// Returns whether each of its attributes starts with one of these names.
    pub(super) fn has_only_attributes(&self, names: &[&str]) -> bool {
        self.attributes()
            .all(|attr| attr.into_iter().next().is_some_and(|first| names.iter().any(|name| is_word(&first, name))))
    }

    fn attributes(&self) -> impl Iterator<Item = TokenStream> {
        self.0.windows(2).filter_map(|pair| match pair {
            [pound, TokenTree::Group(attr)] if is_punct(pound, '#') => Some(attr.stream()),
            _ => None,
        })
    }

    /// Returns its tokens from a keyword on.
    pub(super) fn tokens_from(&self, keyword: &str) -> TokenStream {
        self.0.iter().skip_while(|token| !is_word(token, keyword)).cloned().collect()
    }
}

/// Returns the text of the tokens from a keyword on, without spaces, which depend on where the tokens come from.
pub(super) fn text_from(tokens: TokenStream, keyword: &str) -> String {
    let tokens: TokenStream = tokens.into_iter().skip_while(|token| !is_word(token, keyword)).collect();
    tokens.to_string().split_whitespace().collect()
}
