//! Checks that a handler which usually gets no record has done nothing that needs one.

use super::instance::AnyInstance;
use super::recorder::{Recorder, Unrecorded};
use crate::actor::scope::Held;
use crate::ledger::{Refusal, Rule};

const DELETE_IN_READ: &str = "a handler that takes `&self` has called `ctx.delete()`; let it take `&mut self`";

const OPERATION_IN_READ: &str =
    "a handler that takes `&self` has changed reminders or has posted; let it take `&mut self`";

/// Checks a handler that takes `&self`, after it has returned.
#[inline]
pub(super) fn check_read(instance: &mut dyn AnyInstance) -> Result<(), Unrecorded> {
    if instance.existence().is_deleted {
        return Err(Unrecorded::failed(DELETE_IN_READ));
    }
    if instance.ledger().has_own() {
        return Err(Unrecorded::failed(OPERATION_IN_READ));
    }
    Ok(())
}

/// Checks a transient handler, after it has returned. After an error, the actor has to restart.
pub(super) fn check_transient(mut recorder: Recorder<'_>, sends: &[Held]) -> Result<(), Refusal> {
    if recorder.instance.existence().is_deleted || recorder.has_changed_state() {
        return Err(Rule::TransientChange.into());
    }
    if !sends.is_empty() || recorder.instance.ledger().has_own() {
        return Err(Rule::TransientEffect.into());
    }
    Ok(())
}
