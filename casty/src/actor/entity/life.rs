//! The task that runs an entity's cell.

use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::timeout;

use super::blocking::CellFuture;
use super::deep::WithStack;
use super::instance::{AnyInstance, Next};
use super::measured::Measured;
use super::progress::CellScope;
use super::{
    Cause, CellCore, CellParts, EFFECT_BYTES_MAX, GIVEN_UP, Handled, HandlerOutcome, Host, Reply, Report,
    SNAPSHOT_BYTES_MAX, TOO_MUCH_WORK, Write,
};
use crate::actor::mailbox::Received;
use crate::actor::reply::SinkReply;
use crate::actor::scope::Held;
use crate::actor::{Access, ActorSystem, ByteTarget, Failure, Payload, Refusal, scope};
use crate::base::{BoxError, EntityId, RequestId, label, line, spawn_boxed};
use crate::state::Layout;
use crate::state::{Emitted, EmittedEvents, RecordError, RecordLimits, RecordedState};

/// How many messages a cell handles before it yields to other tasks.
const BUDGET: u32 = 256;

/// How long `on_stop` may run when an entity is passivated. New requests for the entity wait meanwhile.
const STOP_MAX: Duration = Duration::from_secs(5);

/// Why a cell ends without an error.
enum End {
    /// The region stopped the cell.
    Stopped,
    /// The region asked the cell to end, and the cell has handled its messages.
    Passivated,
}

/// A running instance of an entity, and its last recorded state.
pub(super) struct CellTask {
    id: EntityId,
    /// The wire name of the actor.
    actor: &'static str,
    instance: Box<dyn AnyInstance>,
    core: Arc<CellCore>,
    scope: Arc<CellScope>,
    host: Arc<dyn Host>,
    /// The version after the last record that the region received.
    version: u64,
    /// The number of handlers that have sent messages.
    sends: u64,
    /// The state after the last record.
    recorded: RecordedState,
    /// Whether only events may change the state.
    has_events: bool,
    /// The request whose handler is running.
    current: Option<RequestId>,
    /// The number of deliveries that were taken out of the mailbox.
    taken: u64,
    /// Whether the instance has begun to run. Otherwise it has nothing to stop.
    has_begun: bool,
    /// Whether no handler has run since the entity was woken.
    was_idle: bool,
}

/// Creates an instance from the entity's id, the route to the entity and the actor system of the node.
pub(super) type CreateInstance<'a> =
    &'a mut dyn FnMut(&EntityId, Arc<dyn ByteTarget>, ActorSystem) -> Result<Box<dyn AnyInstance>, BoxError>;

impl CellTask {
    /// Creates an instance with its stored state, and spawns the task that runs it.
    pub(super) fn start(
        parts: CellParts,
        core: Arc<CellCore>,
        actor: &'static str,
        layout: Option<&'static Layout>,
        create: CreateInstance<'_>,
    ) -> Result<(), BoxError> {
        let _inside = core.env.clone().enter();
        // `new` and `Deserialize` are the user's code.
        let task = std::panic::catch_unwind(AssertUnwindSafe(|| Self::new(parts, core, actor, layout, create)));
        let task = task.map_err(|panic| format!("the actor panicked: {}", Failure::from_panic(panic).reason))??;
        let (deep, host, threads) = (task.core.deep.clone(), task.host.clone(), task.core.env.handler_threads());
        let may_block = task.core.may_block.clone();
        spawn_boxed(CellFuture::new(WithStack::new(task.run(), deep).boxed(), may_block, host, threads));
        Ok(())
    }

    fn new(
        parts: CellParts,
        core: Arc<CellCore>,
        actor: &'static str,
        layout: Option<&'static Layout>,
        create: CreateInstance<'_>,
    ) -> Result<Self, BoxError> {
        let CellParts { id, version, state, events, host, route, system } = parts;
        let mut instance = create(&id, route, system)?;
        let is_current_version = match &state {
            Some(state) => core.deep.watch(|| instance.restore(state, &events))?,
            None => false,
        };
        let layout = layout.unwrap_or(&Layout::NONE);
        let recorded = RecordedState::new(layout, (state, events), is_current_version, |saver| instance.save(saver))?;
        let scope = Arc::new(CellScope::new(id.clone(), core.progress.clone()));
        let (has_events, sends, current, has_begun) = (layout.events.is_some(), 0, None, false);
        let mut task = Self {
            id,
            actor,
            instance,
            core,
            scope,
            host,
            version,
            sends,
            recorded,
            has_events,
            current,
            taken: 0,
            has_begun,
            was_idle: true,
        };
        task.watch_state();
        Ok(task)
    }

