//! Discards a handler that has failed or whose changes cannot be stored, and answers its request.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::CellTask;
use crate::actor::{Access, Failure};
use crate::base::{BoxError, Lineage, RequestId, label, line};
use crate::cell::instance::Guarded;
use crate::cell::recorder::Unrecorded;
use crate::cell::{Cause, Reply};
use crate::ledger::{Asker, Beginning, Guard, NoTable, Refusal};

impl CellTask {
    /// Handles a failed handler: discards its changes and its messages, and restarts the actor from its last record.
    pub(super) async fn handle_failure(
        &mut self,
        cause: Cause,
        access: Access,
        failure: &Failure,
    ) -> Result<(), BoxError> {
        self.note_panic(failure);
        drop(self.scope.take());
        match self.asker {
            // The guard stays open, and the runner tries again.
            Asker::Runner | Asker::FlowCall => {
                self.fall_back(cause, Reply::Refused(Refusal::HandlerFailed(line(&failure.reason).to_string())));
            }
            Asker::Plain | Asker::Keyed => {
                self.ledger().discard();
                // With a record, a router that repeats the request gets the same answer.
                let has_record = access == Access::Write && cause != Cause::Timer;
                let write = has_record.then(|| self.recorder().next_write(None));
                self.report(cause, write, Reply::Failed, Vec::new());
            }
        }
        self.restart().await
    }

    fn note_panic(&mut self, failure: &Failure) {
        if self.has_lost_group() {
            return;
        }
        tracing::error!(
            target: "casty::cell::task",
            actor = %label(&self.instance.name()),
            entity = %label(self.id()),
            panic = %line(&failure.reason),
            "a handler failed"
        );
        self.host.panicked(self.id());
        let _ = catch_unwind(AssertUnwindSafe(|| self.instance.on_error(failure)));
    }

    /// Returns whether this node no longer leads the entity. Its maps then cannot be read, and the next leader gets its requests.
    pub(super) fn has_lost_group(&self) -> bool {
        matches!(self.host.rows(), Err(NoTable::NotLeading))
    }

    /// Makes a request the next one again, because the first step of its run has failed. It will only store the run.
    #[cold]
    pub(super) fn queue_again(&mut self, request: RequestId, lineage: Lineage, beginning: Beginning, why: &Unrecorded) {
        if let Unrecorded::Failed(failure) = why {
            self.note_panic(failure);
        }
        drop(self.scope.take());
        self.asker = Asker::Plain;

        match beginning {
            Beginning::Keyed(guard) => {
                self.instance.push_guarded(Guarded { request, lineage, guard: Box::new(Guard::Key(guard)) });
            }
            Beginning::Plain(message) => {
                if let Err(why) = self.queue_handler(request, lineage, message.tag(), &message.body) {
                    return self.refuse(Cause::Request(request), Reply::Refused(why));
                }
            }
        }
        // It is still the same delivery.
        self.taken -= 1;
    }

    /// Handles changes that cannot be stored: discards them, and restarts the actor from its last record.
    pub(super) async fn handle_refusal(&mut self, cause: Cause, refusal: Unrecorded) -> Result<(), BoxError> {
        // The runner logs its own failures. A rush would log each of its calls, whose callers get the error.
        let is_rush = matches!(refusal, Unrecorded::OutboxFull | Unrecorded::Refused(Refusal::QueueFull { .. }));
        if !is_rush && !matches!(refusal, Unrecorded::Retried(_)) || cause == Cause::Timer {
            tracing::warn!(
                target: "casty::cell::task",
                actor = %label(&self.instance.name()),
                entity = %label(self.id()),
                refusal = %line(&refusal),
                "discarded the changes of a handler"
            );
        }
        drop(self.scope.take());
        self.fall_back(cause, refusal.to_reply());
        self.restart().await
    }

    /// Refuses the request of a discarded handler. If it has brought the answer to a flow, that answer is stored instead.
    pub(super) fn fall_back(&mut self, cause: Cause, refusal: Reply) {
        let Some(act) = self.ledger().take_fallback() else { return self.refuse(cause, refusal) };
        let now = self.shared.env.now();
        self.ledger().discard();
        let fate = self.ledger().act(act, now);
        match self.recorder().write_act(fate) {
            Ok(write) => self.report(cause, Some(write), Reply::Value(Vec::new()), Vec::new()),
            Err(why) => self.refuse(cause, why.to_reply()),
        }
    }
}
