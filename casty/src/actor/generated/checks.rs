//! Checks the types of fields, messages and replies.
//!
//! Other generated code compiles for any type, so only a check reports a type without serde support. For a `Vec<Loan>`, generated code
//! checks `Loan` if the whole type lacks that support, and the whole type if `Loan` has it. So the error names the type to change.

use std::marker::PhantomData;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{ReturnsResult, WireError, WireField, WireFieldWithMap, WireOutcome, WireValue};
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

    /// Requires a [`WireOutcome`].
    pub const fn check_outcome<T: WireOutcome>(self) {}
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

    /// Requires nothing.
    pub const fn check_outcome<T>(self) {}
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

/// Names `T` through an array whose length makes its checks. If one fails, the compiler knows no type, and reports nothing more about it.
pub trait Passed<T> {
    /// Always `T`.
    type Type;
}

impl<T> Passed<T> for [(); 0] {
    type Type = T;
}
