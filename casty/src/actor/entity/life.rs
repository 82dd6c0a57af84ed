//! The task that runs an entity's cell.

use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::{Instant, timeout};
use tracing::{Instrument, Span};

use super::blocking::CellFuture;
use super::data::Data;
use super::deep::WithStack;
use super::effects::HandlerError;
use super::guards::OpenGuard;
use super::instance::{AnyInstance, Next};
use super::measured::Measured;
use super::progress::CellScope;
use super::{Cause, CellCore, CellParts, HandlerOutcome, Host, Ledger, Reply, Report};
use crate::actor::mailbox::Received;
use crate::actor::{Access, ActorSystem, ByteTarget, DeadReason, Failure, scope};
use crate::base::{BoxError, Callers, RequestId, ReusableTimeout, deadline, label, line};
use crate::codec::fields::version_of;
use crate::ledger::Refusal;
use crate::state::{Layout, RecordedState, maps_in};

/// How long a cell that has to finish continues with its mailbox. The next instance gets the rest, so that `on_stop` has time.
const BACKLOG_MAX: Duration = Duration::from_secs(2);

/// After this many messages of timers, the next one waits until their effects are released. No window limits them.
const TICKS_AHEAD_MAX: u32 = 256;

/// A shorter handler is not the reason why callers give up.
const LONG_HANDLER: Duration = Duration::from_millis(1);

/// The region delivers a waiting repair at once, unless it has no room for it. A singleton then begins without it.
const REPAIR_ARRIVES_WITHIN: Duration = Duration::from_millis(100);

/// Why a cell ends without an error.
enum End {
    /// The region stopped the cell.
    Stopped,
    /// The region asked the cell to end, and the cell has handled its messages.
    Passivated,
}

/// A stored state that cannot be loaded.
pub(super) struct Unreadable {
    pub(super) why: BoxError,
    pub(super) state: Bytes,
}

/// A running instance of an entity, and its last recorded state.
pub(super) struct CellTask {
    pub(super) instance: Box<dyn AnyInstance>,
    pub(super) core: Arc<CellCore>,
    pub(super) scope: Arc<CellScope>,
    pub(super) host: Arc<dyn Host>,
    /// The version after the last record that the region received.
    pub(super) version: u64,
    /// The number of handlers that have sent messages.
    pub(super) sends: u64,
    /// The state after the last record.
    pub(super) recorded: RecordedState,
    /// Most entities have no maps and indexes.
    pub(super) data: Option<Box<Data>>,
    /// Whether only events may change the state.
    pub(super) has_events: bool,
    /// Whether the entity has state after the last record.
    pub(super) has_state: bool,
    pub(super) is_singleton: bool,
    /// Set if the stored state cannot be loaded. The actor then has the values of `new`, and the cell takes only an operator's repair.
    pub(super) unreadable: Option<Box<Unreadable>>,
    /// The entities that wait for the next `on_start`.
    pub(super) callers: Callers,
    /// The request whose handler is running.
    pub(super) current: Option<RequestId>,
    /// The message whose handler has passed the gate.
    passed: Option<&'static str>,
    /// The guard of the running or the next handler, until its report.
    pub(super) guard: Option<Box<OpenGuard>>,
    /// The number of deliveries that were taken out of the mailbox.
    pub(super) taken: u64,
    /// The messages of timers since their effects were last known to be released.
    ticks: u32,
    /// The version and the sends after the last of them.
    last_tick: (u64, u64),
    /// Whether the instance has begun to run. Otherwise it has nothing to stop. After a delete or for a guard, it begins with the next handler.
    pub(super) has_begun: bool,
    /// Whether no handler has run since the entity was woken.
    was_idle: bool,
    /// Whether the next messages wait because of the last handler itself, and not for a thread.
    is_behind: bool,
    /// Whether only a restart can undo the last handler.
    pub(super) must_restart: bool,
    /// Counts the messages. The cell yields to other tasks whenever this wraps around.
    handled: u8,
    /// When a cell that has to finish leaves the rest of its mailbox.
    finish_at: Option<Instant>,
}

/// Creates an instance from the entity's ledger, the route to the entity and the actor system of the node.
pub(super) type CreateInstance<'a> =
    &'a mut dyn FnMut(Ledger, Arc<dyn ByteTarget>, ActorSystem) -> Result<Box<dyn AnyInstance>, BoxError>;

