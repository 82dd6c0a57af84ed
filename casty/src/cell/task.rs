//! The task of a cell. It takes one request or timer at a time, runs its handler, and reports the effects to the region.
//!
//! Between requests it starts, restarts and unloads the instance. A request can cause each of these, so they share this file.
//! Only this file touches the fields of [`CellTask`]. It lends some of them to the [`Recorder`] for one step.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::{Instant, timeout};

use super::access::{check_read, check_transient};
use super::deep::WithStack;
use super::hung::watched;
use super::inbox::Shared;
use super::instance::{AnyInstance, CreateInstance, Guarded, Next};
use super::last_sends::warn_of_loss;
use super::may_block::CellFuture;
use super::observed::observed;
use super::recorder::{Committed, Recorder, Records, Stores, Unrecorded, caught, panicked};
use super::scope::CellScope;
use super::states::{Begin, End, Kind, Pace, Phase, Then};
use super::unwinding::{hook_unwound, may_move_group, refusal_after, start_failed, unwound};
use super::{Cause, CellParts, Handled, HandlerOutcome, Host, Reply, Report, Undelivered, Write, last_sends};
use crate::actor::mailbox::Received;
use crate::actor::reply::SinkReply;
use crate::actor::scope::Held;
use crate::actor::system::stop_queue::STOP_MAX;
use crate::actor::{Access, DeadReason, Failure, Measured};
use crate::base::{BoxError, Callers, EntityId, Lineage, RequestId, ReusableTimeout, deadline, label, line};
use crate::codec::own::encode;
use crate::ledger::{
    Act, Asker, Beginning, Fate, Guard, Handlers, Ledger, NoTable, Operation, Owner, Payload, Refusal,
};
use crate::ledger::{Amended, Amendment, Replaced, Replacement, Stamp, Unreplaced, Verdict};
use crate::state::Layout;

/// How long a cell that has to finish continues with its mailbox. The next instance gets the rest, so that `on_stop` has time.
const BACKLOG_MAX: Duration = Duration::from_secs(2);

/// After this many messages of timers, the next one waits until their effects are released. No window limits them.
const TICKS_AHEAD_MAX: u32 = 256;

/// A shorter handler is not the reason why callers give up.
const LONG_HANDLER: Duration = Duration::from_millis(1);

/// The region delivers a waiting repair at once, unless it has no room for it. A singleton then begins without it.
const REPAIR_ARRIVES_WITHIN: Duration = Duration::from_millis(100);

/// A running instance of an entity, and its last recorded state.
pub(super) struct CellTask {
    instance: Box<dyn AnyInstance>,
    shared: Arc<Shared>,
    scope: Arc<CellScope>,
    host: Arc<dyn Host>,
    records: Records,
    kind: Kind,
    phase: Phase,
    pace: Pace,
    /// The number of handlers that have sent messages.
    sends: u64,
    /// The number of deliveries that were taken out of the mailbox.
    taken: u64,
    /// The entities that wait for the next `on_start`.
    callers: Callers,
    /// The request that has to be refused if the cell ends with an error now.
    current: Option<RequestId>,
    /// The kind of caller that waits for the running or the next handler. It is `Plain` again after the report.
    asker: Asker,
    /// The message whose handler has passed the gate.
    passed: Option<&'static str>,
    /// The messages of timers since their effects were last known to be released.
    ticks: u32,
    /// The version and the sends after the last of them.
    last_tick: (u64, u64),
    /// Counts the messages. The cell yields to other tasks whenever this wraps around.
    handled: u8,
    /// When a cell that has to finish leaves the rest of its mailbox.
    finish_at: Option<Instant>,
}

impl CellTask {
    /// Creates an instance with its stored state, and spawns the task that runs it.
    pub(super) fn start(
        parts: CellParts,
        shared: Arc<Shared>,
        layout: Option<&'static Layout>,
        handlers: &'static Handlers,
        create: CreateInstance<'_>,
    ) -> Result<(), BoxError> {
        let _inside = shared.env.clone().enter();
        let begin = match (parts.is_singleton, parts.begins_with_repair) {
            (true, true) => Begin::AfterRepair,
            (false, is_repair) if is_repair || parts.begins_later => Begin::WithFirstHandler,
            _ => Begin::AtOnce,
        };
        let task = caught(|| Self::new(parts, shared.clone(), layout.unwrap_or(&Layout::NONE), handlers, create))?;
        let host = task.host.clone();
        let may_block = shared.may_block.clone();
        let threads = shared.env.handler_threads();
        let run = WithStack::new(task.run(begin), shared).boxed();
        // This future fits into the padding of tokio's task, so a box would only take memory.
        tokio::spawn(CellFuture::new(run, may_block, host, threads));
        Ok(())
    }

