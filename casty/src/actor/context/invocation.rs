//! Tells a handler which call, post or firing it handles, and takes the errors that have no caller.

use std::convert::Infallible;
use std::fmt::{Debug, Display};
use std::time::SystemTime;

use rand::RngExt;
use serde::Serialize;

use super::{Ctx, Home};
use crate::actor::system::dropped_errors::ErrorSource;
use crate::actor::{Actor, ActorSystem, Port};
use crate::base::{CallContext, ThreadRng};
use crate::ledger::{InvocationId, time_of};
use crate::state::Value;

impl<A: Actor> Ctx<A> {
    /// Returns the id of the call, the post or the firing that the current handler handles.
    ///
    /// If a node crashes before the handler is committed, the handler runs again, and so do its asks and its calls to other systems. It
    /// then has the same id. Use the id as the key of such an ask, or as the idempotency key for the other system:
    ///
    /// ```no_run
    /// # use casty::prelude::*;
    /// # #[persistent] pub struct Stock { reserved: u64 }
    /// # #[actor] impl Stock {
    /// #     fn new(_id: EntityId) -> Self { Self { reserved: 0 } }
    /// #     #[message] fn reserve(&mut self) { self.reserved += 1 }
    /// # }
    /// # #[persistent] pub struct Cart { items: Vec<String> }
    /// # #[actor] impl Cart {
    /// #     fn new(_id: EntityId) -> Self { Self { items: Vec::new() } }
    /// #[message]
    /// async fn add(&mut self, item: String, ctx: &Ctx<Self>) -> Result<(), String> {
    ///     let stock = ctx.entities::<Stock>("stock").await.map_err(|error| error.to_string())?;
    ///     stock.keyed(&*item, ctx.invocation_id()).reserve().await.map_err(|error| error.to_string())?;
    ///     self.items.push(item);
    ///     Ok(())
    /// }
    /// # }
    /// # fn main() {}
    /// ```
    ///
    /// Two writes to the same entity need two keys, such as `format!("{}/second", ctx.invocation_id())`.
    ///
    /// Each firing of a reminder that repeats has its own id, and so has the handler of the result of
    /// [`complete_later`](Self::complete_later). All requests with the same [key](crate::durable::Key) have one id. Hooks and timers do
    /// not run again, and get a new id for each run. An actor that is no entity gets a new id from each call of this method.
    pub fn invocation_id(&self) -> InvocationId {
        match &self.home {
            Home::Entity(entity) => entity.ledger.invocation_id(),
            Home::Local(_) => random_id(),
        }
    }

    /// Returns the name of the caller whose request has led to this handler of an entity.
    ///
    /// The name comes from the `Auth` of `casty-http`, or from [`with_caller`](crate::cluster::with_caller). It follows
    /// asks, sends, posts and `#[flow]` runs from entity to entity.
    ///
    /// `None` means that the caller is unknown, so never treat it as a permission. Reminders, timers, hooks and plain
    /// actors have no caller, nor do the reads of `subscribe` and `follow` without
    /// [`for_caller`](crate::durable::Subscription::for_caller). The name can also be missing until an upgrade from
    /// casty 0.1.3 is finalized.
    pub fn caller(&self) -> Option<String> {
        current_caller()
    }

    /// Returns the time for which the current firing of a reminder was planned. It is equal when the handler runs late or again, and in
    /// the handler of the result of [`complete_later`](Self::complete_later).
    ///
    /// Returns `None` in all other handlers, and in an actor that is no entity.
    pub fn planned_time(&self) -> Option<SystemTime> {
        match &self.home {
            Home::Entity(entity) => entity.ledger.planned().map(time_of),
            Home::Local(_) => None,
        }
    }
}

fn current_caller() -> Option<String> {
    CallContext::current().caller().map(ToString::to_string)
}

fn random_id() -> InvocationId {
    InvocationId::of(&[&ThreadRng.random::<u128>().to_le_bytes()])
}

/// Returns whether anything takes the reply to the current message: a caller, or the runner of a reminder or a post. Generated code calls it.
#[doc(hidden)]
#[inline]
pub fn is_awaited<A: Actor, R: Send + 'static>(ctx: &Ctx<A>, port: &Port<R>) -> bool {
    port.has_caller() && !matches!(&ctx.home, Home::Entity(entity) if entity.handles_send)
}

