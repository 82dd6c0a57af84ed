//! Decides what the result of a handler or hook waits for: a commit, a save, a read index, or nothing.

use std::sync::Arc;

use tokio::time::Instant;

use super::cell::Cell;
use super::external::External;
use super::log::Log;
use super::notes::{Notes, Run};
use super::reads::Reads;
use super::sessions::Sessions;
use super::{Answer, CellKey, Change, Completion, Outbox, reasons};
use crate::base::{BoxError, EntityId, RequestId};
use crate::cell::{Cause, Handled, Reply, Write};
use crate::entity::open_sends::OpenSends;
use crate::entity::protocol::Outcome;
use crate::entity::region::replies::Charge;
use crate::ledger::{Operation, RunKey, Space};

/// A running entity, and the parts of its region that take its results.
pub(super) struct Results<'a> {
    pub(super) key: CellKey,
    pub(super) cell: &'a mut Cell,
    pub(super) entity_type: u32,
    pub(super) entity: &'a EntityId,
    pub(super) sessions: &'a mut Sessions,
    pub(super) log: &'a mut Log,
    pub(super) external: &'a mut External,
    pub(super) reads: &'a mut Reads,
    pub(super) notes: &'a mut Notes,
    pub(super) open_sends: &'a Arc<OpenSends>,
}

/// The answer to a write that leaves before its record is committed.
pub(super) struct EarlyAnswer {
    pub(super) id: RequestId,
    pub(super) outcome: Outcome,
}

impl Results<'_> {
    /// Passes a result to the part in which it waits, or ends its request if it is already safe. Returns the early answer of a write.
    ///
    /// # Errors
    ///
    /// Fails if the log or the external row cannot take the result. The request is then still open.
    pub(super) fn push(
        mut self,
        now: Instant,
        handled: Handled,
        charge: Option<Charge>,
        out: &mut Outbox,
    ) -> Result<Option<EarlyAnswer>, BoxError> {
        let Handled { cause, write, reply, sends, is_guarded, is_repeatable } = handled;
        let is_write = write.is_some();
        let has_effects = is_write || !sends.is_empty();
        self.note_changes(now, cause, is_write, out);
        if cause == Cause::Stop {
            self.cell.reported_stop();
        }
        if cause.request().is_none() && !has_effects {
            // A timer or hook has no caller, so there is nothing to release.
            return Ok(None);
        }
        let is_external = self.external.get(self.key).is_some();
        // Changes in an external store are always saved first, and a request with a guard always waits for a majority.
        let answers_early = !is_external && !is_guarded && self.cell.settings().answers_early();

        // Hooks and timers have no request, so they keep these values.
        let mut floor = 0;
        let mut answer = None;
        let mut early_answer = None;
        if let Some(id) = cause.request() {
            self.cell.handled(now);
            let session = self.sessions.handled(id, charge);
            let is_refused = matches!(reply, Reply::Refused(_) | Reply::Full | Reply::Unknown(_));
            let outcome = reasons::outcome_of(reply);
            // A refused request has no effects. A type that answers early needs no read index for a reply alone.
            if is_refused || (answers_early && !has_effects) {
                self.sessions.finish(id, outcome, out);
                return Ok(None);
            }
            let mut sent_in = None;
            if let Some((session_floor, counter)) = session {
                floor = session_floor;
                if answers_early && is_write {
                    // The completion keeps the answer too, and repeats it if the session is opened again before the commit.
                    sent_in = Some(counter);
                    early_answer = Some(EarlyAnswer { id, outcome: outcome.clone() });
                }
            }
            answer = Some(Answer { id, outcome, sent_in });
        }

        let version = write.as_ref().map(|write| write.version);
        let sends = self.cell.expect(sends, self.open_sends);
        let completion = Completion { cell: self.key, version, answer, sends };
        match write {
            Some(write) => self.push_write(write, floor, is_external, completion)?,
            // The handler may have seen changes that are not safe yet. So a read waits for their save or their commit.
            None if is_external => self.external.push(None, completion)?,
            // If the caller rejects the reply, the handler runs again.
            None if is_repeatable && !has_effects && !is_guarded => {
                let witness = cause.request().and_then(|id| self.sessions.witness(id));
                self.reads.push_for(witness, completion, self.cell.last_batch(), self.log.proposed());
            }
            None => self.reads.push(completion, self.cell.last_batch(), self.log.proposed()),
        }
        Ok(early_answer)
    }

    /// Records that a handler may have changed fields, for the subscribers of the entity and for its idle check.
    fn note_changes(&mut self, now: Instant, cause: Cause, is_write: bool, out: &mut Outbox) {
        match cause {
            Cause::Timer => {
                self.cell.changed();
                self.cell.ticked(now);
                if !is_write {
                    // The handler may have changed a field that is not persistent, and no record will notify the subscribers.
                    self.notes.changed(self.entity_type, self.entity, out);
                }
            }
            Cause::Request(_) if is_write => self.cell.changed(),
            // The read of a subscriber also runs the hooks. If they counted as changes, each notification would cause the next one.
            Cause::Request(_) | Cause::Start | Cause::Stop => {}
        }
    }

    /// Adds the record of a write to the entity's external row, or to the log.
    fn push_write(
        &mut self,
        write: Write,
        floor: u64,
        is_external: bool,
        completion: Completion,
    ) -> Result<(), BoxError> {
        // A database keeps the row of a deleted entity, with its replies and its version.
        let version = if is_external { write.version } else { self.cell.version_in_table(&write) };
        let entity = self.entity.as_str();
        let change = Change { entity_type: self.entity_type, entity, version, floor, change: write.change.as_deref() };
        if is_external {
            return self.external.push(Some(&change), completion);
        }
        let mut ended = Vec::new();
        for operation in &write.operations {
            if let Operation::Put { space: Space::Ended, name, content, .. } = operation
                && let Some(key) = RunKey::of_name(name)
            {
                ended.push((Run { entity_type: self.entity_type, entity: self.entity.clone(), key }, content.clone()));
            }
        }
        let batch = self.log.push(&change, write.operations, completion)?;
        for (run, content) in ended {
            self.notes.ends_in(batch, run, content);
        }
        // Later reads of the entity wait for this batch.
        self.cell.recorded_in(batch);
        Ok(())
    }
}
