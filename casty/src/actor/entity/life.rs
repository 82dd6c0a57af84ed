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
    CellCore, CellSpec, EFFECT_BYTES_MAX, Effect, GIVEN_UP, HandlerOutcome, Journal, SNAPSHOT_BYTES_MAX, TOO_MUCH_WORK,
    What,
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
    journal: Arc<dyn Journal>,
    /// The version after the last record that the journal received.
    version: u64,
    /// The number of handlers that have sent messages.
    sends: u64,
    /// The state after the last record.
    recorded: RecordedState,
    /// Whether only events may change the state.
    has_events: bool,
    /// The request whose handler is running.
    current: Option<RequestId>,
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
        spec: CellSpec,
        core: Arc<CellCore>,
        actor: &'static str,
        layout: Option<&'static Layout>,
        create: CreateInstance<'_>,
    ) -> Result<(), BoxError> {
        let _inside = core.env.clone().enter();
        // `new` and `Deserialize` are the user's code.
        let task = std::panic::catch_unwind(AssertUnwindSafe(|| Self::new(spec, core, actor, layout, create)));
        let task = task.map_err(|panic| format!("the actor panicked: {}", Failure::from_panic(panic).reason))??;
        let (deep, journal, threads) = (task.core.deep.clone(), task.journal.clone(), task.core.env.handler_threads());
        let may_block = task.core.may_block.clone();
        spawn_boxed(CellFuture::new(WithStack::new(task.run(), deep).boxed(), may_block, journal, threads));
        Ok(())
    }

    fn new(
        spec: CellSpec,
        core: Arc<CellCore>,
        actor: &'static str,
        layout: Option<&'static Layout>,
        create: CreateInstance<'_>,
    ) -> Result<Self, BoxError> {
        let CellSpec { id, version, state, events, journal, route, system } = spec;
        let mut instance = create(&id, route, system)?;
        let is_current_version = match &state {
            Some(state) => core.deep.watch(|| instance.restore(state, &events))?,
            None => false,
        };
        let layout = layout.unwrap_or(&Layout::NONE);
        let recorded = RecordedState::new(layout, (state, events), is_current_version, |saver| instance.save(saver))?;
        let scope = Arc::new(CellScope::new(id.clone(), core.progress.clone(), journal.clone()));
        let (has_events, sends, current, has_begun) = (layout.events.is_some(), 0, None, false);
        let mut task = Self {
            id,
            actor,
            instance,
            core,
            scope,
            journal,
            version,
            sends,
            recorded,
            has_events,
            current,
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

    /// Stops the instance and then records [`What::Gone`]. Until then, new requests wait, and the entity is not loaded
    /// again.
    async fn passivate(mut self) {
        let stopped =
            AssertUnwindSafe(async { timeout(STOP_MAX, self.run_on_stop()).await.is_ok() }).catch_unwind().await;
        if !stopped.unwrap_or(true) {
            tracing::warn!(actor = %label(&self.actor), entity = %label(&self.id), after = ?STOP_MAX, "cancelled the on_stop of an entity, because it took too long");
        }
        let Self { instance, journal, .. } = self;
        // A `Drop` is the user's code, and may panic.
        let _ = std::panic::catch_unwind(AssertUnwindSafe(|| drop(instance)));
        journal.record(Effect { request: None, what: What::Gone, held: Vec::new() });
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
                    self.record(None, What::Stays, Vec::new());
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
            self.version += 1;
            // There is no request, so no caller gets this reply.
            let what = What::Write { version: self.version, change, reply: SinkReply::Failed };
            self.record(None, what, held);
        }
        Ok(())
    }

    /// Runs the next handler and passes its effects to the journal. Returns false if no message is left.
    async fn handle_next(&mut self) -> Result<bool, BoxError> {
        let Some(Next { request, access, message, handler }) = self.instance.next() else { return Ok(false) };
        if !self.journal.is_quick(message) {
            self.core.may_block.begin(Some((request, message))).await;
        }
        let is_wanted = self.journal.is_wanted(request);
        if !is_wanted || access == Access::Read && !self.journal.has_room(request) {
            // Dropping the handler drops its message. That is the user's code and may panic. It also puts the reply
            // `Stopped` into the sink, which must not be sent.
            let _ = std::panic::catch_unwind(AssertUnwindSafe(|| drop(handler)));
            drop(self.core.sink.take());
            if is_wanted {
                self.journal.postpone(request);
            } else {
                let reason = if self.was_idle { TOO_MUCH_WORK } else { GIVEN_UP };
                let what = What::Refused { reason: reason.to_owned() };
                self.record(Some(request), what, Vec::new());
            }
            return Ok(true);
        }
        (self.current, self.was_idle) = (Some(request), false);
        self.scope.begin(self.version, self.sends, Some(request));
        let handler = AssertUnwindSafe(scope::enter(self.scope.clone(), handler)).catch_unwind();
        let (ended, took) = Measured::new(handler).await;
        let recorded = self.record_handler(access, ended);
        let outcome = match &recorded {
            Ok(()) => HandlerOutcome::Answered,
            Err(HandlerError::Refused(_)) => HandlerOutcome::Refused,
            Err(HandlerError::Failed(_) | HandlerError::Broken(_)) => HandlerOutcome::Failed,
        };
        self.journal.measure(message, outcome, took);
        match recorded {
            // `Ctx::stop` does not end an entity. A new instance continues with the last record and the next message.
            Ok(()) if self.instance.stop_requested() => self.restart().await?,
            Ok(()) => {}
            Err(HandlerError::Failed(failure)) => self.handle_failure(access, &failure).await?,
            Err(HandlerError::Refused(refusal)) => self.handle_refusal(refusal).await?,
            Err(HandlerError::Broken(error)) => return Err(error),
        }
        Ok(true)
    }

    /// Passes the effects of a handler that has ended to the journal.
    fn record_handler(&mut self, access: Access, ended: std::thread::Result<()>) -> Result<(), HandlerError> {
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
        let what = match access {
            Access::Read => What::Read { reply: SinkReply::Value(reply) },
            Access::Write => {
                let change =
                    self.emitted_events().and_then(|events| self.next_record(events, self.limits(reply.len())));
                let change = change.map_err(HandlerError::from)?;
                self.version += 1;
                What::Write { version: self.version, change, reply: SinkReply::Value(reply) }
            }
        };
        let (request, held) = (self.current.take(), self.scope.take());
        self.record(request, what, held);
        Ok(())
    }

    /// Passes an effect to the journal.
    fn record(&mut self, request: Option<RequestId>, what: What, held: Vec<Held>) {
        self.sends += u64::from(!held.is_empty());
        self.journal.record(Effect { request, what, held });
    }

    /// Handles a failed handler: discards its changes and its messages, and restarts the actor from its last record.
    async fn handle_failure(&mut self, access: Access, failure: &Failure) -> Result<(), BoxError> {
        tracing::error!(actor = %label(&self.actor), entity = %label(&self.id), panic = %line(&failure.reason), "a handler failed");
        drop(self.scope.take());
        let what = match access {
            Access::Read => What::Read { reply: SinkReply::Failed },
            Access::Write => {
                self.version += 1;
                What::Write { version: self.version, change: None, reply: SinkReply::Failed }
            }
        };
        let request = self.current.take();
        self.record(request, what, Vec::new());
        let _ = std::panic::catch_unwind(AssertUnwindSafe(|| self.instance.on_error(failure)));
        self.restart().await
    }

    /// Handles changes that can never be stored: discards them, and restarts the actor from its last record.
    async fn handle_refusal(&mut self, refusal: String) -> Result<(), BoxError> {
        tracing::warn!(actor = %label(&self.actor), entity = %label(&self.id), refusal = %line(&refusal), "discarded the changes of a handler");
        drop(self.scope.take());
        let request = self.current.take();
        self.record(request, What::Refused { reason: refusal }, Vec::new());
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
            let reason = format!("cannot run the entity `{}`: {}", label(&self.id), line(error));
            let what = What::Refused { reason };
            self.journal.record(Effect { request: Some(request), what, held: Vec::new() });
        }
        self.journal.record(Effect { request: None, what: What::Gone, held: Vec::new() });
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