impl CellTask {
    /// Creates an instance with its stored state, and spawns the task that runs it.
    pub(super) fn start(
        parts: CellParts,
        core: Arc<CellCore>,
        layout: Option<&'static Layout>,
        create: CreateInstance<'_>,
    ) -> Result<(), BoxError> {
        let _inside = core.env.clone().enter();
        // `new` and `Deserialize` are the user's code.
        let begins_later = parts.begins_with_repair || parts.begins_later && !parts.is_singleton;
        let task = std::panic::catch_unwind(AssertUnwindSafe(|| Self::new(parts, core, layout, create)));
        let task = task.unwrap_or_else(panicked)?;
        let (core, host) = (task.core.clone(), task.host.clone());
        let (may_block, threads) = (core.may_block.clone(), core.env.handler_threads());
        let run = WithStack::new(task.run(begins_later), core).boxed();
        // This future fits into the padding of tokio's task, so a box would only take memory.
        tokio::spawn(CellFuture::new(run, may_block, host, threads));
        Ok(())
    }

    fn new(
        parts: CellParts,
        core: Arc<CellCore>,
        layout: Option<&'static Layout>,
        create: CreateInstance<'_>,
    ) -> Result<Self, BoxError> {
        let CellParts {
            id,
            version,
            state,
            events,
            kept,
            held_maps,
            is_singleton,
            first_hook,
            callers,
            begins_with_repair,
            host,
            route,
            system,
            ..
        } = parts;
        let scope = Arc::new(CellScope::new(id, first_hook, core.progress.clone()));
        let mut instance = create(Ledger::new(scope.clone(), host.clone()), route, system)?;
        instance.ledger().may_have_waiters |= !instance.flows().is_empty();
        let layout = layout.unwrap_or(&Layout::NONE);
        let has_state = state.is_some();
        let declared = instance.declared();
        // Another version may have stored maps or indexed values, although this one has none.
        let is_of_other_version =
            kept.is_some() || state.as_deref().is_some_and(|it| version_of(it) != Some(layout.version));
        // After a rollback, an earlier version stores its indexed values beside a state of this version.
        let may_be_indexed = has_state && layout.version > 1;
        let needs_data = !declared.is_empty()
            || is_of_other_version
            || may_be_indexed && Data::has_indexed_values(&*host, &scope.id)?;
        let mut data = needs_data.then(|| {
            let stored = state.as_deref().map(maps_in).unwrap_or_default();
            Box::new(Data::new(host.clone(), scope.id.clone(), declared, layout, stored, held_maps))
        });
        let _maps = data.as_deref().map(Data::restoring);
        let mut restore =
            || state.as_ref().map_or(Ok(false), |state| core.deep.watch(|| instance.restore(state, &events)));
        let restored = std::panic::catch_unwind(AssertUnwindSafe(&mut restore)).unwrap_or_else(panicked);
        let mut unreadable = None;
        let mut is_current_version = match restored {
            Ok(is_current_version) => is_current_version,
            Err(error) if begins_with_repair && kept.is_none() => {
                unreadable = Some(Box::new(Unreadable { why: error, state: state.clone().unwrap_or_default() }));
                instance.restart(&scope.id, None, &[])?;
                false
            }
            Err(error) => return Err(error),
        };
        if data.as_mut().is_some_and(|data| !data.loaded(&mut *instance, state.as_deref().unwrap_or_default())) {
            if kept.is_some() {
                return Err("its `after_restore` has changed a map in the state of a newer version".into());
            }
            // The entries of a map must not be stored without the fields that have changed with it, so the next record has all.
            is_current_version = false;
        }
        let mut recorded =
            RecordedState::new(layout, (state, events), is_current_version, |saver| instance.save(saver))?;
        if let Some(kept) = kept {
            recorded.keep(kept);
        }
        let (has_events, sends, current, has_begun) = (layout.events.is_some(), 0, None, false);
        let mut task = Self {
            instance,
            core,
            scope,
            host,
            version,
            sends,
            recorded,
            data,
            has_events,
            has_state,
            is_singleton,
            unreadable,
            callers,
            current,
            passed: None,
            guard: None,
            taken: 0,
            ticks: 0,
            last_tick: (0, 0),
            has_begun,
            was_idle: true,
            is_behind: false,
            must_restart: false,
            handled: 0,
            finish_at: None,
        };
        task.set_has_state(has_state);
        task.watch_state();
        Ok(task)
    }

