//! Passes persistent fields to a tool that shows them, such as the console.

use std::cell::Cell;

use serde::{Serialize, Serializer};

use super::Persistent;

/// Takes the persistent fields of an actor, to show them to an operator.
pub trait ShowFields {
    /// Takes one field. The parts of `value` that are marked as [`hidden`] serialize as the text `"hidden"`.
    fn field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T);
}

thread_local! {
    static IS_SHOWING: Cell<bool> = const { Cell::new(false) };
}

/// Hides a part of a persistent field from operators: `#[serde(serialize_with = "casty::state::hidden")]`.
///
/// The console and `casty entity` show the text `"hidden"` instead. Everywhere else the value is written as usual: in stored state, in
/// messages, and in JSON.
///
/// ```
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Card {
///     #[serde(serialize_with = "casty::state::hidden")]
///     number: String,
///     expires: String,
/// }
/// ```
pub fn hidden<T: Serialize + ?Sized, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
    // `is_human_readable` cannot decide this. serde buffers some flattened values with a serializer that always says yes.
    if IS_SHOWING.get() { serializer.serialize_str("hidden") } else { value.serialize(serializer) }
}

/// Passes the persistent fields of `actor` to `show`.
pub(crate) fn show<A: Persistent>(actor: &A, show: &mut impl ShowFields) {
    /// Resets the flag, also after a panic.
    struct Showing;

    impl Drop for Showing {
        fn drop(&mut self) {
            IS_SHOWING.set(false);
        }
    }

    IS_SHOWING.set(true);
    let _showing = Showing;
    actor.__show(show);
}
