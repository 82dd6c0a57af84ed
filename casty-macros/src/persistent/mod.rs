//! The macro `#[persistent]`.

mod check;
mod data;
mod expand;
mod history;
mod model;

use proc_macro2::TokenStream;

use crate::errors::Errors;
use crate::fallback;
use crate::path::with_crate;
use model::Model;

/// Expands `#[persistent(args)] item`.
pub(crate) fn expand(args: TokenStream, item: TokenStream) -> TokenStream {
    let mut errors = Errors::default();
    let model = match Model::parse(args, item.clone()) {
        Ok(model) => model,
        Err(error) => return fallback::with_errors(error, item),
    };
    let fields = check::fields(&model, &mut errors);
    with_crate(model.args.krate.as_ref(), || match errors.into_error() {
        None => expand::persistent(&model, &fields),
        Some(error) => fallback::with_errors(error, expand::stub(&model, &fields)),
    })
}