    /// Handles messages until the region stops or passivates the cell, or until the actor fails for good.
    ///
    /// Every idle entity has this future, so all work is in boxes that exist only while it is done.
    #[expect(clippy::manual_async_fn, reason = "an `async fn` keeps its arguments twice")]
    fn run(mut self, begins_later: bool) -> impl Future<Output = ()> {
        async move {
            let progress = self.core.progress.clone();
            let ended = tokio::select! {
                biased;
                () = progress.stopped() => Ok(Ok(End::Stopped)),
                ended = AssertUnwindSafe(self.handle_messages(begins_later)).catch_unwind() => ended,
            };
            Box::pin(self.end(ended)).await;
        }
    }

    async fn end(mut self, ended: std::thread::Result<Result<End, BoxError>>) {
        self.leave_gate();
        match ended.unwrap_or_else(panicked) {
            Ok(End::Passivated) => return self.passivate().await,
            Ok(End::Stopped) => {}
            Err(error) => self.end_after(&error),
        }
        if self.has_begun {
            self.run_on_stop_in_vain().await;
        }
    }

    /// Begins to run the instance.
    pub(super) async fn begin(&mut self) -> Result<(), BoxError> {
        if let Some(unreadable) = self.unreadable.take() {
            return Err(unreadable.why);
        }
        self.has_begun = true;
        self.run_on_start(self.is_singleton).await?;
        self.core.may_block.end();
        Ok(())
    }

    /// Lets a singleton take the repair that waits for it before it begins, because its `on_start` may fail until then.
    async fn begin_after_repair(&mut self) -> Result<Option<End>, BoxError> {
        if let Ok(Received::Batch) = timeout(REPAIR_ARRIVES_WITHIN, poll_fn(|cx| self.poll_next(cx))).await
            && let Some(end) = self.handle_fetched().await?
        {
            return Ok(Some(end));
        }
        if !self.has_begun {
            self.begin().await?;
        }
        Ok(None)
    }

    async fn handle_messages(&mut self, begins_later: bool) -> Result<End, BoxError> {
        if !begins_later {
            Box::pin(self.begin()).await?;
        } else if self.is_singleton
            && let Some(end) = Box::pin(self.begin_after_repair()).await?
        {
            return Ok(end);
        }
        loop {
            match poll_fn(|cx| self.poll_next(cx)).await {
                Received::Batch => {
                    self.was_idle = !self.is_behind;
                    if let Some(end) = Box::pin(self.handle_fetched()).await? {
                        return Ok(end);
                    }
                }
                Received::Signal => {
                    self.instance.take_signal();
                    // An `on_start` may have changed state or sent messages after the region asked.
                    if self.core.progress.has_come_to(self.version, self.sends) && !self.instance.is_busy() {
                        return Ok(End::Passivated);
                    }
                    self.host.report(Report::Stays);
                }
                Received::Closed if self.core.progress.is_finishing() => return Ok(End::Passivated),
                Received::Closed | Received::Stop => return Ok(End::Stopped),
            }
        }
    }

