//! The macro `#[actor]`.

mod bounds;
mod check;
mod construct;
mod deferred;
mod expand;
mod flow;
mod handler;
mod hooks;
mod model;
mod namespace;
mod own_message;
mod second_block;

use proc_macro2::TokenStream;
use quote::ToTokens;

use crate::attr::{Args, RETRY_ON_ERR, UNDO_ON_ERR, take_flag};
use crate::errors::Errors;
use crate::fallback;
use crate::path::with_crate;
use model::Model;

/// Expands `#[actor(args)] item`.
///
/// If a handler has a mistake, no code is generated for it. The code for the rest of the actor is generated, so that the user's
/// other code compiles as far as possible.
pub(crate) fn expand(mut args: TokenStream, item: TokenStream) -> TokenStream {
    let mut errors = Errors::default();
    let undo_on_err = take_flag(&mut args, UNDO_ON_ERR);
    let retry_on_err = take_flag(&mut args, RETRY_ON_ERR);
    let args = Args { undo_on_err, retry_on_err, ..errors.take(Args::parse(args)).unwrap_or_default() };
    let krate = args.krate.clone();
    with_crate(krate.as_ref(), || expand_with(args, item, errors))
}

fn expand_with(args: Args, item: TokenStream, mut errors: Errors) -> TokenStream {
    if let Some(version) = &args.version {
        errors.add(version, "an actor has no version: set a version on its messages or on its state");
    }
    if let Some(argument) = &args.self_describing {
        errors.add(argument, "`self_describing` belongs to `#[message(…)]`, or to a field: `#[self_describing]`");
    }
    let mut model = match Model::parse(item.clone(), args, &mut errors) {
        Ok(model) => model,
        Err(error) => {
            errors.push(error);
            return fallback::with_errors(errors.into_error(), item);
        }
    };
    if second_block::is_second(&item, &model.ident) {
        let name = &model.ident;
        errors.add(
            name,
            format!(
                "`{name}` already has an `#[actor]` block: move these methods there, because an actor has one block"
            ),
        );
        return fallback::with_errors(errors.into_error(), model.block.into_token_stream());
    }
    check::check(&mut model, &mut errors);
    fallback::with_errors(errors.into_error(), expand::actor(&model))
}