    fn new(
        parts: CellParts,
        shared: Arc<Shared>,
        layout: &'static Layout,
        handlers: &'static Handlers,
        create: CreateInstance<'_>,
    ) -> Result<Self, BoxError> {
        let scope =
            Arc::new(CellScope::new(parts.id, parts.first_hook, shared.progress.clone(), Some(shared.env.clone())));
        let ledger = Ledger::new(scope.clone(), parts.host.clone(), handlers);
        let mut instance = create(ledger, parts.route, parts.system)?;
        let committed = Committed {
            version: parts.version,
            state: parts.state,
            events: parts.events,
            kept: parts.kept,
            held_maps: parts.held_maps,
            may_be_unreadable: parts.begins_with_repair,
        };
        let records = Records::load(committed, layout, &mut *instance, &shared)?;
        Ok(Self {
            instance,
            shared,
            scope,
            host: parts.host,
            records,
            kind: if parts.is_singleton { Kind::Singleton } else { Kind::Entity },
            phase: Phase::New,
            pace: Pace::Idle,
            sends: 0,
            taken: 0,
            callers: parts.callers,
            current: None,
            asker: Asker::Plain,
            passed: None,
            ticks: 0,
            last_tick: (0, 0),
            handled: 0,
            finish_at: None,
        })
    }

    fn id(&self) -> &EntityId {
        self.scope.id()
    }

    fn ledger(&mut self) -> &mut Ledger {
        self.instance.ledger()
    }

