//! Passes persistent fields to a tool that shows them, such as the console.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use serde::{Serialize, Serializer};

use super::Persistent;

/// Takes the persistent fields of an actor, to show them to an operator.
pub trait ShowFields {
    /// Takes one field. The parts of `value` that are marked as [`hidden`] serialize as the text `"hidden"`.
    fn field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T);
}

/// The text that operators see instead of a hidden part.
pub(crate) const PLACEHOLDER: &str = "hidden";

thread_local! {
    /// Set while values are shown: the text for hidden parts, and whether one has been replaced.
    static MASK: Cell<Option<(&'static str, bool)>> = const { Cell::new(None) };
}

/// Hides a part of a persistent field or of a message from operators: `#[serde(serialize_with = "casty::state::hidden")]`.
///
/// The console and the command `casty` show the text `"hidden"` instead, and so does the log if a handler returns an `Err` with such a part. Everywhere else the value is written as usual: in stored state, in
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
    let Some((text, _)) = MASK.get() else { return value.serialize(serializer) };
    MASK.set(Some((text, true)));
    serializer.serialize_str(text)
}

/// Passes the persistent fields of `actor` to `show`.
pub(crate) fn show<A: Persistent>(actor: &A, show: &mut impl ShowFields) {
    masked(|| actor.__show(show));
}

/// Runs `serialize`, in which the [`hidden`] parts of values are replaced. Also returns whether there were any.
pub(crate) fn masked<T>(serialize: impl FnOnce() -> T) -> (T, bool) {
    masked_as(PLACEHOLDER, serialize)
}

/// Runs `serialize` with the real values of the hidden parts, also inside of [`masked`].
pub(super) fn unmasked<T>(serialize: impl FnOnce() -> T) -> T {
    let mask = MASK.take();
    let result = catch_unwind(AssertUnwindSafe(serialize));
    MASK.set(mask);
    result.unwrap_or_else(|panic| resume_unwind(panic))
}

/// Works like [`masked`], with another text for the hidden parts.
pub(super) fn masked_as<T>(text: &'static str, serialize: impl FnOnce() -> T) -> (T, bool) {
    /// Ends the mask, also after a panic.
    struct Showing;

    impl Drop for Showing {
        fn drop(&mut self) {
            MASK.set(None);
        }
    }

    MASK.set(Some((text, false)));
    let _showing = Showing;
    (serialize(), MASK.get() == Some((text, true)))
}