    /// Handles messages until the region stops or passivates the cell, or until the actor fails for good.
    async fn run(mut self) {
        let core = self.core.clone();
        let ended = tokio::select! {
            biased;
            () = core.progress.stopped() => Ok(Ok(End::Stopped)),
            ended = AssertUnwindSafe(self.handle_messages()).catch_unwind() => ended,
        };
        let panicked = |panic| Err(format!("the actor panicked: {}", Failure::from_panic(panic).reason).into());
        match ended.unwrap_or_else(panicked) {
            Ok(End::Passivated) => return self.passivate().await,
            Ok(End::Stopped) => {}
            Err(error) => self.end_after(&error),
        }
        if self.has_begun {
            self.run_on_stop().await;
        }
    }

    /// Stops the instance and then reports [`Report::Gone`]. Until then, new requests wait, and the entity is not loaded
    /// again.
    async fn passivate(mut self) {
        let stopped =
            AssertUnwindSafe(async { timeout(STOP_MAX, self.run_on_stop()).await.is_ok() }).catch_unwind().await;
        if !stopped.unwrap_or(true) {
            tracing::warn!(actor = %label(&self.actor), entity = %label(&self.id), after = ?STOP_MAX, "cancelled the on_stop of an entity, because it took too long");
        }
        let Self { instance, host, .. } = self;
        // A `Drop` is the user's code, and may panic.
        let _ = std::panic::catch_unwind(AssertUnwindSafe(|| drop(instance)));
        host.report(Report::Gone);
    }

    /// Runs `on_stop` and discards its effects.
    async fn run_on_stop(&mut self) {
        let may_block = self.core.may_block.clone();
        if let Some(stopped) = self.instance.on_stop() {
            may_block.begin(None).await;
            let _ = AssertUnwindSafe(scope::enter(self.scope.clone(), stopped)).catch_unwind().await;
        }
    }

