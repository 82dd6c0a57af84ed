//! Tracks which writes and messages of an entity are released, so that its handlers can wait for them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::HOOK_SHARD;
use crate::actor::scope::{Held, Lifetime, Scope};
use crate::actor::{ActorId, AskFailure};
use crate::base::{Caller, Callers, EntityId, RequestId};

/// The committed version of one cell, the number of its handlers whose messages have left, and its cancelled deliveries.
pub struct Progress {
    committed: AtomicU64,
    released: AtomicU64,
    finishing: AtomicBool,
    stopped: AtomicBool,
    /// How often the entity was deleted.
    deletes: AtomicU32,
    stopping: Notify,
    waiting: Mutex<Vec<Waker>>,
    /// The numbers of deliveries, counted from 1.
    cancelled: Mutex<BTreeSet<u64>>,
    has_cancelled: AtomicBool,
    /// The sequence in the id of the hook or timer that runs, or [`NO_HOOK`].
    hook: AtomicU64,
    /// The last delivery that is an ask of a handler.
    asked: AtomicU64,
    /// The deliveries up to this one pass the [gate](super::HandlerGate).
    urged: AtomicU64,
    /// Whether the gate has the cell among those that wait.
    is_listed: AtomicBool,
}

const NO_HOOK: u64 = u64::MAX;

impl Progress {
    /// Creates the progress of a cell whose records up to `version` are committed.
    pub(crate) fn new(version: u64) -> Self {
        Self {
            committed: AtomicU64::new(version),
            released: AtomicU64::new(0),
            finishing: AtomicBool::new(false),
            stopped: AtomicBool::new(false),
            deletes: AtomicU32::new(0),
            stopping: Notify::new(),
            waiting: Mutex::default(),
            cancelled: Mutex::default(),
            has_cancelled: AtomicBool::new(false),
            hook: AtomicU64::new(NO_HOOK),
            asked: AtomicU64::new(0),
            urged: AtomicU64::new(0),
            is_listed: AtomicBool::new(false),
        }
    }

    /// Notes that the records up to `version` are committed.
    pub(crate) fn commit(&self, version: u64) {
        self.committed.fetch_max(version, Ordering::AcqRel);
        self.wake();
    }

    /// Returns the version of the last committed record.
    pub(super) fn committed(&self) -> u64 {
        self.committed.load(Ordering::Acquire)
    }

    /// Notes that the messages of the first `sends` sending handlers have left.
    pub(crate) fn release(&self, sends: u64) {
        self.released.fetch_max(sends, Ordering::AcqRel);
        self.wake();
    }

    /// Notes that the handler of the delivery with this number need not run. Without this, a node with too much work would only do what
    /// nobody waits for any more.
    pub(crate) fn cancel(&self, delivery: u64) {
        self.cancelled.lock().insert(delivery);
        self.has_cancelled.store(true, Ordering::Release);
    }

    /// Returns whether a delivery is cancelled, and forgets it and all earlier ones.
    pub(crate) fn take_cancelled(&self, delivery: u64) -> bool {
        if !self.has_cancelled.load(Ordering::Acquire) {
            return false;
        }
        let mut cancelled = self.cancelled.lock();
        *cancelled = cancelled.split_off(&delivery);
        let is_cancelled = cancelled.remove(&delivery);
        self.has_cancelled.store(!cancelled.is_empty(), Ordering::Release);
        is_cancelled
    }

    /// Notes that a handler waits for the answer to a delivery. It `is_urgent` if the group cannot drain before that handler has ended.
    pub(crate) fn note_ask(&self, delivery: u64, is_urgent: bool) {
        self.asked.store(delivery, Ordering::Release);
        if is_urgent {
            self.urge_asks();
        }
    }

    /// Lets the cell pass the gate until it has answered the asks that it has from handlers.
    pub(super) fn urge_asks(&self) {
        self.urged.fetch_max(self.asked.load(Ordering::Acquire), Ordering::AcqRel);
        self.wake();
    }

    /// Returns whether a drain may wait for this delivery or a later one: for its answer, or for the `on_stop` that follows.
    pub(super) fn is_urged(&self, delivery: u64) -> bool {
        delivery <= self.urged.load(Ordering::Acquire) || self.is_finishing()
    }

    /// Sets whether the gate has the cell among those that wait, and returns whether it had.
    pub(super) fn set_listed(&self, is_listed: bool) -> bool {
        self.is_listed.swap(is_listed, Ordering::Relaxed)
    }

    /// Returns whether the hook or timer with this id runs now.
    pub(crate) fn runs_hook(&self, id: RequestId) -> bool {
        id.session.shard == HOOK_SHARD && self.hook.load(Ordering::Acquire) == id.sequence
    }

    /// Notes that the cell has to end after the messages that it has now, even if it has work of its own.
    pub(super) fn finish(&self) {
        self.finishing.store(true, Ordering::Release);
        self.wake();
    }

