//! The runs for whose outcome another run waits. Such a *child* keeps the address of that step, and its last record posts the answer.
//!
//! A parent knows only its own step. So while a child is queued or open, a row in [`Space::Queued`] leads from that step to its key.

use std::time::SystemTime;

use super::{Cancel, CancelCause, Course, History, RunKey, RunState, STUCK_AFTER};
use crate::codec::own::encode;
use crate::ledger::flows::{Answer, Caller, Failure, RunRow, StepAddress, no_flow};
use crate::ledger::{Address, FlowOf, Ledger, Operation, Refusal, Space, StoredMessage, Trigger, pack, unpack};

/// Returns the name of the row that has the key of a step's child. It follows the names of all runs.
fn link_name(step: &StepAddress) -> String {
    format!("\u{1}{}", step.run.of_named_step(step.place, step.name.as_bytes()))
}

impl Ledger {
    /// Fails unless the message of a child begins a run that has an outcome. Any other handler would never answer its parent.
    pub(in crate::ledger) fn check_child(&self, message: &StoredMessage) -> Result<(), Refusal> {
        match FlowOf::find(self.handlers.flows, message.tag()) {
            Some(FlowOf { rules: Some(_), .. }) => Ok(()),
            _ => Err(no_flow(message.wire_name(), message.version)),
        }
    }

    /// Returns the step that waits for the outcome of the run which the running handler begins, and links that step to the run.
    pub(super) fn adopt(&mut self, key: RunKey) -> Option<Caller> {
        let Some(Trigger::Child(_, parent)) = self.trigger() else { return None };
        let parent = Caller::clone(parent);
        self.push(Operation::set(Space::Queued, link_name(&parent.step).into(), Some(pack(&key))));
        Some(parent)
    }

    /// Cancels the child of a step, unless it has ended or was never begun.
    pub(in crate::ledger) fn cancel_child(&mut self, step: &StepAddress, now: SystemTime) -> Result<(), Refusal> {
        let Some(link) = self.row(Space::Queued, &link_name(step))? else { return Ok(()) };
        // The force of a parent's cancel is not passed on. An operator has to see which effects it leaves in each child.
        self.cancel_run(unpack(&link.content).map_err(Refusal::other)?, &Cancel::by(CancelCause::Parent), now)
    }

    /// Posts the outcome of an ended run to its parent, if it has one.
    pub(super) fn answer_parent(&mut self, course: &Course, ended: &History, now: u64) -> Result<(), Refusal> {
        let Some(Caller { entity_type, entity, step }) = course.parent.clone() else { return Ok(()) };
        self.push(Operation::set(Space::Queued, link_name(&step).into(), None));
        let answer = match &ended.result {
            Some((schema, value)) if ended.state == RunState::Succeeded => {
                StoredMessage::answering(&Answer { step, is_err: false }, schema, value)
            }
            Some((schema, value)) => {
                StoredMessage::failing(step, &Failure::new("its flow has returned an `Err`", None), schema, value)
            }
            None => {
                let cancelled = ended.cancelled();
                // This type has only numbers and texts.
                let value = encode(&cancelled).unwrap_or_default();
                StoredMessage::failing(step, &Failure::new(&cancelled.to_string(), None), "", &value)
            }
        };
        self.post_of_step(Address { entity_type, entity }, answer, now)
    }

    /// Returns whether all runs that have a turn of this run's flow have waited for children for a minute, while children wait for these
    /// turns. They probably wait for each other.
    pub(super) fn is_deadlocked(&self, run: &RunRow, now: u64) -> Result<bool, Refusal> {
        let Some(course) = run.course() else { return Ok(false) };
        if !self.has_queued_children(run)? {
            return Ok(false);
        }
        let is_old = |since: u64| since + STUCK_AFTER.as_millis() as u64 <= now;
        // The last runs are the most likely ones to make progress.
        for key in self.open_runs(course.key.flow())?.into_iter().rev() {
            let Some(other) = self.run(&key.name())? else { continue };
            let waits = other.has_children() && other.open.as_ref().is_some_and(|open| is_old(open.since));
            if !waits && other.course().is_some_and(|course| course.has_turn) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Has an open run of a flow look for [a deadlock](Self::is_deadlocked) in a minute, because a child has been queued behind it.
    /// A run that does not wait for children yet sees the queued one when it begins to.
    pub(super) fn watch_turns(&mut self, flow: u32, now: u64) -> Result<(), Refusal> {
        for key in self.open_runs(flow)? {
            let name = key.name();
            if let Some(mut run) = self.run(&name)?.filter(RunRow::has_children) {
                self.watch_items(&mut run, now)?;
                let due = run.due(now);
                self.draft().own.operations.extend(run.store(&name, due));
                break;
            }
        }
        Ok(())
    }
}
