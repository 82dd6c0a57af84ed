//! The arguments `maps(…)` and `index(…)`: their syntax, their mistakes and their code.

use std::collections::HashSet;

use proc_macro2::{Span, TokenStream};
use quote::{format_ident, quote, quote_spanned};
use syn::parse::{Parse, ParseStream};
use syn::spanned::Spanned;
use syn::{Ident, Member, Path, Token, Type, parenthesized};

use super::check::{Field, unraw};
use super::model::{Migration, Model};
use crate::errors::Errors;
use crate::path::Casty;

/// The most maps of a type.
const MAPS_MAX: usize = 16;

/// The most indexes of a type.
const INDEXES_MAX: usize = 8;

/// `lines`, or `lines(1 = path)`.
pub(crate) struct MapArg {
    pub(crate) field: Ident,
    /// The functions that convert the values of older versions.
    pub(crate) conversions: Vec<Migration>,
}

/// `status`, or `name: Type = path`.
pub(crate) struct IndexArg {
    pub(super) name: Ident,
    pub(super) function: Option<(Type, Path)>,
}

impl Parse for MapArg {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        let field = input.parse()?;
        if !input.peek(syn::token::Paren) {
            return Ok(Self { field, conversions: Vec::new() });
        }
        let list;
        parenthesized!(list in input);
        let conversions = list.parse_terminated(Migration::parse, Token![,]).map_err(|error| {
            syn::Error::new(error.span(), "give a function for each old version: `maps(lines(1 = from_1))`")
        })?;
        Ok(Self { field, conversions: conversions.into_iter().collect() })
    }
}

impl Parse for IndexArg {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        let wrong = |span: Span| {
            syn::Error::new(span, "write an index as the name of a field, or as `name: Type = Self::function`")
        };
        let name: Ident = input.parse().map_err(|error| wrong(error.span()))?;
        if input.is_empty() || input.peek(Token![,]) {
            return Ok(Self { name, function: None });
        }
        let function = || {
            input.parse::<Token![:]>()?;
            let ty = input.parse()?;
            input.parse::<Token![=]>()?;
            Ok::<_, syn::Error>((ty, input.parse()?))
        };
        Ok(Self { function: Some(function().map_err(|_| wrong(name.span()))?), name })
    }
}

impl IndexArg {
    /// Returns the name of its constant.
    fn constant(&self) -> Ident {
        format_ident!("BY_{}", unraw(&self.name).to_uppercase(), span = self.name.span())
    }

