//! The macro `#[actor]`.

mod block;
mod bounds;
mod caller_readers;
mod check;
mod construct;
mod deferred;
mod expand;
mod flow;
pub(crate) mod forgotten;
mod getter;
mod handler;
mod hooks;
mod model;
mod modules;
mod namespace;
mod own_message;
mod second_block;
mod source;
mod stub;
mod taken_names;

use proc_macro2::TokenStream;
use quote::ToTokens;

use crate::attr::{Args, RETRY_ON_ERR, UNDO_ON_ERR, take_derives, take_flag, take_strings};
use crate::errors::Errors;
use crate::path::with_crate;
use crate::{fallback, recover};
use block::Block;
use model::Model;

/// Expands `#[actor(args)] item`.
///
/// If a handler has a mistake, it gets a stub. The code for the rest of the actor is generated, so that the user's
/// other code compiles as far as possible.
pub(crate) fn expand(mut args: TokenStream, item: TokenStream) -> TokenStream {
    let mut errors = Errors::default();
    let written = args.clone();
    let undo_on_err = take_flag(&mut args, UNDO_ON_ERR);
    let retry_on_err = take_flag(&mut args, RETRY_ON_ERR);
    let derives = take_derives(&mut args);
    let short_names = take_strings(&mut args);

    let mut args = Args { undo_on_err, retry_on_err, derives, ..Args::recover(args, &mut errors) };
    for name in short_names {
        errors.take(args.set_short_name(name));
    }

    let krate = args.krate.clone();
    with_crate(krate.as_ref(), || expand_with(args, &written, item, errors))
}

fn expand_with(args: Args, written: &TokenStream, item: TokenStream, mut errors: Errors) -> TokenStream {
    if let Some(version) = &args.version {
        errors.add(version, "an actor has no version: set a version on its messages or on its state");
    }
    if let Some(argument) = &args.self_describing {
        errors.add(argument, "`self_describing` belongs to `#[message(…)]`, or to a field: `#[self_describing]`");
    }
    let block = Block::parse(item.clone(), args.krate.as_ref());
    if let Some(both) = block.as_ref().ok().and_then(|block| block.split(written, args.krate.as_ref())) {
        return both;
    }
    let mut model = match block.and_then(|block| Model::of(block, args, &mut errors)) {
        Ok(model) => model,
        Err(error) => {
            errors.push(error);
            return fallback::with_errors(errors.into_error(), recover::without_attributes(item, block::MARKERS));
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
        let mut block = model.block.to_token_stream();
        block.extend(errors.into_error().map(|errors| stub::report(&errors, &model.block.self_ty)));
        return block;
    }
    let name = &model.ident;
    model.taken_names = taken_names::taken(&item, name, &[format!("{name}Msg"), format!("{name}Handle")]);
    for taken in &model.taken_names {
        errors.add(
            name,
            format!("`#[actor]` generates a type `{taken}` for `{name}`: give your own `{taken}` another name"),
        );
    }
    check::check(&mut model, &mut errors);
    let errors = errors.into_error().map(|errors| stub::report(&errors, &model.block.self_ty));
    // The errors come last, for the reason that `fallback::with_errors` gives.
    let mut expanded = expand::actor(&model);
    expanded.extend(errors);
    expanded
}

#[cfg(test)]
mod tests {
    use quote::quote;

    use super::*;

    /// The compiler drops repeated errors only in builds that are not incremental, such as those of the `ui-tests`.
    #[test]
    fn the_code_for_a_handler_with_a_mistake_has_its_error_once() {
        for handler in [
            quote!(
                fn put<T>(&mut self, value: T) -> T {}
            ),
            quote!(
                fn put(&mut self, value: &str) {}
            ),
        ] {
            let expanded = expand(TokenStream::new(), quote!(impl Cache { #[message] #handler })).to_string();
            assert_eq!(expanded.matches("compile_error").count(), 1, "{handler}");
        }
    }
}
