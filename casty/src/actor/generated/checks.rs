//! Checks the types of fields, messages and replies.
//!
//! Other generated code compiles for any type, so only a check reports a type without serde support. For a `Vec<Loan>`, generated code
//! checks `Loan` if the whole type lacks that support, and the whole type if `Loan` has it. So the error names the type to change.

use std::marker::PhantomData;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{WireField, WireFieldWithMap};
use crate::actor::{WireMessage, WireReply};
use crate::state::SortKey;
use crate::state::map::MapField;

/// Makes checks.
#[derive(Debug)]
pub struct Yes;

impl Yes {
    /// Requires a [`WireField`].
    pub const fn check_field<T: WireField>(self) {}

    /// Requires a [`WireValue`].
    pub const fn check_value<T: WireValue>(self) {}

    /// Requires a [`WireError`].
    pub const fn check_error<T: WireError>(self) {}
}

/// Skips the checks of [`Yes`].
#[derive(Debug)]
pub struct No;

impl No {
    /// Requires nothing.
    pub const fn check_field<T>(self) {}

    /// Requires nothing.
    pub const fn check_value<T>(self) {}

    /// Requires nothing.
    pub const fn check_error<T>(self) {}
}

/// Finds out whether `T` supports serde. If it does not, the compiler uses the constants of [`LacksSerde`].
#[derive(Debug)]
pub struct SerdeProbe<T: ?Sized>(PhantomData<T>);

impl<T: Serialize + DeserializeOwned> SerdeProbe<T> {
    /// Whether `T` supports serde.
    pub const HAS_SERDE: Yes = Yes;
    /// The opposite.
    pub const LACKS_SERDE: No = No;
}

/// The fallback values for [`SerdeProbe`].
pub trait LacksSerde {
    /// Whether the type supports serde.
    const HAS_SERDE: No = No;
    /// The opposite.
    const LACKS_SERDE: Yes = Yes;
}

impl<T: ?Sized> LacksSerde for SerdeProbe<T> {}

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

/// Requires a [`WireFieldWithMap`].
pub const fn check_field_with_map<T: WireFieldWithMap>() {}

/// Requires a [`WireMessage`].
pub const fn check_message<T: WireMessage>() {}

/// Requires a [`WireReply`].
pub const fn check_reply<T: WireReply>() {}

/// Requires a [`MapField`].
pub const fn check_map<T: MapField>() {}

/// Requires a [`SortKey`].
pub const fn check_key<T: SortKey>() {}

/// Requires a [`ReturnsResult`].
pub const fn check_result<T: ReturnsResult>() {}

/// The reply of a handler that has its own `undo_on_err` or `retry_on_err`.
#[diagnostic::on_unimplemented(
    message = "`undo_on_err` and `retry_on_err` need a handler that returns a `Result`",
    label = "`{Self}` is not a `Result`",
    note = "return a `Result`, or remove the argument"
)]
pub trait ReturnsResult {}

#[diagnostic::do_not_recommend]
impl<T, E> ReturnsResult for Result<T, E> {}

/// The bound of a field in `impl Persistent`. `Checks` is an array whose length makes the checks. If one fails, the compiler cannot
/// choose between the two implementations, and so it does not report the bound again at each use of the actor.
pub trait CheckedField<Checks>: Serialize + DeserializeOwned {}

impl<T: Serialize + DeserializeOwned> CheckedField<[(); 0]> for T {}
impl<T: Serialize + DeserializeOwned> CheckedField<[(); 1]> for T {}

/// The same as [`CheckedField`], for a map.
pub trait CheckedMap<Checks>: MapField {}

impl<T: MapField> CheckedMap<[(); 0]> for T {}
impl<T: MapField> CheckedMap<[(); 1]> for T {}

/// The same as [`CheckedField`], for the values of an index.
pub trait CheckedKey<Checks>: SortKey {}

impl<T: SortKey> CheckedKey<[(); 0]> for T {}
impl<T: SortKey> CheckedKey<[(); 1]> for T {}