    /// Handles the fetched messages and the timers that are due, unless the cell has to end before.
    async fn handle_fetched(&mut self) -> Result<Option<End>, BoxError> {
        while self.handle_next().await? {
            self.leave_gate();
            self.core.may_block.end();
            if self.core.progress.is_finishing()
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

    /// Waits for messages, a signal, or a timer.
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Received> {
        if let Poll::Ready(received) = self.instance.poll_recv(cx) {
            return Poll::Ready(received);
        }
        self.is_behind = false;
        if let Some(data) = &self.data
            && let Some(version) = data.large_record()
            && self.core.progress.poll(cx, version, 0).is_ready()
        {
            data.committed(self.core.progress.committed());
        }
        if self.ticks >= TICKS_AHEAD_MAX
            && ready!(self.core.progress.poll(cx, self.last_tick.0, self.last_tick.1)).is_err()
        {
            return Poll::Ready(Received::Stop);
        }
        self.instance.poll_timers(cx).map(|()| Received::Batch)
    }

    /// Runs the next handler and passes its effects to the region. Returns false if no message is left.
    async fn handle_next(&mut self) -> Result<bool, BoxError> {
        if !self.has_begun
            && !self.ledger().fires_deleted_run()
            && let Some(callers) = self.instance.peek()
        {
            self.callers = callers;
            Box::pin(self.begin()).await?;
        }
        if self.ticks > 0 && self.core.progress.has_come_to(self.last_tick.0, self.last_tick.1) {
            self.ticks = 0;
        }
        let (with_timers, committed) =
            (self.ticks < TICKS_AHEAD_MAX && self.guard.is_none(), self.core.progress.committed());
        self.ledger().committed(committed);
        if let Some(data) = &self.data {
            data.committed(committed);
        }
        let Some(Next { cause, lineage, access, message, handler }) = self.instance.next(with_timers) else {
            let Some(guarded) = self.instance.next_guarded() else { return Ok(false) };
            return Box::pin(self.check_guard(guarded)).await.map(|()| true);
        };
        if let Some(gate) = self.host.gate()
            && !gate.try_enter(message)
        {
            // The group drains. If it moves, the cell is stopped here, and the next leader gets the request.
            Box::pin(gate.enter(message, &self.core.progress, self.taken + 1)).await;
        }
        self.passed = Some(message);
        let id = cause.request().unwrap_or_else(|| self.scope.next_hook());
        let mut waited = LONG_HANDLER;
        if !self.host.is_quick(message) {
            let began = Instant::now();
            self.core.may_block.begin(Some((id, message))).await;
            waited = began.elapsed().max(waited);
        }
        let is_tick = cause == Cause::Timer;
        self.taken += u64::from(!is_tick);
        let is_wanted = is_tick || !self.core.progress.take_cancelled(self.taken) && self.host.is_wanted(id);
        let has_room = || match access {
            Access::Read => is_tick || self.guard.is_some() || self.host.has_room(id),
            Access::Write => !is_tick || self.host.is_writable(),
        };
        if !is_wanted || !has_room() {
            // Dropping the handler drops its message. That is the user's code and may panic. It also puts the reply
            // `Stopped` into the sink, which must not be sent.
            let _ = std::panic::catch_unwind(AssertUnwindSafe(|| drop(handler)));
            drop(self.core.take_reply());
            if is_tick {
                self.core.env.dead_letters().record(DeadReason::NoRoom, message, || self.scope.id.to_string());
            } else if is_wanted {
                self.host.report(Report::Postponed(id));
            } else {
                let reason = if self.was_idle { Refusal::TooMuchWork } else { Refusal::GivenUp };
                self.refuse(cause, reason.into());
            }
            return Ok(true);
        }
        (self.current, self.was_idle) = (cause.request(), false);
        self.scope.begin(self.version, self.sends, id, lineage.to_callers());
        let handler = if let Some(request) = lineage.span() { traced(handler, request) } else { handler };
        let handler = AssertUnwindSafe(scope::enter(self.scope.clone(), handler)).catch_unwind();
        let (ended, took) = Measured::new(handler).await;
        self.is_behind = took.total > waited;
        let recorded = self.record_handler(cause, access, message, ended);
        if is_tick {
            (self.ticks, self.last_tick) = (self.ticks + 1, (self.version, self.sends));
        }
        let outcome = match &recorded {
            Ok(()) => HandlerOutcome::Answered,
            Err(HandlerError::Refused(_) | HandlerError::OutboxFull) => HandlerOutcome::Refused,
            Err(HandlerError::Failed(_) | HandlerError::Retried(_) | HandlerError::Broken(_)) => HandlerOutcome::Failed,
        };
        self.host.measure(message, outcome, took);
        self.current.take_if(|_| !matches!(recorded, Err(HandlerError::Broken(_))));
        let is_deleted = self.is_deleted();
        match recorded {
            Ok(()) if is_deleted => Box::pin(self.forget()).await?,
            // `Ctx::stop` does not end an entity. A new instance continues with the last record and the next message.
            Ok(()) if std::mem::take(&mut self.must_restart) || self.instance.stop_requested() => {
                Box::pin(self.restart()).await?
            }
            Ok(()) => {}
            Err(HandlerError::Failed(failure)) => Box::pin(self.handle_failure(cause, access, &failure)).await?,
            Err(HandlerError::Broken(error)) => return Err(error),
            Err(refusal) => Box::pin(self.handle_refusal(cause, refusal)).await?,
        }
        Ok(true)
    }

    /// Handles a failed handler: discards its changes and its messages, and restarts the actor from its last record.
    async fn handle_failure(&mut self, cause: Cause, access: Access, failure: &Failure) -> Result<(), BoxError> {
        tracing::error!(actor = %label(&self.instance.name()), entity = %label(&self.scope.id), panic = %line(&failure.reason), "a handler failed");
        drop(self.scope.take());
        self.ledger().discard();
        if self.is_of_runner() {
            self.refuse(cause, format!("the handler has failed: {}", line(&failure.reason)));
        } else {
            let write = (access == Access::Write && cause != Cause::Timer).then(|| self.next_write(None));
            self.report(cause, write, Reply::Failed, Vec::new());
        }
        let _ = std::panic::catch_unwind(AssertUnwindSafe(|| self.instance.on_error(failure)));
        self.restart().await
    }

    /// Handles changes that cannot be stored: discards them, and restarts the actor from its last record.
    async fn handle_refusal(&mut self, cause: Cause, refusal: HandlerError) -> Result<(), BoxError> {
        // The runner logs its own failures. A rush would log each of its calls, whose callers get the error.
        if !matches!(refusal, HandlerError::Retried(_) | HandlerError::OutboxFull) || cause == Cause::Timer {
            tracing::warn!(actor = %label(&self.instance.name()), entity = %label(&self.scope.id), refusal = %line(&refusal), "discarded the changes of a handler");
        }
        drop(self.scope.take());
        self.ledger().discard();
        let reply =
            if matches!(refusal, HandlerError::OutboxFull) { Reply::Full } else { Reply::Refused(refusal.to_string()) };
        self.report(cause, None, reply, Vec::new());
        self.restart().await
    }

    /// Restarts the actor from its last record.
    pub(super) async fn restart(&mut self) -> Result<(), BoxError> {
        let (state, records) = self.recorded.snapshot_and_events()?;
        let maps = self.data.as_deref().map(Data::restoring);
        self.instance.restart(&self.scope.id, state.as_ref(), records)?;
        drop(maps);
        self.watch_state();
        self.host.report(Report::Restarted);
        // The run of a deleted entity needs no `on_start`, which might store state.
        if self.has_begun { self.run_on_start(false).await } else { Ok(()) }
    }

    /// Replaces a deleted actor by a new one. Its `on_start` may store state, so it waits for the next message, except in a singleton.
    pub(super) async fn forget(&mut self) -> Result<(), BoxError> {
        self.has_begun = false;
        self.unreadable = None;
        self.ledger().drop_deferred();
        self.instance.restart(&self.scope.id, None, &[])?;
        let layout = self.recorded.layout();
        self.recorded = RecordedState::new(layout, (None, Vec::new()), false, |saver| self.instance.save(saver))?;
        self.watch_state();
        if self.is_singleton { self.begin().await } else { Ok(()) }
    }

    /// Ends the cell after an error. Refuses all requests that still wait.
    fn end_after(&mut self, error: &BoxError) {
        tracing::error!(actor = %label(&self.instance.name()), entity = %label(&self.scope.id), error = %line(&error), "stopped an entity, because it failed");
        let queued = self.instance.take_remaining();
        for request in self.current.take().into_iter().chain(queued) {
            self.refuse(
                Cause::Request(request),
                format!("cannot run the entity `{}`: {}", label(&self.scope.id), line(error)),
            );
        }
        self.host.report(Report::Gone);
    }
}

pub(super) fn panicked<T>(panic: Box<dyn std::any::Any + Send>) -> Result<T, BoxError> {
    Err(format!("the actor panicked: {}", Failure::from_panic(panic).reason).into())
}

/// Runs a handler in a span below that of its request.
#[cold]
fn traced<'a>(handler: BoxFuture<'a, ()>, request: &Span) -> BoxFuture<'a, ()> {
    handler.instrument(tracing::info_span!(target: "casty::request", parent: request, "handler")).boxed()
}
