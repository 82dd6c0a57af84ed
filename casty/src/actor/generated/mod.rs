//! Functions and traits for generated code. They make sure that one mistake in the user's code causes one compiler error.

pub(crate) mod arguments;
pub(crate) mod checks;
pub(crate) mod probes;

use std::future::Future;

use serde::de::{DeserializeOwned, Error as _};
use serde::ser::Error as _;
use serde::{Deserializer, Serialize, Serializer};

pub use super::life::constructor::SendConstructor;

/// Returns the future of an `async fn(&mut self)` handler or hook.
///
/// If the future is not `Send`, the compiler reports it at the call of this function and nowhere else, because the signature
/// promises a `Send` result.
#[inline]
pub fn write_handler<F: Future + Send>(future: F) -> impl Future<Output = F::Output> + Send {
    future
}

/// Returns the future of an `async fn(&self)` handler of `A`. The future holds a `&A`, so `A` must also be `Sync`.
#[inline]
pub fn read_handler<A, F: ReadFuture<A>>(future: F) -> impl Future<Output = F::Output> + Send {
    future
}

/// A future that may hold a `&A`.
#[diagnostic::on_unimplemented(
    message = "this `async` handler of `{A}` cannot move between threads",
    label = "`{A}` is not `Sync`, or something that is not `Send` is kept across an `.await`",
    note = "an `async` handler that takes `&self` needs an actor that is `Sync`: take `&mut self`, leave `async` out, or use `Mutex` or atomics instead of `Cell` and `RefCell`"
)]
pub trait ReadFuture<A>: Future + Send {}

#[diagnostic::do_not_recommend]
impl<A: Sync, F: Future + Send> ReadFuture<A> for F {}

/// The message of a timer that sends it more than once. Each type that is `Clone` implements this.
#[diagnostic::on_unimplemented(
    message = "a timer cannot repeat `{Self}`, because it is not `Clone`",
    label = "each tick sends a clone of this message",
    note = "if a method generates the message, write `#[message(derive(Clone))]` on that method",
    note = "if it is your own type, add `#[derive(Clone)]` to its definition"
)]
pub trait RepeatedMessage: Clone {}

#[diagnostic::do_not_recommend]
impl<M: Clone> RepeatedMessage for M {}

/// A field of a message or of persistent state, or a part of one.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be sent to another node or stored",
    label = "this is not `Serialize` and `Deserialize`",
    note = "if `{Self}` is your type, put `#[message]` on its definition; a type of another crate may need the feature `serde` of that crate",
    note = "a field can be left out: with `#[serde(skip)]` in a message, or with `#[persistent(except(the_field))]` in an actor"
)]
pub trait WireField {}

#[diagnostic::do_not_recommend]
impl<T: Serialize + DeserializeOwned> WireField for T {}

/// The same as [`WireField`], for a type that has the word `Map`. It gives a map in a wrong place an error of its own.
#[diagnostic::on_unimplemented(
    message = "a field of type `{Self}` cannot be sent to another node or stored",
    label = "a `casty::data::Map` can only be a whole persistent field that `maps(…)` names",
    note = "write `#[persistent(maps(the_field))]`; use tuples as keys in place of nested maps, and send entries in a `Vec`",
    note = "any other type has to be `Serialize` and `Deserialize`"
)]
pub trait WireFieldWithMap {}

#[diagnostic::do_not_recommend]
impl<T: Serialize + DeserializeOwned> WireFieldWithMap for T {}

/// An argument or a reply of a handler, or a part of one.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be sent to another node",
    label = "this is not `Serialize` and `Deserialize`",
    note = "if `{Self}` is your type, put `#[message]` on its definition; a type of another crate may need the feature `serde` of that crate",
    note = "an actor that never leaves its node can use any type: write `#[actor(local)]`"
)]
pub trait WireValue {}

#[diagnostic::do_not_recommend]
impl<T: Serialize + DeserializeOwned> WireValue for T {}

/// The error of a handler.
#[diagnostic::on_unimplemented(
    message = "the error type `{Self}` cannot be sent to another node",
    label = "this error is not `Serialize` and `Deserialize`",
    note = "if it is your type, put `#[message]` on its definition",
    note = "otherwise return an error type of your own, or a `String`: `.map_err(|error| error.to_string())`"
)]
pub trait WireError {}

#[diagnostic::do_not_recommend]
impl<T: Serialize + DeserializeOwned> WireError for T {}

/// The return type of a flow, or a part of it.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be stored as the outcome of a flow",
    label = "this is not `Serialize` and `Deserialize`",
    note = "if `{Self}` is your type, put `#[message]` on its definition; otherwise return a type of your own, or a `String`"
)]
pub trait WireOutcome {}

#[diagnostic::do_not_recommend]
impl<T: Serialize + DeserializeOwned> WireOutcome for T {}

/// The reply of a handler that has its own `undo_on_err` or `retry_on_err`.
#[diagnostic::on_unimplemented(
    message = "`undo_on_err` and `retry_on_err` need a handler that returns a `Result`",
    label = "`{Self}` is not a `Result`",
    note = "return a `Result`, or remove the argument"
)]
pub trait ReturnsResult {}

#[diagnostic::do_not_recommend]
impl<T, E> ReturnsResult for Result<T, E> {}

/// Replaces the serde code of a message that has a field without serde support. Such a program does not compile.
pub trait NotSerde: Sized {
    /// Returns an error.
    fn serialize<T, S: Serializer>(_value: &T, _serializer: S) -> Result<S::Ok, S::Error> {
        Err(S::Error::custom("a field of this message is not serializable"))
    }

    /// Returns an error.
    fn deserialize<'de, T, D: Deserializer<'de>>(_deserializer: D) -> Result<T, D::Error> {
        Err(D::Error::custom("a field of this message is not deserializable"))
    }
}

impl<T> NotSerde for T {}

/// The type of a field of a generated message. The module of the message cannot name it if the actor is inside a function.
pub trait FieldType<const FIELD: usize> {
    /// The type.
    type Type;
}