    /// Returns whether the cell has to end after the messages that it has now.
    pub(super) fn is_finishing(&self) -> bool {
        self.finishing.load(Ordering::Acquire)
    }

    /// Notes that the cell is stopped, and nothing more will be committed.
    pub(super) fn stop(&self) {
        self.stopped.store(true, Ordering::Release);
        self.stopping.notify_one();
        self.wake();
    }

    /// Notes that the entity was deleted, which ends its subscriptions.
    pub(super) fn delete(&self) {
        self.deletes.fetch_add(1, Ordering::AcqRel);
    }

    /// Waits until the cell is stopped.
    pub(super) async fn stopped(&self) {
        if !self.stopped.load(Ordering::Acquire) {
            self.stopping.notified().await;
        }
    }

    /// Returns whether the records up to `version` are committed, and the messages of the first `sends` sending handlers
    /// have left.
    pub(crate) fn has_come_to(&self, version: u64, sends: u64) -> bool {
        self.committed.load(Ordering::Acquire) >= version && self.released.load(Ordering::Acquire) >= sends
    }

    /// Waits until [`has_come_to`](Self::has_come_to) is true. Fails if the cell is stopped before that.
    pub(super) fn poll(&self, cx: &Context<'_>, version: u64, sends: u64) -> Poll<Result<(), AskFailure>> {
        let mut waiting = self.waiting.lock();
        if self.has_come_to(version, sends) {
            return Poll::Ready(Ok(()));
        }
        if self.stopped.load(Ordering::Acquire) {
            let reason =
                "cannot ask: the calling entity has stopped on this node, because another node leads its group"
                    .to_owned();
            return Poll::Ready(Err(AskFailure::Unavailable { reason }));
        }
        add_waker(&mut waiting, cx);
        Poll::Pending
    }

    /// Has a task woken at the next change.
    pub(super) fn wake_at_change(&self, cx: &Context<'_>) {
        add_waker(&mut self.waiting.lock(), cx);
    }

    pub(super) fn wake(&self) {
        let waiting = std::mem::take(&mut *self.waiting.lock());
        for waker in waiting {
            waker.wake();
        }
    }
}

fn add_waker(waiting: &mut Vec<Waker>, cx: &Context<'_>) {
    if !waiting.iter().any(|waker| waker.will_wake(cx.waker())) {
        waiting.push(cx.waker().clone());
    }
}

/// The maximum number of entities that a request names as its callers. A ring of more entities ends by timeout.
const CALLERS_MAX: usize = 16;

/// Entities with longer ids are not named as callers.
const CALLER_ID_BYTES_MAX: usize = 1 << 10;

/// Holds back the messages of an entity's handlers, and delays their asks until earlier effects are released.
pub(super) struct CellScope {
    pub(super) id: EntityId,
    /// The id of the first hook or timer.
    first_hook: RequestId,
    /// The number of hooks and timers so far.
    hooks: AtomicU64,
    /// The request whose handler is running, and the entities that wait for its answer.
    running: Mutex<Option<(RequestId, Callers)>>,
    progress: Arc<Progress>,
    /// The version that must be committed before the handler may ask.
    version: AtomicU64,
    /// The number of earlier handlers whose messages must have left before the handler may ask, so that an ask does not
    /// overtake earlier messages.
    sends: AtomicU64,
    held: Mutex<Vec<Held>>,
}

impl CellScope {
    /// Creates the scope for the handlers of one cell.
    pub(super) fn new(id: EntityId, first_hook: RequestId, progress: Arc<Progress>) -> Self {
        let (hooks, version, sends, running, held) = Default::default();
        Self { id, first_hook, hooks, running, progress, version, sends, held }
    }

    /// Returns the id of a hook or timer that begins. Until it [ends](Self::take), an ask that names it and returns to this entity is a
    /// cycle.
    pub(super) fn next_hook(&self) -> RequestId {
        let sequence = self.first_hook.sequence.wrapping_add(self.hooks.fetch_add(1, Ordering::Relaxed));
        self.progress.hook.store(sequence, Ordering::Release);
        RequestId { sequence, ..self.first_hook }
    }

    /// Prepares for a handler that starts on state of this version, after `sends` earlier handlers have sent messages. `request` is
    /// the request that it handles, or the id of a hook or timer.
    pub(super) fn begin(&self, version: u64, sends: u64, request: RequestId, callers: Callers) {
        *self.running.lock() = Some((request, callers));
        self.version.store(version, Ordering::Release);
        self.sends.store(sends, Ordering::Release);
    }

    /// Returns the request whose handler runs, or the id of the hook or timer.
    pub(super) fn request(&self) -> RequestId {
        self.running.lock().as_ref().map_or(self.first_hook, |(request, _)| *request)
    }

    /// Returns whether the handler of another entity waits for the running one.
    pub(super) fn is_asked(&self) -> bool {
        self.running.lock().as_ref().is_some_and(|(_, callers)| callers.is_some())
    }

