//! Tells a failure of the user's code from its end at a value that only a newer program can read or change.

use std::any::Any;

use super::recorder::Unrecorded;
use super::{Cause, Host, Reply};
use crate::actor::Failure;
use crate::base::{BoxError, EntityId, label, line};
use crate::ledger::Refusal;
use crate::state::NewerEntry;

/// Returns why a handler or the function of an index has no effects.
#[cold]
pub(super) fn unwound(panic: Box<dyn Any + Send>) -> Unrecorded {
    match panic.downcast::<NewerEntry>() {
        Ok(entry) => Refusal::NewerEntry(*entry).into(),
        Err(panic) => Unrecorded::Failed(Failure::from_panic(panic)),
    }
}

/// Returns the error of other code, which has this name.
pub(super) fn hook_unwound(name: &str, panic: Box<dyn Any + Send>) -> BoxError {
    match panic.downcast::<NewerEntry>() {
        Ok(entry) => entry,
        Err(panic) => format!("{name} panicked: {}", Failure::from_panic(panic).reason).into(),
    }
}

/// Returns the refusal of the requests to an entity that has ended with this error.
pub(super) fn refusal_after(error: &BoxError, id: &EntityId) -> Refusal {
    match error.downcast_ref::<NewerEntry>() {
        Some(entry) => Refusal::NewerEntry(entry.clone()),
        None => Refusal::EntityFailed(format!("`{}`: {}", label(id), line(error))),
    }
}

/// Returns whether the region may pass a refused request on to a newer program. Other hosts have no gate, and no group to move.
pub(super) fn may_move_group(cause: Cause, reply: &Reply, host: &dyn Host) -> bool {
    matches!(reply, Reply::Refused(Refusal::NewerEntry(_))) && cause.request().is_some() && host.gate().is_some()
}

pub(super) fn start_failed(why: impl std::fmt::Display) -> BoxError {
    format!("on_start failed: {why}").into()
}