    #[inline]
    fn recorder(&mut self) -> Recorder<'_> {
        Recorder {
            records: &mut self.records,
            instance: &mut *self.instance,
            shared: &self.shared,
            host: &*self.host,
            id: self.scope.id(),
        }
    }

    /// Lets the ledger forget the records that are committed by now.
    #[inline]
    fn note_commits(&mut self) {
        let committed = self.shared.progress.committed();
        self.ledger().committed(committed);
    }

    // The loop.

    /// Handles messages until the region stops or passivates the cell, or until the actor fails for good.
    ///
    /// Every idle entity has this future, so all work is in boxes that exist only while it is done.
    #[expect(clippy::manual_async_fn, reason = "an `async fn` keeps its arguments twice")]
    fn run(mut self, begin: Begin) -> impl Future<Output = ()> {
        async move {
            let progress = self.shared.progress.clone();
            let ended = tokio::select! {
                biased;
                () = progress.stopped() => Ok(Ok(End::Stopped)),
                ended = AssertUnwindSafe(self.handle_messages(begin)).catch_unwind() => ended,
            };
            Box::pin(self.end(ended)).await;
        }
    }

    async fn handle_messages(&mut self, begin: Begin) -> Result<End, BoxError> {
        match begin {
            Begin::AtOnce => Box::pin(self.begin()).await?,
            Begin::WithFirstHandler => {}
            Begin::AfterRepair => {
                if let Some(end) = Box::pin(self.begin_after_repair()).await? {
                    return Ok(end);
                }
            }
        }
        loop {
            match poll_fn(|cx| self.poll_next(cx)).await {
                Received::Batch => {
                    if self.pace == Pace::Busy {
                        self.pace = Pace::Idle;
                    }
                    if let Some(end) = Box::pin(self.handle_fetched()).await? {
                        return Ok(end);
                    }
                }
                Received::Signal => {
                    self.instance.take_signal();
                    // An `on_start` may have changed state or sent messages after the region asked.
                    let is_settled = self.shared.progress.has_come_to(self.records.version(), self.sends);
                    let would_queue = self.instance.has_on_stop() && self.shared.env.stop_queue.is_backed_up();
                    if is_settled && !self.instance.is_busy() && !would_queue {
                        return Ok(End::Passivated);
                    }
                    self.host.report(Report::Stays);
                }
                Received::Closed if self.shared.progress.is_finishing() => return Ok(End::Passivated),
                Received::Closed | Received::Stop => return Ok(End::Stopped),
            }
        }
    }

    /// Waits for messages, a signal, or a timer.
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Received> {
        if let Poll::Ready(received) = self.instance.poll_recv(cx) {
            return Poll::Ready(received);
        }
        self.pace = Pace::Idle;
        // The entries of a record can take megabytes, and no message may come for minutes.
        if self.records.has_data()
            && let Some(version) = self.ledger().large_record()
            && self.shared.progress.poll(cx, version, 0).is_ready()
        {
            self.note_commits();
        }
        if self.ticks >= TICKS_AHEAD_MAX
            && ready!(self.shared.progress.poll(cx, self.last_tick.0, self.last_tick.1)).is_err()
        {
            return Poll::Ready(Received::Stop);
        }
        self.instance.poll_timers(cx).map(|()| Received::Batch)
    }

    /// Handles the fetched messages and the timers that are due, unless the cell has to end before.
    async fn handle_fetched(&mut self) -> Result<Option<End>, BoxError> {
        while self.handle_next().await? {
            self.leave_gate();
            self.shared.may_block.end();
            if self.shared.progress.awaits_verdict() && self.shared.progress.ends_after_verdict().boxed().await {
                return Ok(Some(End::Passivated));
            }
            if self.shared.progress.is_finishing()
                && *self.finish_at.get_or_insert_with(|| deadline(BACKLOG_MAX)) <= Instant::now()
            {
                return Ok(Some(End::Passivated));
            }
            self.handled = self.handled.wrapping_add(1);
            if self.handled == 0 {
                ReusableTimeout::default().yield_now().boxed().await;
            }
            if !self.instance.may_have_next() {
                break;
            }
        }
        Ok(None)
    }

    fn leave_gate(&mut self) {
        if let Some(message) = self.passed.take()
            && let Some(gate) = self.host.gate()
        {
            gate.leave(message);
        }
    }

    // Handlers.

    /// Runs the next handler and passes its effects to the region. Returns false if no message is left.
    async fn handle_next(&mut self) -> Result<bool, BoxError> {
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

    /// Passes the effects of a handler that has ended to the region.
    fn record_handler(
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
    fn record_hook(&mut self, cause: Cause, sends: Vec<Held>, stores: Stores) -> Result<(), Unrecorded> {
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

    /// Handles a failed handler: discards its changes and its messages, and restarts the actor from its last record.
    async fn handle_failure(&mut self, cause: Cause, access: Access, failure: &Failure) -> Result<(), BoxError> {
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
    fn has_lost_group(&self) -> bool {
        matches!(self.host.rows(), Err(NoTable::NotLeading))
    }

    /// Makes a request the next one again, because the first step of its run has failed. It will only store the run.
    #[cold]
    fn queue_again(&mut self, request: RequestId, lineage: Lineage, beginning: Beginning, why: &Unrecorded) {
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
    async fn handle_refusal(&mut self, cause: Cause, refusal: Unrecorded) -> Result<(), BoxError> {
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
    fn fall_back(&mut self, cause: Cause, refusal: Reply) {
        let Some(act) = self.ledger().take_fallback() else { return self.refuse(cause, refusal) };
        let now = self.shared.env.now();
        self.ledger().discard();
        let fate = self.ledger().act(act, now);
        match self.recorder().write_act(fate) {
            Ok(write) => self.report(cause, Some(write), Reply::Value(Vec::new()), Vec::new()),
            Err(why) => self.refuse(cause, why.to_reply()),
        }
    }

    /// Passes the effects of a handler or a hook to the region.
    fn report(&mut self, cause: Cause, write: Option<Write>, reply: Reply, sends: Vec<Held>) {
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
    fn refuse(&mut self, cause: Cause, reply: Reply) {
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

    // Requests with a guard.

    /// Carries out the verdict on a guard. If its request has a handler, that becomes the next one.
    async fn handle_guard(&mut self, Guarded { request, lineage, guard }: Guarded) -> Result<(), BoxError> {
        let cause = Cause::Request(request);
        self.current = Some(request);
        if !matches!(*guard, Guard::Put(_)) {
            self.records.check_readable()?;
        }
        let mut verdict = self.judge(&guard);
        // `on_start` may fail, and the answer to a flow must be stored all the same.
        if self.phase == Phase::New
            && let Ok(Verdict::Run(opening)) = &mut verdict
            && let Some(act) = opening.take_fallback()
        {
            verdict = Ok(Verdict::Act(act));
        }
        // `on_start` may store state. It has waited, so that a late duplicate does not bring a deleted entity back.
        if self.phase == Phase::New
            && let Ok(Verdict::Run(opening)) = &verdict
            && (self.records.has_state() || !opening.continues_deleted_run())
        {
            self.ledger().start_before(opening);
            self.callers = lineage.to_callers();
            self.begin().await?;
            self.ledger().discard();
            // The hook may have changed the row of the guard.
            verdict = self.judge(&guard);
        }
        self.current = None;
        self.asker = if matches!(*guard, Guard::Key(_)) { Asker::Keyed } else { Asker::Runner };
        let lineage = match &verdict {
            Ok(Verdict::Run(opening)) => self.ledger().lineage_of(&guard, opening).unwrap_or(lineage),
            _ => lineage,
        };
        let reply = match verdict {
            Ok(Verdict::Run(mut opening)) => match self.queue_handler(request, lineage, opening.tag, &opening.body) {
                Ok(()) => {
                    self.asker = self.ledger().open(opening);
                    // The loop runs the handler next. That poll has a large stack, if the message needs one.
                    if self.shared.deep.get() {
                        tokio::task::yield_now().await;
                    }
                    return Ok(());
                }
                Err(why) => match opening.take_fallback() {
                    Some(act) => return self.act(cause, act).await,
                    None => Reply::Refused(why),
                },
            },
            Ok(Verdict::Act(act)) => return self.act(cause, act).await,
            Ok(Verdict::Rewrite) => return self.rewrite(cause),
            Ok(Verdict::Replace(replacement, amendment, stamp)) => {
                return self.replace(cause, replacement, amendment, stamp).await;
            }
            Ok(Verdict::Stamp) => Reply::Value(encode(&self.records.stamp()?)?),
            Ok(Verdict::Closed(closed)) => closed.into(),
            Err(why) => Reply::Refused(why),
        };
        self.answer_guard(cause, None, reply);
        Ok(())
    }

    fn judge(&mut self, guard: &Guard) -> Result<Verdict, Refusal> {
        self.note_commits();
        self.instance.ledger().judge(guard, &|| self.shared.env.now())
    }

    /// Makes a message the next one, such as that of a guard which holds.
    fn queue_handler(&mut self, request: RequestId, lineage: Lineage, tag: u32, body: &[u8]) -> Result<(), Refusal> {
        match self.instance.push(request, lineage, tag, body) {
            Ok(()) => Ok(()),
            Err(Undelivered::Malformed(error)) => Err(Refusal::to_decode(Payload::Message, &error)),
            Err(Undelivered::Panicked(panic)) => Err(Refusal::DecoderPanicked(panic)),
            Err(other) => unreachable!("only a mailbox refuses a message as {other:?}"),
        }
    }

    /// Answers a request with a guard for which no handler has run.
    fn answer_guard(&mut self, cause: Cause, write: Option<Write>, reply: Reply) {
        self.taken += 1;
        match write {
            Some(write) => self.report(cause, Some(write), reply, Vec::new()),
            None => self.refuse(cause, reply),
        }
    }

    async fn act(&mut self, cause: Cause, act: Act) -> Result<(), BoxError> {
        let now = self.shared.env.now();
        let fate = self.ledger().act(act, now);
        match self.recorder().write_act(fate) {
            Ok(write) => {
                self.answer_guard(cause, Some(write), Reply::Value(Vec::new()));
                if fate == Fate::Deleted {
                    self.forget().await?;
                }
            }
            Err(why) => self.answer_guard(cause, None, why.to_reply()),
        }
        Ok(())
    }

    /// Stores the state and the indexed values, without running a hook.
    fn rewrite(&mut self, cause: Cause) -> Result<(), BoxError> {
        match self.recorder().rewrite() {
            Ok(write) => self.answer_guard(cause, Some(write), Reply::Value(Vec::new())),
            Err(why) => {
                self.answer_guard(cause, None, why.to_reply());
                // The attempt has taken the changes out of the maps.
                if !self.recorder().restore_fields()? {
                    return Err(why.into());
                }
            }
        }
        Ok(())
    }

    /// Applies an operator's replacement in one record, and continues with a new actor.
    async fn replace(
        &mut self,
        cause: Cause,
        replacement: Replacement,
        amendment: Option<Box<Amendment>>,
        stamp: Option<Stamp>,
    ) -> Result<(), BoxError> {
        let is_conditional = amendment.is_some() || stamp.is_some();
        let reply = |replaced: Replaced| {
            let reply = if is_conditional { encode::<Amended>(&Some(replaced)) } else { encode(&replaced) };
            Reply::Value(reply.unwrap_or_default())
        };
        let replaced = caught(|| self.recorder().replaced_state(&replacement, amendment.as_deref(), stamp));
        let (state, changed) = match replaced {
            Ok(Some(replaced)) => replaced,
            Ok(None) => {
                self.answer_guard(cause, None, Reply::Value(encode::<Amended>(&None).unwrap_or_default()));
                return Ok(());
            }
            Err(why) => {
                self.answer_guard(cause, None, reply(Err(Unreplaced(why.to_string()))));
                return Ok(());
            }
        };
        match caught(|| self.recorder().replace(&state)) {
            Ok(write) => {
                self.answer_guard(cause, Some(write), reply(Ok(changed)));
                self.host.report(Report::Restarted);
                if self.phase == Phase::Running { self.begin().await } else { Ok(()) }
            }
            Err(why) => {
                self.answer_guard(cause, None, reply(Err(Unreplaced(why.to_string()))));
                self.restart().await
            }
        }
    }

    // The begin of an actor.

    /// Begins to run the actor.
    async fn begin(&mut self) -> Result<(), BoxError> {
        self.records.check_readable()?;
        self.phase = Phase::Running;
        self.run_on_start(if self.kind == Kind::Singleton { Stores::Revealed } else { Stores::Changed }).await?;
        if self.kind == Kind::Singleton {
            self.host.singleton_started();
        }
        self.shared.may_block.end();
        Ok(())
    }

    async fn begin_after_repair(&mut self) -> Result<Option<End>, BoxError> {
        if let Ok(Received::Batch) = timeout(REPAIR_ARRIVES_WITHIN, poll_fn(|cx| self.poll_next(cx))).await
            && let Some(end) = self.handle_fetched().await?
        {
            return Ok(Some(end));
        }
        if self.phase == Phase::New {
            self.begin().await?;
        }
        Ok(None)
    }

    /// Restarts the actor from its last record.
    async fn restart(&mut self) -> Result<(), BoxError> {
        self.recorder().restart()?;
        self.host.report(Report::Restarted);
        match self.phase {
            Phase::Running => self.run_on_start(Stores::Changed).await,
            // The run of a deleted entity needs no `on_start`, which might store state.
            Phase::New => Ok(()),
        }
    }

    /// Replaces a deleted actor by a new one.
    async fn forget(&mut self) -> Result<(), BoxError> {
        self.phase = Phase::New;
        self.recorder().forget()?;
        match self.kind {
            Kind::Singleton => self.begin().await,
            // Its `on_start` may store state, so it waits for the next message.
            Kind::Entity => Ok(()),
        }
    }

    /// Runs `on_start`, whose record precedes every reply.
    async fn run_on_start(&mut self, stores: Stores) -> Result<(), BoxError> {
        let callers = self.callers.take();
        self.note_commits();
        self.ledger().begin_start();
        let has_hook = if let Some(started) = self.instance.on_start() {
            // If the cell stops while it waits for a thread, `on_stop` must not run.
            self.phase = Phase::New;
            self.shared.may_block.begin(&self.scope, None).await;
            self.phase = Phase::Running;
            self.scope.begin(self.records.version(), self.sends, self.scope.next_hook(), callers, "on_start");
            let started = observed(started, &Lineage::default(), &self.scope, &*self.host, &self.shared.env);
            match watched(started, &self.scope, &*self.host).await {
                Ok(started) => started.map_err(start_failed)?,
                Err(panic) => return Err(hook_unwound("on_start", panic)),
            }
            true
        } else {
            false
        };
        if self.instance.existence().is_deleted {
            return Err("on_start has called `ctx.delete()`; delete the entity in a handler".into());
        }
        if has_hook && stores == Stores::Changed && !self.records.has_state() {
            self.ledger().defer_reminders().map_err(start_failed)?;
        }
        if has_hook || stores != Stores::Changed {
            self.record_hook(Cause::Start, self.scope.take(), stores).map_err(|why| match why {
                // The function of an index has read it. The type of this error lets the group move.
                Unrecorded::Refused(Refusal::NewerEntry(entry)) => entry.into(),
                why => start_failed(why),
            })?;
        }
        self.ledger().end_start();
        Ok(())
    }

    // The end of the cell.

    async fn end(mut self, ended: std::thread::Result<Result<End, BoxError>>) {
        self.leave_gate();
        match ended.unwrap_or_else(|panic| Err(panicked(panic))) {
            Ok(End::Passivated) => return self.passivate().await,
            Ok(End::Stopped) => {}
            Err(error) => self.end_after(&error),
        }
        if self.phase == Phase::Running {
            self.run_on_stop_in_vain().await;
        }
    }

    /// Ends the cell after an error. Refuses all requests that still wait.
    fn end_after(&mut self, error: &BoxError) {
        if !self.has_lost_group() {
            tracing::error!(
                target: "casty::cell::task",
                actor = %label(&self.instance.name()),
                entity = %label(self.id()),
                error = %line(&error),
                "stopped an entity, because it failed"
            );
        }
        let why = refusal_after(error, self.id());
        if matches!(why, Refusal::NewerEntry(_)) {
            // The group should move even if no request waits, as for a singleton.
            self.refuse(Cause::Start, Reply::Refused(why.clone()));
        }
        let queued = self.instance.take_remaining();
        for request in self.current.take().into_iter().chain(queued) {
            self.refuse(Cause::Request(request), Reply::Refused(why.clone()));
        }
        self.host.report(Report::Gone);
    }

    /// Stops the instance and then reports [`Report::Gone`]. Until then, new requests wait, and the entity is not loaded again.
    async fn passivate(mut self) {
        // The next leader gets a request whose guard was checked, and whose handler has not run.
        self.asker = Asker::Plain;
        self.ledger().discard();
        let before = self.records.version();
        let ran = self.run_on_stop(End::Passivated).await;
        let sends = self.last_sends();
        // A run that `on_stop` woke would load the entity again, which would stop again, without end.
        self.ledger().wake_none();
        let recorded = match ran {
            Ok(false) => Ok(()),
            Ok(true) => caught(|| Ok(self.record_hook(Cause::Stop, sends, Stores::Changed)?)),
            Err(why) => Err(why),
        };
        let Self { scope, instance, shared, host, records, .. } = self;
        let actor = instance.name();
        let version = records.version();
        // A `Drop` is the user's code, and may panic.
        let _ = catch_unwind(AssertUnwindSafe(|| drop(instance)));
        // The region has counted the cells that it stopped. After the report, it stops this one without counting it.
        if recorded.is_err() && shared.progress.incarnation().is_some() {
            shared.env.count_failure();
            host.lost_on_stop();
        }
        host.report(Report::Gone);
        if let Err(why) = recorded {
            warn_of_loss(actor, scope.id(), &why);
        } else if version > before && poll_fn(|cx| shared.progress.poll(cx, version, 0)).await.is_err() {
            warn_of_loss(actor, scope.id(), &"this node no longer leads the entity's group");
        }
    }

    /// Runs `on_stop` when nothing can be committed any more. Its sends go to dead letters.
    async fn run_on_stop_in_vain(&mut self) {
        // These belong to a handler that was cancelled. It runs again on the next leader.
        drop(self.scope.take());
        self.ledger().discard();
        let ran = self.run_on_stop(End::Stopped).await;
        let has_sent = !self.last_sends().is_empty() || self.ledger().has_own();
        let mut is_unchanged =
            || caught(|| Ok(self.recorder().next_change(&[], Stores::Changed)?)).is_ok_and(|change| change.is_none());
        let why = match ran {
            Ok(true) if has_sent || !is_unchanged() => {
                "the entity has failed, or this node no longer leads its group".into()
            }
            Ok(_) => return,
            Err(panic) => panic,
        };
        warn_of_loss(self.instance.name(), self.id(), &why);
    }

    /// Runs `on_stop`. Returns whether the actor has one, or why it has not finished. The wait for a thread does not
    /// count towards its time.
    async fn run_on_stop(&mut self, end: End) -> Result<bool, BoxError> {
        if self.phase == Phase::New {
            return Ok(false);
        }
        let Some(stopped) = self.instance.on_stop() else { return Ok(false) };
        self.shared.may_block.begin(&self.scope, None).await;
        self.scope.begin(self.records.version(), self.sends, self.scope.next_hook(), None, "on_stop");
        let stopped = observed(stopped, &Lineage::default(), &self.scope, &*self.host, &self.shared.env);

        let hook = pin!(watched(stopped, &self.scope, &*self.host));
        let ended = match end {
            End::Passivated => self.shared.env.stop_queue.run(hook, || self.host.extended_on_stop()).await,
            // No request waits for this instance.
            End::Stopped => Some(hook.await),
        };
        match ended {
            Some(Ok(())) => Ok(true),
            Some(Err(panic)) => Err(format!("on_stop panicked: {}", Failure::from_panic(panic).reason).into()),
            None => Err(format!("on_stop was cancelled, because it took more than {STOP_MAX:?}").into()),
        }
    }

    fn last_sends(&self) -> Vec<Held> {
        last_sends::watched(self.scope.take(), &self.shared.env, self.id())
    }
}
