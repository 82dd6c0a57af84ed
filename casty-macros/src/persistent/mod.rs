//! The macro `#[persistent]`.

mod bounds;
mod check;
mod data;
mod expand;
mod history;
mod model;

use proc_macro2::TokenStream;
use quote::quote;
use syn::{Data, DeriveInput, Fields};

use crate::attr::{self, SELF_DESCRIBING};
use crate::errors::Errors;
use crate::path::with_crate;
use crate::{conditional, editor, fallback, recover};
use check::Field;
use model::{Args, Model};

/// Expands `#[persistent(args)] item`.
pub(crate) fn expand(args: TokenStream, item: TokenStream) -> TokenStream {
    let mut errors = Errors::default();
    let parsed = Args::recover(args.clone(), &mut errors);
    let krate = parsed.krate.clone();
    with_crate(krate.as_ref(), || match syn::parse2(item.clone()) {
        Ok(item) => expand_with(parsed, &args, item, errors),
        Err(error) => {
            let Some(rest) = recover::item(&item) else {
                let message = format!("put `#[persistent]` on the struct of an actor: {error}");
                return fallback::with_errors(syn::Error::new(error.span(), message), item);
            };
            let model = Model::new(parsed, rest);
            // The arguments may name a field that does not parse.
            let stub = expand::stub(&model, &check::fields(&model, &mut Errors::default()));
            let item = recover::without_attributes(item, &[SELF_DESCRIBING]);
            let guard = fallback::unparsed();
            fallback::with_errors(errors.into_error(), quote!(#item #stub #guard))
        }
    })
}

fn expand_with(args: Args, written: &TokenStream, item: DeriveInput, errors: Errors) -> TokenStream {
    let model = Model::new(args, item.clone());
    let mut mistakes = Errors::default();
    let fields = check::fields(&model, &mut mistakes);
    if let Some(both) = split(&item, &fields, written) {
        return both;
    }
    let item = &model.item;
    let mentions = editor::is_asking().then(|| expand::mentions(&model));
    // Without an argument that does not parse, the others may seem wrong.
    let error = errors.into_error().or(mistakes.into_error());
    let code = if error.is_some() { expand::stub(&model, &fields) } else { expand::persistent(&model, &fields) };
    fallback::with_errors(error, quote!(#item #mentions #code))
}

/// Returns the struct with and without its first persistent field that has a `#[cfg]`, if there is one.
fn split(item: &DeriveInput, persistent: &[Field<'_>], args: &TokenStream) -> Option<TokenStream> {
    let Data::Struct(data) = &item.data else { return None };
    let at = data.fields.iter().zip(data.fields.members()).position(|(field, member)| {
        attr::find(&field.attrs, &["cfg"]).is_some() && persistent.iter().any(|field| field.member == member)
    })?;
    let with = |fields: &[syn::Field]| {
        let mut data = data.clone();
        match &mut data.fields {
            Fields::Named(all) => all.named = fields.iter().cloned().collect(),
            Fields::Unnamed(all) => all.unnamed = fields.iter().cloned().collect(),
            Fields::Unit => {}
        }
        DeriveInput { data: Data::Struct(data), ..item.clone() }
    };
    let mut fields: Vec<_> = data.fields.iter().cloned().collect();
    let cfg = attr::take(&mut fields[at].attrs, "cfg")?;
    let holds = with(&fields);
    fields.remove(at);
    Some(conditional::either(&cfg.meta.require_list().ok()?.tokens, "persistent", args, holds, with(&fields)))
}