    async fn handle_messages(&mut self) -> Result<End, BoxError> {
        self.has_begun = true;
        self.run_on_start().await?;
        self.core.may_block.end();
        let mut budget = BUDGET;
        loop {
            while self.handle_next().await? {
                self.core.may_block.end();
                budget -= 1;
                if budget == 0 {
                    budget = BUDGET;
                    tokio::task::yield_now().await;
                }
            }
            match poll_fn(|cx| self.instance.poll_recv(cx)).await {
                Received::Batch => self.was_idle = true,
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

    /// Runs `on_start`. Its changes get a record of their own, which precedes every reply.
    async fn run_on_start(&mut self) -> Result<(), BoxError> {
        let Some(started) = self.instance.on_start() else { return Ok(()) };
        // If the cell stops while it waits for a thread, `on_stop` must not run.
        self.has_begun = false;
        self.core.may_block.begin(None).await;
        self.has_begun = true;
        self.scope.begin(self.version, self.sends, None);
        match AssertUnwindSafe(scope::enter(self.scope.clone(), started)).catch_unwind().await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => return Err(format!("on_start failed: {error}").into()),
            Err(panic) => return Err(format!("on_start panicked: {}", Failure::from_panic(panic).reason).into()),
        }
        let change = self.emitted_events().and_then(|events| self.next_record(events, self.limits(0)));
        let (change, held) = (change.map_err(|why| format!("on_start failed: {why}"))?, self.scope.take());
        if change.is_some() || !held.is_empty() {
            let write = self.next_write(change);
            self.report(Cause::Start, Some(write), Reply::None, held);
        }
        Ok(())
    }

    /// Runs the next handler and passes its effects to the region. Returns false if no message is left.
    async fn handle_next(&mut self) -> Result<bool, BoxError> {
        let Some(Next { request, callers, access, message, handler }) = self.instance.next() else { return Ok(false) };
        if !self.host.is_quick(message) {
            self.core.may_block.begin(Some((request, message))).await;
        }
        self.taken += 1;
        let is_wanted = !self.core.progress.take_cancelled(self.taken) && self.host.is_wanted(request);
        if !is_wanted || access == Access::Read && !self.host.has_room(request) {
            // Dropping the handler drops its message. That is the user's code and may panic. It also puts the reply
            // `Stopped` into the sink, which must not be sent.
            let _ = std::panic::catch_unwind(AssertUnwindSafe(|| drop(handler)));
            drop(self.core.sink.take());
            if is_wanted {
                self.host.report(Report::Postponed(request));
            } else {
                let reason = if self.was_idle { TOO_MUCH_WORK } else { GIVEN_UP };
                self.refuse(request, reason.to_owned());
            }
            return Ok(true);
        }
        (self.current, self.was_idle) = (Some(request), false);
        self.scope.begin(self.version, self.sends, Some((request, callers)));
        let handler = AssertUnwindSafe(scope::enter(self.scope.clone(), handler)).catch_unwind();
        let (ended, took) = Measured::new(handler).await;
        let recorded = self.record_handler(request, access, ended);
        let outcome = match &recorded {
            Ok(()) => HandlerOutcome::Answered,
            Err(HandlerError::Refused(_)) => HandlerOutcome::Refused,
            Err(HandlerError::Failed(_) | HandlerError::Broken(_)) => HandlerOutcome::Failed,
        };
        self.host.measure(message, outcome, took);
        self.current.take_if(|_| !matches!(recorded, Err(HandlerError::Broken(_))));
        match recorded {
            // `Ctx::stop` does not end an entity. A new instance continues with the last record and the next message.
            Ok(()) if self.instance.stop_requested() => self.restart().await?,
            Ok(()) => {}
            Err(HandlerError::Failed(failure)) => self.handle_failure(request, access, &failure).await?,
            Err(HandlerError::Refused(refusal)) => self.handle_refusal(request, refusal).await?,
            Err(HandlerError::Broken(error)) => return Err(error),
        }
        Ok(true)
    }

    /// Passes the effects of a handler that has ended to the region.
    fn record_handler(
        &mut self,
        request: RequestId,
        access: Access,
        ended: std::thread::Result<()>,
    ) -> Result<(), HandlerError> {
        let reply = match (ended, self.core.sink.take()) {
            (Err(panic), _) => return Err(HandlerError::Failed(Failure::from_panic(panic))),
            (Ok(()), Some(SinkReply::Value(reply))) => reply,
            (Ok(()), Some(SinkReply::TooDeep)) => {
                return Err(HandlerError::Refused(Refusal::TooDeep { what: Payload::Reply }.to_string()));
            }
            (Ok(()), Some(SinkReply::Unsupported(error))) => {
                return Err(HandlerError::Refused(Refusal::reason_to_encode(Payload::Reply, &error)));
            }
            (Ok(()), _) => {
                return Err(HandlerError::Failed(Failure::from_text("cannot encode the reply".to_owned())));
            }
        };
        let write = match access {
            Access::Read => None,
            Access::Write => {
                let events = self.emitted_events()?;
                let change = self.next_record(events, self.limits(reply.len()))?;
                Some(self.next_write(change))
            }
        };
        self.report(Cause::Request(request), write, Reply::Value(reply), self.scope.take());
        Ok(())
    }

    fn next_write(&mut self, change: Option<Vec<u8>>) -> Write {
        self.version += 1;
        Write { version: self.version, change }
    }

    /// Passes the effects of a handler or a hook to the region.
    fn report(&mut self, cause: Cause, write: Option<Write>, reply: Reply, sends: Vec<Held>) {
        self.sends += u64::from(!sends.is_empty());
        self.host.report(Report::Handled(Handled { cause, write, reply, sends }));
    }

    fn refuse(&mut self, request: RequestId, reason: String) {
        self.report(Cause::Request(request), None, Reply::Refused(reason), Vec::new());
    }

    /// Handles a failed handler: discards its changes and its messages, and restarts the actor from its last record.
    async fn handle_failure(&mut self, request: RequestId, access: Access, failure: &Failure) -> Result<(), BoxError> {
        tracing::error!(actor = %label(&self.actor), entity = %label(&self.id), panic = %line(&failure.reason), "a handler failed");
        drop(self.scope.take());
        let write = (access == Access::Write).then(|| self.next_write(None));
        self.report(Cause::Request(request), write, Reply::Failed, Vec::new());
        let _ = std::panic::catch_unwind(AssertUnwindSafe(|| self.instance.on_error(failure)));
        self.restart().await
    }

    /// Handles changes that can never be stored: discards them, and restarts the actor from its last record.
    async fn handle_refusal(&mut self, request: RequestId, refusal: String) -> Result<(), BoxError> {
        tracing::warn!(actor = %label(&self.actor), entity = %label(&self.id), refusal = %line(&refusal), "discarded the changes of a handler");
        drop(self.scope.take());
        self.refuse(request, refusal);
        self.restart().await
    }

    /// Restarts the actor from its last record.
    async fn restart(&mut self) -> Result<(), BoxError> {
        let (state, records) = self.recorded.snapshot_and_events()?;
        self.instance.restart(&self.id, state.as_ref(), records)?;
        self.watch_state();
        self.run_on_start().await
    }

    /// Returns the events of the handler that has ended, or why its changes cannot be recorded.
    fn emitted_events(&mut self) -> Result<EmittedEvents, RecordError> {
        self.with_emitted(|emitted, instance| emitted.take(|saver| instance.save(saver)))
    }

    /// Returns the next record of the state.
    fn next_record(&mut self, events: EmittedEvents, limits: RecordLimits) -> Result<Option<Vec<u8>>, RecordError> {
        // A large reply can exceed the limit even if the state has not changed.
        limits.check(0)?;
        let Self { core, recorded, instance, .. } = self;
        core.deep.watch(|| recorded.next_record(events, |saver| instance.save(saver), limits))
    }

    /// Returns the limits of a record that contains a reply of `reply` bytes.
    fn limits(&self, reply: usize) -> RecordLimits {
        RecordLimits {
            overhead: self.id.as_str().len() + reply,
            record: EFFECT_BYTES_MAX,
            snapshot: SNAPSHOT_BYTES_MAX,
        }
    }

    /// Starts to check that only events change the state, if the state has events.
    fn watch_state(&mut self) {
        if self.has_events {
            self.with_emitted(|emitted, instance| emitted.watch(|saver| instance.save(saver)));
        }
    }

    /// Calls `look` with the emitted events and the actor. The events are part of the actor's context, so they are
    /// taken out meanwhile.
    fn with_emitted<T>(&mut self, look: impl FnOnce(&mut Emitted, &dyn AnyInstance) -> T) -> T {
        let mut emitted = self.instance.emitted().map(std::mem::take).unwrap_or_default();
        let seen = look(&mut emitted, &*self.instance);
        if let Some(place) = self.instance.emitted() {
            *place = emitted;
        }
        seen
    }

    /// Ends the cell after an error. Refuses all requests that still wait.
    fn end_after(&mut self, error: &BoxError) {
        tracing::error!(actor = %label(&self.actor), entity = %label(&self.id), error = %line(&error), "stopped an entity, because it failed");
        let queued = self.instance.take_remaining();
        for request in self.current.take().into_iter().chain(queued) {
            self.refuse(request, format!("cannot run the entity `{}`: {}", label(&self.id), line(error)));
        }
        self.host.report(Report::Gone);
    }
}

/// Why the effects of a handler cannot be recorded.
enum HandlerError {
    /// The handler failed.
    Failed(Failure),
    /// The changes can never be stored. The text is that of a [`Refusal`].
    Refused(String),
    /// The actor cannot continue.
    Broken(BoxError),
}

impl From<RecordError> for HandlerError {
    fn from(why: RecordError) -> Self {
        match why {
            RecordError::TooLarge { bytes, max } => {
                Self::Refused(Refusal::too_large(Payload::State, bytes, max).to_string())
            }
            RecordError::Encode(error) if error.is_too_deep() || error.is_unsupported => {
                Self::Refused(Refusal::reason_to_encode(Payload::State, &error))
            }
            RecordError::RuleBroken(why) => Self::Failed(Failure::from_text(why)),
            other => Self::Broken(other.into()),
        }
    }
}
