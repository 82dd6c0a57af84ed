//! Parses the arguments of `#[persistent]` and the struct.

use proc_macro2::{Span, TokenStream};
use syn::parse::{Parse, ParseStream, Parser};
use syn::{Data, DeriveInput, Ident, LitInt, Member, Path, Token, Type, parenthesized, punctuated::Punctuated};

use super::data::{IndexArg, MapArg};
use crate::attr;
use crate::errors::Errors;

/// A type with persistent fields.
pub(crate) struct Model {
    /// The struct, as written.
    pub(crate) item: DeriveInput,
    /// The arguments of the attribute.
    pub(crate) args: Args,
    /// The fields with `#[self_describing]`. The item no longer has these attributes.
    pub(crate) self_describing: Vec<Member>,
    /// The fields with `#[added]`, which is a mistake here.
    pub(crate) added: Vec<Member>,
}

/// The arguments of `#[persistent]`.
#[derive(Default)]
pub(crate) struct Args {
    /// The fields that the user named as persistent.
    pub(crate) named: Vec<Ident>,
    /// The fields that are not persistent: `except(a, b)`.
    pub(crate) except: Vec<Ident>,
    /// The version of the layout: `version = 2`.
    pub(crate) version: Option<LitInt>,
    /// The oldest version whose programs may run this state: `back_to = 1`.
    pub(crate) back_to: Option<LitInt>,
    /// The fields that an earlier version may lack: `default(a, b = path)`.
    pub(crate) defaults: Vec<OrDefault>,
    /// The fields that had another name: `renamed(new = old)`.
    pub(crate) renamed: Vec<Renamed>,
    /// The fields that no longer exist: `removed(a)`.
    pub(crate) removed: Vec<Ident>,
    /// The functions that convert older versions: `migrate(1 = path)`.
    pub(crate) migrations: Vec<Migration>,
    /// The function that runs after the fields were restored: `after_restore = path`.
    pub(crate) after_restore: Option<Path>,
    /// The events that change the state: `events = Type`.
    pub(crate) events: Option<Type>,
    /// The number of events that a snapshot replaces: `snapshot_every = 1000`.
    pub(crate) snapshot_every: Option<LitInt>,
    /// The functions that convert events of older versions: `upcast(1 = path)`.
    pub(crate) upcasts: Vec<Migration>,
    /// The fields that are maps: `maps(a, b(1 = path))`.
    pub(crate) maps: Vec<MapArg>,
    /// The indexes: `index(a, name: Type = path)`.
    pub(crate) indexes: Vec<IndexArg>,
    /// Where generated code finds casty: `crate = path`.
    pub(crate) krate: Option<Path>,
}

/// `a` or `a = path`.
pub(crate) struct OrDefault {
    pub(crate) field: Ident,
    pub(crate) path: Option<Path>,
}

/// `new = old`.
pub(crate) struct Renamed {
    pub(crate) new: Ident,
    pub(crate) old: Ident,
}

/// `1 = path`: the function that converts version 1.
pub(crate) struct Migration {
    pub(crate) from: LitInt,
    pub(crate) path: Path,
}

/// The default number of events that a snapshot replaces.
const SNAPSHOT_EVERY: u32 = 1000;

impl Model {
    #[cfg(test)]
    pub(crate) fn parse(args: TokenStream, item: TokenStream) -> syn::Result<Self> {
        let mut errors = Errors::default();
        let model = Self::new(Args::recover(args, &mut errors), syn::parse2(item)?);
        errors.into_error().map_or(Ok(model), Err)
    }

    /// Removes the attributes that the macro reads from the struct.
    pub(crate) fn new(args: Args, mut item: DeriveInput) -> Self {
        let mut self_describing = Vec::new();
        let mut added = Vec::new();
        // The attribute then belongs to the other macro.
        let is_message = attr::find(&item.attrs, &["message"]).is_some();
        if let Data::Struct(data) = &mut item.data {
            for (member, field) in data.fields.clone().members().zip(&mut data.fields) {
                if !is_message && attr::take(&mut field.attrs, attr::ADDED).is_some() {
                    added.push(member.clone());
                }
                self_describing.extend(attr::take(&mut field.attrs, attr::SELF_DESCRIBING).map(|_| member));
            }
        }
        Self { item, args, self_describing, added }
    }
}

