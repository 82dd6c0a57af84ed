//! Supervision: what happens to an actor that failed, and to the actors that depend on it.

mod family;
mod group_restart;
mod restarts;
mod slow_waits;

use std::any::Any;
use std::error::Error;
use std::fmt;
use std::iter::successors;

pub(in crate::actor) use self::family::Family;
pub(in crate::actor) use self::group_restart::Halt;
pub use self::restarts::Restarts;
pub(in crate::actor) use self::restarts::{Attempts, Factory};
pub(in crate::actor) use self::slow_waits::warn_if_hook_is_slow;
use crate::state::NewerEntry;

/// The most sources of an error that a failure names.
const SOURCES_MAX: usize = 16;

/// The decision of `on_error` about an actor that has failed.
///
/// Entities ignore it: after a failure, an entity continues from its last recorded state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Directive {
    /// Continue with the next message. The state stays as the failure left it.
    Resume,
    /// Create a new instance and continue with the next message, within the limits of [`Restarts`]. An actor that was
    /// spawned with `spawn` and not with `spawn_with` cannot restart. For such an actor this means [`Stop`](Self::Stop).
    Restart,
    /// Stop the actor. Queued messages go to dead letters.
    Stop,
    /// Stop the actor, and make its parent fail with the same failure, so that the parent's `on_error` runs. For an actor
    /// without a parent this means [`Stop`](Self::Stop).
    Escalate,
}

/// Why an actor failed: a handler or a future of the actor panicked, it called [`Ctx::fail`](crate::actor::Ctx::fail), `on_start`
/// failed, or a child escalated its failure.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Failure {
    /// The text of the panic or of the error. It is empty if there is no text.
    pub reason: String,
    /// The child that failed first, as it is named in the log. `None` if the actor itself failed.
    pub child: Option<String>,
}

impl Failure {
    /// Reads the text from the value that `catch_unwind` returned.
    pub(crate) fn from_panic(panic: Box<dyn Any + Send>) -> Self {
        let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
        let text = text.or_else(|| panic.downcast_ref::<NewerEntry>().map(ToString::to_string));
        Self::from_text(text.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_default())
    }

    /// Creates a failure that was not caused by a panic.
    pub(crate) fn from_text(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), child: None }
    }

    /// Creates a failure with the texts of an error and of its sources.
    pub(in crate::actor) fn from_error(error: &dyn Error) -> Self {
        let mut chain = error.to_string();
        for source in successors(error.source(), |&error| error.source()).take(SOURCES_MAX) {
            // Many errors repeat their source in their own text.
            let text = source.to_string();
            if !chain.contains(&text) {
                chain = format!("{chain}: {text}");
            }
        }
        Self::from_text(chain)
    }

    /// Converts the failure of `child` to a failure of its parent.
    pub(in crate::actor) fn of_child(mut self, child: String) -> Self {
        self.child.get_or_insert(child);
        self
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.child {
            Some(child) => write!(f, "its child {child} failed: {}", self.reason),
            None => f.write_str(&self.reason),
        }
    }
}

/// Which other children restart when one child restarts. [`Ctx::supervise`](crate::actor::Ctx::supervise) sets it.
///
/// When several children restart, all of them stop first, from the newest to the oldest. Then they start again in the order
/// in which they were spawned. Children that cannot restart stop. (These are the strategies of Erlang's supervisors.)
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Strategy {
    /// No other child restarts.
    #[default]
    OneForOne,
    /// All other children restart too.
    OneForAll,
    /// The children that were spawned after it restart too, because they may depend on it.
    RestForOne,
}