/// Takes the `Err` of a handler. With `retries`, a reminder or a post is tried again. Generated code calls it.
#[doc(hidden)]
#[inline]
pub fn note_err<A: Actor>(ctx: &mut Ctx<A>, retries: bool, text: &dyn Fn() -> String) {
    if let Some(ledger) = ctx.ledger() {
        ledger.note_err(retries, text);
    }
}

/// Takes the `Err` of the handler of a `message` that has no caller. Generated code calls it.
#[doc(hidden)]
#[cold]
pub fn drop_err<A: Actor>(ctx: &Ctx<A>, message: &'static str, text: &dyn Fn() -> String) {
    ctx.env().drop_error(ErrorSource { actor: A::NAME, name: ctx.name(), message }, text);
}

/// Takes the `Err` of a `Deferred` reply that has no caller. The error may come after the actor has stopped.
#[doc(hidden)]
#[derive(Debug)]
pub struct DeferredErr {
    system: ActorSystem,
    actor: &'static str,
    name: Option<String>,
    message: &'static str,
}

impl DeferredErr {
    pub fn new<A: Actor>(ctx: &Ctx<A>, message: &'static str) -> Self {
        Self { system: ctx.system(), actor: A::NAME, name: ctx.name().map(str::to_owned), message }
    }

    pub fn note(self, text: &dyn Fn() -> String) {
        let source = ErrorSource { actor: self.actor, name: self.name.as_deref(), message: self.message };
        self.system.env().drop_error(source, text);
    }
}

/// Finds the `Err` in a reply whose type is not called `Result`, but may be an alias of it. Generated code calls
/// `Replied(&reply).casty_error()`, and the compiler prefers the inherent method to that of [`NoError`].
#[doc(hidden)]
#[derive(Debug)]
pub struct Replied<'a, R>(pub &'a R);

#[doc(hidden)]
pub trait NoError {
    #[inline]
    fn casty_error(&self) -> Option<&'static Infallible> {
        None
    }
}

impl<R> NoError for Replied<'_, R> {}

impl<'a, T, E> Replied<'a, Result<T, E>> {
    #[inline]
    pub fn casty_error(&self) -> Option<&'a E> {
        self.0.as_ref().err()
    }
}

/// Describes an error of any type. Generated code calls `(&&&ErrText(error)).casty_text()`, and the compiler chooses the first of the
/// three traits that the type has.
#[doc(hidden)]
#[derive(Debug)]
pub struct ErrText<'a, E>(pub &'a E);

#[doc(hidden)]
pub trait ErrByDisplay {
    fn casty_text(&self) -> String;
}

#[doc(hidden)]
pub trait ErrByDebug {
    fn casty_text(&self) -> String;
}

#[doc(hidden)]
pub trait ErrByName {
    fn casty_text(&self) -> String;
}

/// Describes an error that has [hidden](crate::state::hidden) parts, which `Display` and `Debug` would show. Generated code calls
/// `(&&ErrText(error)).casty_masked()` first, and the compiler chooses [`ErrUnmasked`] if the type is not `Serialize`.
#[doc(hidden)]
pub trait ErrMasked {
    fn casty_masked(&self) -> Option<String>;
}

#[doc(hidden)]
pub trait ErrUnmasked {
    #[inline]
    fn casty_masked(&self) -> Option<String> {
        None
    }
}

impl<E> ErrUnmasked for ErrText<'_, E> {}

impl<E: Serialize> ErrMasked for &ErrText<'_, E> {
    fn casty_masked(&self) -> Option<String> {
        masked_text(Value::of(self.0), std::any::type_name::<E>())
    }
}

fn masked_text(error: Option<Value>, type_name: &str) -> Option<String> {
    match error {
        Some(error) => error.has_hidden_parts().then(|| error.to_string()),
        // It may have hidden parts.
        None => Some(format!("a `{type_name}` that is too large to show")),
    }
}

impl<E: Display> ErrByDisplay for &&ErrText<'_, E> {
    fn casty_text(&self) -> String {
        self.0.to_string()
    }
}

impl<E: Debug> ErrByDebug for &ErrText<'_, E> {
    fn casty_text(&self) -> String {
        format!("{:?}", self.0)
    }
}

impl<E> ErrByName for ErrText<'_, E> {
    fn casty_text(&self) -> String {
        format!("a `{}`", std::any::type_name::<E>())
    }
}