impl Args {
    /// Parses the arguments, and skips each one that has a mistake.
    pub(crate) fn recover(tokens: TokenStream, errors: &mut Errors) -> Self {
        let mut args = Self::default();
        let mut first = None;
        let all = |input: ParseStream<'_>| {
            while !input.is_empty() {
                let mut parsed = args.argument(input);
                if parsed.is_ok() && !input.is_empty() {
                    parsed = input.parse::<Token![,]>().map(drop);
                }
                if let Err(error) = parsed {
                    first.get_or_insert(error);
                    while !input.is_empty() && !attr::is_comma(&input.parse()?) {}
                }
            }
            Ok(())
        };
        let rest = all.parse2(tokens);
        errors.take(first.map_or(rest, Err));
        args
    }

    fn argument(&mut self, input: ParseStream<'_>) -> syn::Result<()> {
        if input.peek(Token![crate]) {
            input.parse::<Token![crate]>()?;
            input.parse::<Token![=]>()?;
            self.krate = Some(input.parse()?);
            return Ok(());
        }
        if !input.peek(Ident) {
            return Err(input.error("`#[persistent(…)]` takes the names of fields: `#[persistent(a, b)]`"));
        }
        let name: Ident = input.parse()?;
        if input.peek(Token![=]) {
            input.parse::<Token![=]>()?;
            return self.setting(&name, input);
        }
        if !input.peek(syn::token::Paren) {
            self.named.push(name);
            return Ok(());
        }
        let list;
        parenthesized!(list in input);
        match name.to_string().as_str() {
            "except" => self.except.extend(names(&list)?),
            "removed" => self.removed.extend(names(&list)?),
            "default" => self.defaults.extend(list.parse_terminated(OrDefault::parse, Token![,])?),
            "renamed" => self.renamed.extend(list.parse_terminated(Renamed::parse, Token![,])?),
            "migrate" => self.migrations.extend(list.parse_terminated(Migration::parse, Token![,])?),
            "upcast" => self.upcasts.extend(list.parse_terminated(Migration::parse, Token![,])?),
            "maps" => self.maps.extend(list.parse_terminated(MapArg::parse, Token![,])?),
            "index" => self.indexes.extend(list.parse_terminated(IndexArg::parse, Token![,])?),
            _ => return Err(unknown(&name)),
        }
        Ok(())
    }

    fn setting(&mut self, name: &Ident, input: ParseStream<'_>) -> syn::Result<()> {
        match name.to_string().as_str() {
            "version" => once(&mut self.version, name, attr::version(input.parse()?)?),
            "back_to" => once(&mut self.back_to, name, attr::version(input.parse()?)?),
            "after_restore" => once(&mut self.after_restore, name, input.parse()?),
            "events" => once(&mut self.events, name, input.parse()?),
            "snapshot_every" => once(&mut self.snapshot_every, name, input.parse()?),
            _ => Err(unknown(name)),
        }
    }

    /// Returns the version of the layout.
    pub(crate) fn version(&self) -> syn::Result<u32> {
        self.version.as_ref().map_or(Ok(1), LitInt::base10_parse)
    }

    /// Returns the number of events that a snapshot replaces.
    pub(crate) fn snapshot_every(&self) -> syn::Result<u32> {
        self.snapshot_every.as_ref().map_or(Ok(SNAPSHOT_EVERY), LitInt::base10_parse)
    }
}

fn names(list: ParseStream<'_>) -> syn::Result<Punctuated<Ident, Token![,]>> {
    list.parse_terminated(Ident::parse, Token![,])
}

fn once<T>(place: &mut Option<T>, name: &Ident, value: T) -> syn::Result<()> {
    match place.replace(value) {
        Some(_) => Err(syn::Error::new(name.span(), format!("`{name}` is given twice"))),
        None => Ok(()),
    }
}

fn unknown(name: &Ident) -> syn::Error {
    let message = format!(
        "unknown argument `{name}`: `except(…)`, `version = …`, `back_to = …`, `default(…)`, `renamed(…)`, `removed(…)`, \
         `migrate(…)`, `after_restore = …`, `events = …`, `snapshot_every = …`, `upcast(…)`, `maps(…)`, `index(…)` and \
         names of fields are allowed"
    );
    syn::Error::new(name.span(), message)
}

impl Parse for OrDefault {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        let field = input.parse()?;
        let assigned = input.parse::<Option<Token![=]>>()?.is_some();
        Ok(Self { field, path: assigned.then(|| input.parse()).transpose()? })
    }
}

impl Parse for Renamed {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        let wrong =
            |span: Span| syn::Error::new(span, "write a renamed field as `new = old`: `renamed(limit = maximum)`");
        let new: Ident = input.parse().map_err(|error| wrong(error.span()))?;
        let old = input.parse::<Token![=]>().and_then(|_| input.parse());
        Ok(Self { old: old.map_err(|_| wrong(new.span()))?, new })
    }
}

impl Parse for Migration {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        let wrong = |span: Span| {
            syn::Error::new(span, "give a function for each old version: `migrate(1 = from_1)`, `upcast(1 = from_1)`")
        };
        let from: LitInt = input.parse().map_err(|error| wrong(error.span()))?;
        let path = input.parse::<Token![=]>().and_then(|_| input.parse());
        Ok(Self { path: path.map_err(|_| wrong(from.span()))?, from })
    }
}
