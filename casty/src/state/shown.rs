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
    /// Set while values are shown. It says whether a hidden part has been replaced.
    static HAS_MASKED: Cell<Option<bool>> = const { Cell::new(None) };
}

/// Hides a part of a persistent field or of a message from operators: `#[serde(serialize_with = "casty::state::hidden")]`.
///
/// The console and the command `casty` show the text `"hidden"` instead. Everywhere else the value is written as usual: in stored state, in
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
    if HAS_MASKED.get().is_none() {
        return value.serialize(serializer);
    }
    HAS_MASKED.set(Some(true));
    serializer.serialize_str("hidden")
}

/// Passes the persistent fields of `actor` to `show`.
pub(crate) fn show<A: Persistent>(actor: &A, show: &mut impl ShowFields) {
    masked(|| actor.__show(show));
}

/// Runs `serialize`, in which the [`hidden`] parts of values are replaced. Also returns whether there were any.
pub(crate) fn masked<T>(serialize: impl FnOnce() -> T) -> (T, bool) {
    /// Resets the flag, also after a panic.
    struct Showing;

    impl Drop for Showing {
        fn drop(&mut self) {
            HAS_MASKED.set(None);
        }
    }

    HAS_MASKED.set(Some(false));
    let _showing = Showing;
    (serialize(), HAS_MASKED.get() == Some(true))
}