    fn field<'f, 'a>(&self, fields: &'f [Field<'a>]) -> Option<&'f Field<'a>> {
        fields.iter().find(|field| field.name() == unraw(&self.name))
    }

    /// Returns the name of the field that the user has probably meant, if the index names none.
    fn meant(&self, fields: &[Field<'_>]) -> Option<Ident> {
        if self.function.is_some() || self.field(fields).is_some() {
            return None;
        }
        let written = unraw(&self.name);
        fields.iter().find_map(|field| match &field.member {
            Member::Named(name) if field.map.is_none() && is_typo(&written, &field.name()) => Some(name.clone()),
            _ => None,
        })
    }

    /// Returns the type of its values, unless it names a field that does not exist.
    pub(super) fn ty<'a>(&'a self, fields: &[Field<'a>]) -> Option<&'a Type> {
        self.function.as_ref().map(|(ty, _)| ty).or_else(|| self.field(fields).map(|field| field.ty))
    }
}

/// Returns whether two names differ in one letter, or in two neighbours that may be swapped.
fn is_typo(written: &str, name: &str) -> bool {
    let start = written.bytes().zip(name.bytes()).take_while(|(one, other)| one == other).count();
    let written = &written.as_bytes()[start..];
    let name = &name.as_bytes()[start..];
    let end = written.iter().rev().zip(name.iter().rev()).take_while(|(one, other)| one == other).count();
    match (&written[..written.len() - end], &name[..name.len() - end]) {
        ([first, second], other) => other == [*second, *first],
        (written, name) => written.len() <= 1 && name.len() <= 1,
    }
}

/// Reports mistakes, and marks the fields that are maps.
pub(super) fn check<'a>(model: &'a Model, fields: &mut [Field<'a>], errors: &mut Errors) {
    let args = &model.args;
    for map in &args.maps {
        let name = &map.field;
        match fields.iter_mut().find(|field| field.name() == unraw(name)) {
            None => errors.add(name, format!("`{}` has no persistent field `{name}`", model.item.ident)),
            Some(field) if field.map.is_some() => errors.add(name, format!("the map `{name}` is named twice")),
            Some(field) => field.map = Some(map),
        }
        if model.self_describing.contains(&Member::Named(name.clone())) {
            errors.add(name, "`#[self_describing]` does not work on a map: let its values be `SelfDescribing<…>`");
        }
    }
    if let (Some(map), Some(_)) = (args.maps.first(), &args.events) {
        errors.add(&map.field, "a state with events cannot have maps: keep the history in a map instead of events");
    }
    if let Some(map) = args.maps.get(MAPS_MAX) {
        errors.add(
            &map.field,
            format!("a type can have at most {MAPS_MAX} maps: let several share one, with a tuple as the key"),
        );
    }
    if let Some(index) = args.indexes.get(INDEXES_MAX) {
        errors.add(&index.name, format!("a type can have at most {INDEXES_MAX} indexes"));
    }
    let mut seen = HashSet::new();
    for index in &args.indexes {
        let name = &index.name;
        if !seen.insert(index.constant()) {
            errors.add(name, format!("the index `{name}` is named twice"));
        } else if let Some(meant) = index.meant(fields) {
            errors.add(name, format!("`{}` has no persistent field `{name}`: write `{meant}`", model.item.ident));
        } else if index.function.is_none() && index.field(fields).is_none_or(|field| field.map.is_some()) {
            let remedy = format!("index a function instead: `{name}: Type = Self::function`");
            errors.add(name, format!("`{name}` is no persistent field with a single value; {remedy}"));
        }
    }
}

/// The additional code for a state with maps or indexes.
#[derive(Default)]
pub(super) struct Code {
    /// Items of `Persistent`.
    pub(super) items: TokenStream,
    /// The `impl` with the constants of the indexes.
    pub(super) constants: TokenStream,
}

pub(super) fn code(model: &Model, fields: &[Field<'_>]) -> Code {
    let casty = Casty;
    let args = &model.args;
    if args.maps.is_empty() && args.indexes.is_empty() {
        return Code::default();
    }
    let maps: Vec<_> = fields.iter().filter_map(|field| Some((field, field.map?))).collect();
    let declared = maps.iter().map(|(field, map)| {
        let name = field.name();
        let ty = field.ty;
        let converted = map.conversions.iter().map(|conversion| &conversion.from);
        quote!(#casty::MapOf { name: #name, key: <#ty as #casty::MapField>::KEY, converted: &[#(#converted),*] })
    });
    let members = maps.iter().map(|(field, _)| &field.member);
    let indexes = args.indexes.iter().filter_map(|index| Some(index_of(index, index.ty(fields)?)));
    let values = args.indexes.iter().map(|index| match &index.function {
        Some((ty, path)) => {
            // Errors point at the path. The names keep their own span, because a macro of the user may have supplied it.
            let [values, this] = [quote!(values), quote!(self)];
            quote_spanned!(path.span()=> #values.all::<#ty>(#path(#this));)
        }
        None => {
            let name = &index.name;
            quote!(values.field(&self.#name);)
        }
    });
    Code {
        items: quote! {
            const __DECLARED: &'static #casty::Declared = &#casty::Declared {
                maps: &[#(#declared),*],
                indexes: &[#(#indexes),*],
            };

            #[allow(unused_variables)]
            fn __maps(&mut self, visit: &mut dyn ::core::ops::FnMut(&mut #casty::RawMap)) {
                #(visit(#casty::MapField::raw_mut(&mut self.#members));)*
            }

            #[allow(unused_variables)]
            fn __index(&self, values: &mut #casty::IndexValues) {
                #(#values)*
            }
        },
        constants: constants(model, fields, |at| quote!(<Self as #casty::Persistent>::__DECLARED.indexes[#at])),
    }
}

fn index_of(index: &IndexArg, ty: &Type) -> TokenStream {
    let casty = Casty;
    let name = unraw(&index.name);
    quote!(#casty::IndexOf { name: #name, describe: <#ty as #casty::SortKey>::__describe })
}

/// Returns the constants of the indexes. An item with mistakes has them too, so that their uses are no further errors.
pub(super) fn constants(model: &Model, fields: &[Field<'_>], index_at: impl Fn(usize) -> TokenStream) -> TokenStream {
    let casty = Casty;
    let item = &model.item;
    if model.args.indexes.is_empty() {
        return TokenStream::new();
    }
    let mut seen = HashSet::new();
    let constants = model.args.indexes.iter().enumerate().filter_map(|(at, index)| {
        let corrected = index.meant(fields).map(|name| IndexArg { name, function: None });
        let index = corrected.as_ref().unwrap_or(index);
        let vis = &item.vis;
        let constant = index.constant();
        if !seen.insert(constant.clone()) {
            return None;
        }
        let ty = index.ty(fields)?;
        let doc = format!("The index `{}`.", unraw(&index.name));
        let index = index_at(at);
        Some(quote! {
            #[doc = #doc]
            #vis const #constant: #casty::Index<Self, #ty> = #casty::Index::__new(#index);
        })
    });
    let ident = &item.ident;
    let (impl_generics, ty_generics, where_clause) = item.generics.split_for_impl();
    let predicates = where_clause.iter().flat_map(|clause| &clause.predicates);
    quote! {
        #[allow(dead_code, private_interfaces)]
        impl #impl_generics #ident #ty_generics where #(#predicates,)* for<'a> Self: #casty::Persistent {
            #(#constants)*
        }
    }
}

/// Returns each version that a map converts, and its function. The function has the same explicit type wherever it is used, so the compiler
/// reports a wrong signature once.
pub(super) fn conversions(field: &Field<'_>, map: &MapArg) -> impl Iterator<Item = (TokenStream, TokenStream)> {
    let casty = Casty;
    let ty = field.ty;
    map.conversions.iter().map(move |Migration { from, path }| {
        (quote!(#from), quote!({ let convert: fn(_) -> <#ty as #casty::MapField>::Value = #path; convert }))
    })
}

/// Returns the statement of `load` that takes a map out of the state. `default` is the function for a state without the map.
pub(super) fn load(field: &Field<'_>, map: &MapArg, value: &Ident, default: Option<TokenStream>) -> TokenStream {
    let casty = Casty;
    let name = field.stored_name();
    let ty = field.ty;
    let default = default.unwrap_or_else(|| quote!(::core::default::Default::default));
    let conversions =
        conversions(field, map).map(|(from, convert)| quote!(#from => #casty::convert_entry(bytes, #convert),));
    quote! {
        let default: fn() -> #ty = #default;
        #[allow(clippy::match_single_binding)]
        let #value = <#ty as #casty::MapField>::take(state, #name, |version, bytes| match version {
            #(#conversions)*
            _ => ::core::option::Option::None,
        })?.unwrap_or_else(default);
    }
}
