//! Reports mistakes that concern several methods of an actor.

use std::collections::HashMap;

use syn::{GenericParam, Ident};

use super::bounds;
use super::flow::AT_ONCE_MAX;
use super::handler::{Handler, mentions};
use super::model::Model;
use crate::errors::Errors;

/// The names of the methods of references and handles. A handler with one of these names would hide that method, or be hidden by
/// it.
const RESERVED: &[&str] = &[
    "address",
    "as_ref",
    "ask",
    "clone",
    "clone_from",
    "clone_into",
    "cmp",
    "drain",
    "drop",
    "entity",
    "eq",
    "from",
    "id",
    "into",
    "is_stopped",
    "name",
    "ne",
    "recipient",
    "send",
    "stale",
    "stop",
    "stopped",
    "timeout",
    "to_owned",
    "to_string",
    "try_from",
    "try_into",
    "try_send",
];

/// Reports the mistakes in `model`, and removes the handlers that have a mistake.
pub(crate) fn check(model: &mut Model, errors: &mut Errors) {
    for param in &model.block.generics.params {
        if let GenericParam::Lifetime(lifetime) = param {
            errors.add(lifetime, "an actor cannot have lifetimes, because it must own its state");
        }
    }
    bounds::complete(&mut model.block.generics, errors);
    let params: Vec<_> = model.block.generics.type_params().map(|param| param.ident.clone()).collect();
    let (generics, is_local) = (model.block.generics.clone(), model.is_local());
    // The handler whose message is a type parameter, and the first handler.
    let (mut parameter_handler, mut first) = (None::<Ident>, None::<Ident>);
    let mut messages: HashMap<String, Ident> = HashMap::new();
    let mut variants: HashMap<String, Ident> = HashMap::new();
    model.handlers.retain_mut(|handler| {
        let name = &handler.ident;
        if is_reserved(name) {
            errors.add(name, format!("every actor reference already has a method `{name}`: give the handler another name"));
            return false;
        }
        if let Some(cfg) = handler.cfgs.first().filter(|_| !is_local) {
            let message = "a handler cannot be conditional, because other nodes may send its message: put `#[cfg]` into its body, or write `#[actor(local)]`";
            errors.add(cfg, message);
            handler.cfgs.clear();
            handler.is_stub = true;
        }
        if handler.flow.is_some() && is_local {
            errors.add(name, "only an entity can store the steps of a flow: remove `local` and the type parameters of the actor");
            return false;
        }
        let own = handler.own.iter().flat_map(|own| &own.fields);
        if let Some(field) = own.into_iter().find(|field| params.iter().any(|param| mentions(&field.ty, &param.to_string()))) {
            let message = "a `#[message]` method cannot use the type parameters of its actor: define a message type and use `#[handler]`";
            errors.add(&field.ty, message);
            return false;
        }
        let message = handler.own.as_ref().map_or_else(|| handler.message.to_string(), |own| own.ident.to_string());
        // Of two handlers with conditions, only one may exist in each build.
        let is_certain = handler.cfgs.is_empty();
        if let Some(other) = is_certain.then(|| messages.insert(message, name.clone())).flatten() {
            let message = format!("`{other}` already handles this message: a message can have only one handler");
            errors.add(&handler.message, message);
            return false;
        }
        let is_parameter = handler.is_parameter(&generics);
        if let Some(other) = parameter_handler.as_ref().or(first.as_ref().filter(|_| is_parameter)) {
            let message = format!("`{other}` may handle the same message, because one of the two messages is a type parameter: an actor that handles its type parameter can have no other handler");
            errors.add(&handler.message, message);
            return false;
        }
        if is_parameter {
            parameter_handler = Some(name.clone());
        }
        first.get_or_insert_with(|| name.clone());
        if let Some(other) = is_certain.then(|| variants.insert(handler.variant.to_string(), name.clone())).flatten() {
            let variant = &handler.variant;
            let message = format!("`{other}` and `{name}` would both be the variant `{variant}`: rename one of them");
            errors.add(name, message);
            return false;
        }
        true
    });
    check_open_runs(model, errors);
    if model.handlers.iter().any(|handler| handler.run().is_some_and(|flow| flow.then.is_some())) {
        model.handlers.extend(errors.take(Handler::of_ends(&model.block.self_ty)));
    }
}

