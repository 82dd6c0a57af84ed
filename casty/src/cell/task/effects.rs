//! Turns what a handler or a hook has done into a record, and reports it to the region.

use super::CellTask;
use crate::actor::Access;
use crate::actor::reply::SinkReply;
use crate::actor::scope::Held;
use crate::cell::access::{check_read, check_transient};
use crate::cell::recorder::{Stores, Unrecorded};
use crate::cell::states::Then;
use crate::cell::unwinding::{may_move_group, unwound};
use crate::cell::{Cause, Handled, Reply, Report, Write};
use crate::ledger::{Asker, Operation, Payload, Refusal};

impl CellTask {
    /// Passes the effects of a handler that has ended to the region.
    pub(super) fn record_handler(
        &mut self,
        cause: Cause,
        access: Access,
        is_transient: bool,
        message: &'static str,
        ended: std::thread::Result<()>,
    ) -> Result<Then, Unrecorded> {
        let (reply, has_value) = self.shared.take_reply();
        let mut is_undone = self.instance.take_undo();
        let error = self.ledger().take_err();
        if error.is_some() && self.ledger().handles_undo() {
            // The flow makes its undo again, so this try must have no effect.
            is_undone = true;
            self.instance.existence().is_deleted = false;
        }
        // A flow gets the error of its call, like a caller who asks.
        if let Some(error) = &error
            && self.asker != Asker::FlowCall
        {
            if error.retries {
                return Err(Unrecorded::Retried(error.text.clone()));
            }
            self.host.dropped_error(message, self.id(), &error.text);
        }
        if let Err(panic) = ended {
            return Err(unwound(panic));
        }
        if is_transient {
            self.scope.note_effect();
            let sends = self.scope.take();
            check_transient(self.recorder(), &sends)?;
            self.host.report(Report::Changed);
        } else if access == Access::Read {
            check_read(&mut *self.instance)?;
        }
        let reply = match reply {
            Some(reply) if self.asker == Asker::FlowCall => {
                let reply = match &reply {
                    SinkReply::Value(reply) => Ok(&reply[..]),
                    SinkReply::TooDeep => Err(Refusal::TooDeep { what: Payload::Reply }),
                    SinkReply::Unsupported(error) => Err(Refusal::to_encode(Payload::Reply, error)),
                    _ => Err(Refusal::other("cannot encode the reply")),
                };
                let now = self.shared.env.now();
                self.ledger().answer_call(reply, error.as_ref().map(|error| &*error.text), now)?;
                Vec::new()
            }
            // A runner drops the reply, so it need not be one that can be sent.
            Some(_) if self.asker == Asker::Runner => Vec::new(),
            Some(SinkReply::Value(reply)) => reply,
            Some(SinkReply::TooDeep) => return Err(Refusal::TooDeep { what: Payload::Reply }.into()),
            Some(SinkReply::Unsupported(error)) => return Err(Refusal::to_encode(Payload::Reply, &error).into()),
            _ if cause == Cause::Timer && is_undone => return self.undo(cause, access, Reply::None),
            _ if cause == Cause::Timer => return self.record_timer(access).map(|()| Then::Continue),
            _ => return Err(Unrecorded::failed("cannot encode the reply")),
        };
        if is_undone {
            return self.undo(cause, access, Reply::Value(reply));
        }
        let sends = self.scope.take();
        let write = match access {
            Access::Read if self.asker == Asker::Plain => None,
            // Neither a transient handler nor the run of a deleted entity may bring that entity back.
            Access::Write if !is_transient && !self.ledger().fires_deleted_run() => {
                let reply_is_read = self.asker != Asker::Runner;
                let reveals_state = (has_value && reply_is_read) || !sends.is_empty();
                let stores = if reveals_state { Stores::Revealed } else { Stores::Changed };
                Some(self.recorder().write(&reply, stores)?)
            }
            // The record only closes the guard.
            Access::Read | Access::Write => Some(self.recorder().write_without_change(&reply)?),
        };
        self.report(cause, write, Reply::Value(reply), sends);
        Ok(Then::Continue)
    }

    fn record_timer(&mut self, access: Access) -> Result<(), Unrecorded> {
        let sends = self.scope.take();
        match access {
            Access::Read => self.report(Cause::Timer, None, Reply::None, sends),
            Access::Write => self.record_hook(Cause::Timer, sends, Stores::Changed)?,
        }
        Ok(())
    }

    /// Passes the effects of a hook or a timer to the region. Without any, it gets no record, unless the state has to be stored.
    pub(super) fn record_hook(&mut self, cause: Cause, sends: Vec<Held>, stores: Stores) -> Result<(), Unrecorded> {
        let stores = if sends.is_empty() { stores } else { Stores::Revealed };
        let change = self.recorder().next_change(&[], stores)?;
        let has_effects = change.is_some() || !sends.is_empty() || self.ledger().has_own();
        let write = has_effects.then(|| self.recorder().next_write(change));
        // The region learns of each timer, because its handler may have changed a field that subscribers read.
        // It learns of each `on_stop`, so that it doesn't count a finished one as cut off.
        if has_effects || matches!(cause, Cause::Timer | Cause::Stop) {
            self.report(cause, write, Reply::None, sends);
        }
        Ok(())
    }

    /// Discards the changes and the sends of a handler that has returned `Err`.
    fn undo(&mut self, cause: Cause, access: Access, reply: Reply) -> Result<Then, Unrecorded> {
        // The reply to a write gets a record, so that the request does not run again.
        let has_record = (access == Access::Write && cause != Cause::Timer) || self.asker != Asker::Plain;
        self.ledger().undo();
        if has_record && let Reply::Value(reply) = &reply {
            self.recorder().seal_reply(reply)?;
        }
        drop(self.scope.take());
        let is_restored = access == Access::Read || self.recorder().restore_fields().map_err(Unrecorded::Broken)?;
        let write = has_record.then(|| self.recorder().next_write(None));
        self.report(cause, write, reply, Vec::new());
        Ok(if is_restored { Then::Continue } else { Then::Restart })
    }

    /// Passes the effects of a handler or a hook to the region.
    pub(super) fn report(&mut self, cause: Cause, write: Option<Write>, reply: Reply, sends: Vec<Held>) {
        if !sends.is_empty() {
            self.sends += 1;
        }
        let has_guard = std::mem::replace(&mut self.asker, Asker::Plain) != Asker::Plain;
        // The caller may ask for the outcome at once, and only a committed run is found.
        let is_guarded =
            has_guard || write.as_ref().is_some_and(|write| write.operations.iter().any(Operation::is_of_queue));
        let is_repeatable = self.scope.is_repeatable();
        self.host.report(Report::Handled(Handled { cause, write, reply, sends, is_guarded, is_repeatable }));
    }

    /// Answers a request without a record.
    pub(super) fn refuse(&mut self, cause: Cause, reply: Reply) {
        self.ledger().discard();
        let reply = match reply {
            // Stored work shows that the cluster has the level, so this node learns it soon. A runner then counts no failure.
            Reply::Refused(Refusal::RowsBelowLevel | Refusal::DataBelowLevel)
                if matches!(self.asker, Asker::Runner | Asker::FlowCall) =>
            {
                Reply::Full
            }
            reply => reply,
        };
        if may_move_group(cause, &reply, &*self.host) {
            self.shared.progress.ask_for_verdict();
        }
        self.report(cause, None, reply, Vec::new());
    }
}