    /// Ends a handler or hook, and returns the messages that it sent.
    pub(super) fn take(&self) -> Vec<Held> {
        self.progress.hook.store(NO_HOOK, Ordering::Release);
        std::mem::take(&mut *self.held.lock())
    }
}

impl Scope for CellScope {
    fn hold(&self, held: Held) {
        self.held.lock().push(held);
    }

    fn poll_committed(&self, cx: &mut Context<'_>, _ticket: &mut Option<u64>) -> Poll<Result<(), AskFailure>> {
        self.progress.poll(cx, self.version.load(Ordering::Acquire), self.sends.load(Ordering::Acquire))
    }

    fn callers(&self) -> Callers {
        let (request, earlier) = self.running.lock().clone()?;
        if self.id.as_str().len() > CALLER_ID_BYTES_MAX {
            return earlier;
        }
        let earlier = earlier.as_deref().unwrap_or_default();
        let kept = earlier.iter().skip((earlier.len() + 1).saturating_sub(CALLERS_MAX)).cloned();
        Some(kept.chain([Caller { entity: self.id.clone(), request }]).collect())
    }

    fn lifetime_of(&self, actor: &'static str, id: &ActorId) -> Option<Lifetime> {
        let myself = ActorId::scoped(actor, Some(self.id.as_str()), self.first_hook.session.entity_type.into());
        let (progress, deletes) = (Arc::downgrade(&self.progress), self.progress.deletes.load(Ordering::Acquire));
        let has_ended = move || {
            progress
                .upgrade()
                .is_none_or(|it| it.stopped.load(Ordering::Acquire) || it.deletes.load(Ordering::Acquire) != deletes)
        };
        (*id == myself).then(|| Arc::new(has_ended) as Lifetime)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::{NodeKey, SessionId};

    const HOOK: RequestId =
        RequestId { session: SessionId { origin: NodeKey(1), entity_type: 2, shard: HOOK_SHARD }, sequence: 7 };

    fn scope(progress: &Arc<Progress>) -> CellScope {
        CellScope::new("me".into(), HOOK, progress.clone())
    }

    #[test]
    fn an_ask_names_the_entities_that_wait_for_it() {
        let session = SessionId { origin: NodeKey(1), entity_type: 2, shard: 3 };
        let caller = |sequence: u64| {
            let entity = if sequence == 99 { "me".into() } else { format!("caller-{sequence}").into() };
            Caller { entity, request: RequestId { session, sequence } }
        };
        let callers = |earlier: u64| {
            let earlier = (earlier > 0).then(|| (0..earlier).map(caller).collect());
            let scope = scope(&Arc::new(Progress::new(0)));
            scope.begin(0, 0, caller(99).request, earlier);
            scope.callers().unwrap().to_vec()
        };
        assert_eq!(callers(0), [caller(99)]);
        assert_eq!(callers(2), [caller(0), caller(1), caller(99)]);
        assert_eq!(callers(CALLERS_MAX as u64)[..2], [caller(1), caller(2)], "the first callers are left out");
    }

    #[test]
    fn a_hook_counts_as_a_caller_only_while_it_runs() {
        let progress = Arc::new(Progress::new(0));
        let scope = scope(&progress);
        let first = scope.next_hook();
        assert!(progress.runs_hook(first));
        drop(scope.take());
        assert!(!progress.runs_hook(first));
        assert!(progress.runs_hook(scope.next_hook()) && !progress.runs_hook(first));
    }

    #[test]
    fn an_ask_waits_only_for_earlier_writes() {
        let progress = Arc::new(Progress::new(3));
        let scope = scope(&progress);
        let mut cx = Context::from_waker(Waker::noop());
        scope.begin(3, 0, HOOK, None);
        assert!(scope.poll_committed(&mut cx, &mut None).is_ready());
        scope.begin(5, 0, HOOK, None);
        progress.commit(4);
        assert!(scope.poll_committed(&mut cx, &mut None).is_pending());
        progress.commit(5);
        assert_eq!(scope.poll_committed(&mut cx, &mut None), Poll::Ready(Ok(())));
    }

    #[test]
    fn an_ask_does_not_overtake_earlier_messages() {
        let progress = Arc::new(Progress::new(0));
        let scope = scope(&progress);
        let mut cx = Context::from_waker(Waker::noop());
        scope.begin(0, 2, HOOK, None);
        progress.release(1);
        assert!(scope.poll_committed(&mut cx, &mut None).is_pending());
        progress.release(2);
        assert_eq!(scope.poll_committed(&mut cx, &mut None), Poll::Ready(Ok(())));
    }

    #[test]
    fn an_ask_from_a_stopped_cell_fails() {
        let progress = Arc::new(Progress::new(0));
        let scope = scope(&progress);
        scope.begin(1, 0, HOOK, None);
        progress.stop();
        let waited = scope.poll_committed(&mut Context::from_waker(Waker::noop()), &mut None);
        assert!(matches!(waited, Poll::Ready(Err(AskFailure::Unavailable { .. }))));
    }
}