/// Reports flows that have too many open runs together.
fn check_open_runs(model: &Model, errors: &mut Errors) {
    let mut open = 0;
    for handler in &model.handlers {
        // A flow with one run at a time adds too little to matter.
        open += handler.run().and_then(|flow| flow.rules.as_ref()).map_or(0, |rules| u32::from(rules.at_once) - 1);
        if open >= u32::from(AT_ONCE_MAX) {
            let message = format!(
                "the `at_once` of an actor's flows add up to more than {AT_ONCE_MAX}: lower them, and use more entities"
            );
            return errors.add(&handler.ident, message);
        }
    }
}

fn is_reserved(name: &Ident) -> bool {
    RESERVED.iter().any(|reserved| name == reserved)
}

#[cfg(test)]
mod tests {
    use proc_macro2::TokenStream;
    use quote::quote;

    use super::*;

    fn messages(block: TokenStream) -> (usize, Vec<String>) {
        let mut errors = Errors::default();
        let mut model = Model::parse(block, crate::attr::Args::default(), &mut errors).unwrap();
        check(&mut model, &mut errors);
        (model.handlers.iter().filter(|handler| !handler.is_stub).count(), errors.messages())
    }

    #[test]
    fn a_handler_cannot_have_the_name_of_a_method_of_references() {
        let (left, errors) = messages(quote!(impl A { #[handler] fn stop(&mut self, _: Stop) {} }));
        assert_eq!(left, 0);
        assert_eq!(errors, ["every actor reference already has a method `stop`: give the handler another name"]);
    }

    #[test]
    fn only_a_local_actor_can_have_conditional_handlers() {
        let (left, errors) = messages(quote!(impl A { #[cfg(test)] #[message] fn dump(&self) {} }));
        assert_eq!(left, 0);
        assert!(errors[0].contains("cannot be conditional"), "{errors:?}");
        let (left, errors) = messages(quote!(
            impl<T: 'static> A<T> {
                #[cfg(test)]
                #[message]
                fn dump(&self) {}
            }
        ));
        assert_eq!((left, errors.len()), (1, 0));
    }

    #[test]
    fn a_message_can_have_only_one_handler() {
        let (left, errors) = messages(quote! {
            impl A { #[handler] fn a(&self, _: Get) {} #[handler] fn b(&self, _: Get) {} }
        });
        assert_eq!(left, 1);
        assert_eq!(errors, ["`a` already handles this message: a message can have only one handler"]);
    }

    #[test]
    fn two_handlers_cannot_have_the_same_variant() {
        let (_, errors) = messages(quote! {
            impl A { #[handler] fn a_b(&self, _: X) {} #[handler] fn a__b(&self, _: Y) {} }
        });
        assert_eq!(errors, ["`a_b` and `a__b` would both be the variant `AB`: rename one of them"]);
    }

    #[test]
    fn a_message_method_cannot_use_type_parameters() {
        let (left, errors) = messages(quote!(
            impl<T: 'static> A<T> {
                #[message]
                fn put(&mut self, values: Vec<(T, u8)>) {}
            }
        ));
        assert_eq!(left, 0);
        assert!(errors[0].contains("type parameters of its actor"), "{errors:?}");
        let (left, errors) = messages(quote!(
            impl<T: 'static> A<T> {
                #[message]
                fn put(&mut self, values: Vec<u8>) {}
            }
        ));
        assert_eq!((left, errors.len()), (1, 0));
    }

    #[test]
    fn an_actor_cannot_have_lifetimes() {
        assert!(
            messages(quote!(
                impl<'a> A<'a> {}
            ))
            .1[0]
                .contains("cannot have lifetimes")
        );
    }
}
