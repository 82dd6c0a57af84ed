//! The panic with which a map ends its handler. The simulator knows by this file that it is no fault of casty.

use std::fmt;

/// Fails the handler that uses a map.
#[cold]
#[expect(clippy::panic, reason = "a handler cannot go on without its entry, and a panic undoes it")]
pub(super) fn fail(what: &str, why: &dyn fmt::Display) -> ! {
    panic!("cannot {what} of a map: {why}")
}
