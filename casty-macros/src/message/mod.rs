//! The macro `#[message]`.

mod added;
mod check;
mod expand;
mod format;
mod model;

use proc_macro2::TokenStream;
use quote::{ToTokens, quote};
use syn::{Attribute, DeriveInput, LitStr};

use crate::attr::{ADDED, Args, SELF_DESCRIBING};
use crate::errors::Errors;
use crate::path::{import_of_serde, with_crate};
use crate::{fallback, recover};
use model::Model;

/// Expands `#[message(args)] item`.
pub(crate) fn expand(args: TokenStream, item: TokenStream) -> TokenStream {
    let mut errors = Errors::default();
    let args = Args::recover(args, &mut errors);
    let krate = args.krate.clone();
    with_crate(krate.as_ref(), || expand_with(args, item, errors))
}

fn expand_with(args: Args, item: TokenStream, mut errors: Errors) -> TokenStream {
    if syn::parse2::<DeriveInput>(item.clone()).is_err()
        && let Some(parsed) = recover::item(&item)
    {
        let name = parsed.ident.to_token_stream();
        let stubs = expand::stubs(&Model::new(parsed, args), &name);
        let item = recover::without_attributes(item, &["serde", SELF_DESCRIBING, ADDED]);
        let guard = fallback::unparsed();
        return fallback::with_errors(errors.into_error(), quote!(#item #stubs #guard));
    }
    let model = match Model::parse(item.clone(), args) {
        Ok(model) => model,
        Err(error) => {
            errors.push(error);
            return fallback::with_errors(errors.into_error(), item);
        }
    };
    let (item, ident) = (&model.item, model.item.ident.to_token_stream());
    let Parts { derives, impls, added } = parts(&model, &ident, errors);
    let serde = (!added.is_empty()).then(import_of_serde);
    quote!(#derives #item #impls #serde)
}

/// The code of a message without its definition.
pub(crate) struct Parts {
    /// The attributes that belong to the definition.
    pub(crate) derives: TokenStream,
    /// The implemented traits.
    pub(crate) impls: TokenStream,
    /// The attribute that each added field needs in the definition.
    pub(crate) added: Vec<Attribute>,
}

/// Returns the code for a message that is defined at `path`. `item` describes it with types that have a name here.
/// `module` replaces the module path in its default wire name.
pub(crate) fn expand_outside(
    args: TokenStream,
    item: DeriveInput,
    module: Option<&LitStr>,
    path: &TokenStream,
) -> Parts {
    let mut errors = Errors::default();
    let mut args = Args::recover(args, &mut errors);
    let name = module.map(|module| LitStr::new(&format!("{}::{}", module.value(), item.ident), module.span()));
    args.name = args.name.or(name);
    parts(&Model { is_of_method: true, ..Model::new(item, args) }, path, errors)
}

fn parts(model: &Model, path: &TokenStream, mut errors: Errors) -> Parts {
    check::check(model, &mut errors);
    match errors.into_error() {
        None => {
            let (derives, mut impls) = expand::parts(model, path);
            let fields = model.added.as_deref().unwrap_or_default();
            impls.extend(fields.iter().map(|field| field.expand(path)));
            Parts { derives, impls, added: fields.iter().map(|field| field.attribute(&model.item.ident)).collect() }
        }
        Some(error) => {
            let impls = fallback::with_errors(error, expand::stubs(model, path));
            Parts { derives: TokenStream::new(), impls, added: Vec::new() }
        }
    }
}
