//! Runs one handler: it waits for the gate, a thread and room, and then acts on the outcome.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use tokio::time::Instant;

use super::{CellTask, TICKS_AHEAD_MAX};
use crate::actor::{Access, DeadReason, Measured};
use crate::base::{BoxError, Lineage, RequestId};
use crate::cell::access::check_read;
use crate::cell::hung::watched;
use crate::cell::instance::Next;
use crate::cell::observed::observed;
use crate::cell::recorder::Unrecorded;
use crate::cell::states::{Pace, Phase, Then};
use crate::cell::{Cause, HandlerOutcome, Reply, Report, Undelivered};
use crate::ledger::{Asker, Payload, Refusal};

/// A shorter handler is not the reason why callers give up.
const LONG_HANDLER: Duration = Duration::from_millis(1);

impl CellTask {
    /// Runs the next handler and passes its effects to the region. Returns false if no message is left.
    pub(super) async fn handle_next(&mut self) -> Result<bool, BoxError> {
        // The run of a deleted entity needs no `on_start`, which might store state.
        if self.phase == Phase::New
            && !self.ledger().fires_deleted_run()
            && let Some(callers) = self.instance.peek()
        {
            self.callers = callers;
            Box::pin(self.begin()).await?;
        }
        if self.ticks > 0 && self.shared.progress.has_come_to(self.last_tick.0, self.last_tick.1) {
            self.ticks = 0;
        }
        self.note_commits();
        // No timer may come between the verdict on a guard and its handler.
        let with_timers = self.ticks < TICKS_AHEAD_MAX && self.asker == Asker::Plain;
        let Some(Next { cause, lineage, access, is_transient, message, handler }) = self.instance.next(with_timers)
        else {
            let Some(guarded) = self.instance.next_guarded() else { return Ok(false) };
            Box::pin(self.handle_guard(guarded)).await?;
            return Ok(true);
        };
        // A transient handler is answered like a read, unless a record has to close its guard.
        let access = if is_transient && self.asker == Asker::Plain { Access::Read } else { access };
        if let Some(gate) = self.host.gate()
            && !gate.try_enter(message)
        {
            // The group drains. If it moves, the cell is stopped here, and the next leader gets the request.
            Box::pin(gate.enter(message, &self.shared.progress, self.taken + 1)).await;
        }
        self.passed = Some(message);
        let id = cause.request().unwrap_or_else(|| self.scope.next_hook());
        let mut waited = LONG_HANDLER;
        if !self.host.is_quick(message) {
            let began = Instant::now();
            self.shared.may_block.begin(&self.scope, Some((id, message))).await;
            waited = began.elapsed().max(waited);
        }
        if access == Access::Write
            && let Some(room) = self.host.room_for_write()
        {
            room.await;
        }
        let is_tick = cause == Cause::Timer;
        if !is_tick {
            self.taken += 1;
        }
        let is_wanted = is_tick || !self.shared.progress.take_cancelled(self.taken);
        let has_room = || match access {
            // The reply to a request with a guard is small, and its verdict would not hold after a delay.
            Access::Read => is_tick || self.asker != Asker::Plain || self.host.has_room(id),
            // The region has checked the disk for a request.
            Access::Write => !is_tick || self.host.is_writable(),
        };
        if !is_wanted || !has_room() {
            // Dropping the handler drops its message. That is the user's code and may panic. It also puts the reply
            // `Stopped` into the sink, which must not be sent.
            let _ = catch_unwind(AssertUnwindSafe(|| drop(handler)));
            drop(self.shared.take_reply());
            if is_tick {
                self.shared.env.dead_letters().record(DeadReason::NoRoom, message, || self.id().to_string());
            } else if is_wanted {
                self.host.report(Report::Postponed(id));
            } else {
                let why = if self.pace == Pace::Idle { Refusal::TooMuchWork } else { Refusal::GivenUp };
                self.refuse(cause, Reply::Refused(why));
            }
            return Ok(true);
        }
        self.current = cause.request();
        self.scope.begin(self.records.version(), self.sends, id, lineage.to_callers(), message);
        let handler = observed(handler, &lineage, &self.scope, &*self.host, &self.shared.env);
        let handler = watched(handler, &self.scope, &*self.host);
        let (ended, took) = Measured::new(handler).await;
        self.pace = if took.total > waited { Pace::Behind } else { Pace::Busy };
        let recorded = self.record_handler(cause, access, is_transient, message, ended);
        if is_tick {
            self.ticks += 1;
            self.last_tick = (self.records.version(), self.sends);
        }
        let outcome = match &recorded {
            Ok(_) => HandlerOutcome::Answered,
            Err(Unrecorded::Refused(_) | Unrecorded::OutboxFull) => HandlerOutcome::Refused,
            Err(Unrecorded::Failed(_) | Unrecorded::Retried(_) | Unrecorded::Broken(_)) => HandlerOutcome::Failed,
        };
        self.host.measure(message, outcome, took);
        if let Err(Unrecorded::Broken(error)) = recorded {
            // The end of the cell refuses the current request.
            return Err(error);
        }
        self.current = None;
        if let Err(why) = &recorded
            && let Some(beginning) = self.ledger().take_beginning()
        {
            self.queue_again(id, lineage, beginning, why);
            return Box::pin(self.restart()).await.map(|()| true);
        }
        match recorded {
            Ok(_) if self.instance.existence().is_deleted => Box::pin(self.forget()).await?,
            // `Ctx::stop` does not end an entity. A new instance continues with the last record and the next message.
            Ok(then) if then == Then::Restart || self.instance.stop_requested() => Box::pin(self.restart()).await?,
            Ok(_) => {}
            Err(Unrecorded::Failed(failure)) => Box::pin(self.handle_failure(cause, access, &failure)).await?,
            // A read has changed nothing. A restart would cost the other handlers their timers and transient fields.
            Err(Unrecorded::Refused(why @ Refusal::NewerEntry(_)))
                if access == Access::Read && !is_transient && check_read(&mut *self.instance).is_ok() =>
            {
                drop(self.scope.take());
                self.fall_back(cause, Reply::Refused(why));
            }
            Err(refusal) => Box::pin(self.handle_refusal(cause, refusal)).await?,
        }
        Ok(true)
    }

    /// Makes a message the next one, such as that of a guard which holds.
    pub(super) fn queue_handler(
        &mut self,
        request: RequestId,
        lineage: Lineage,
        tag: u32,
        body: &[u8],
    ) -> Result<(), Refusal> {
        match self.instance.push(request, lineage, tag, body) {
            Ok(()) => Ok(()),
            Err(Undelivered::Malformed(error)) => Err(Refusal::to_decode(Payload::Message, &error)),
            Err(Undelivered::Panicked(panic)) => Err(Refusal::DecoderPanicked(panic)),
            Err(other) => unreachable!("only a mailbox refuses a message as {other:?}"),
        }
    }
}
