//! Holds back what the handlers of one cell send.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll};

use parking_lot::Mutex;

use super::{HOOK_SHARD, Progress};
use crate::actor::Env;
use crate::actor::scope::{Held, Lifetime, Scope};
use crate::actor::{ActorId, AskFailure};
use crate::base::{CallContext, Caller, Callers, EntityId, RequestId};
use crate::ledger::Owner;

/// The maximum number of entities that a request names as its callers. A ring of more entities ends by timeout.
const CALLERS_MAX: usize = 16;

/// Entities with longer ids are not named as callers.
const CALLER_ID_BYTES_MAX: usize = 1 << 10;

/// Holds back the messages of an entity's handlers, and delays their asks until earlier effects are released.
pub(super) struct CellScope {
    id: EntityId,
    /// The id of the first hook or timer.
    first_hook: RequestId,
    /// The number of hooks and timers so far.
    hooks: AtomicU64,
    /// The request whose handler is running, the entities that wait for its answer, and the name of its message.
    running: Mutex<Option<(RequestId, Callers, &'static str)>>,
    progress: Arc<Progress>,
    env: Option<Arc<Env>>,
    /// The version that must be committed before the handler may ask.
    version: AtomicU64,
    /// The number of earlier handlers whose messages must have left before the handler may ask, so that an ask does not
    /// overtake earlier messages.
    sends: AtomicU64,
    held: Mutex<Vec<Held>>,
    /// Whether the handler has done nothing that its report would hide, such as an ask.
    is_repeatable: AtomicBool,
}

impl CellScope {
    /// Creates the scope for the handlers of one cell.
    pub(super) fn new(id: EntityId, first_hook: RequestId, progress: Arc<Progress>, env: Option<Arc<Env>>) -> Self {
        Self {
            id,
            first_hook,
            hooks: AtomicU64::new(0),
            running: Mutex::default(),
            progress,
            env,
            version: AtomicU64::new(0),
            sends: AtomicU64::new(0),
            held: Mutex::default(),
            is_repeatable: AtomicBool::new(false),
        }
    }

    /// Returns the id of a hook or timer that begins. Until it [ends](Self::take), an ask that names it and returns to this entity is a
    /// cycle.
    pub(super) fn next_hook(&self) -> RequestId {
        let sequence = self.first_hook.sequence.wrapping_add(self.hooks.fetch_add(1, Ordering::Relaxed));
        self.progress.set_hook(Some(sequence));
        RequestId { sequence, ..self.first_hook }
    }

    /// Prepares for a handler that starts on state of this version, after `sends` earlier handlers have sent messages. `request` is
    /// the request that it handles, or the id of a hook or timer.
    pub(super) fn begin(&self, version: u64, sends: u64, request: RequestId, callers: Callers, handler: &'static str) {
        *self.running.lock() = Some((request, callers, handler));
        self.version.store(version, Ordering::Release);
        self.sends.store(sends, Ordering::Release);
        self.is_repeatable.store(true, Ordering::Relaxed);
    }

    /// Notes that the handler has an effect beside its record and its sends, which a second run would repeat.
    pub(super) fn note_effect(&self) {
        self.is_repeatable.store(false, Ordering::Relaxed);
    }

    /// Returns whether the last handler has had no such effect.
    pub(super) fn is_repeatable(&self) -> bool {
        self.is_repeatable.load(Ordering::Relaxed)
    }

    /// Ends a handler or hook, and returns the messages that it sent.
    pub(super) fn take(&self) -> Vec<Held> {
        self.progress.set_hook(None);
        std::mem::take(&mut *self.held.lock())
    }
}

impl Owner for CellScope {
    fn id(&self) -> &EntityId {
        &self.id
    }

    fn request(&self) -> RequestId {
        self.running.lock().as_ref().map_or(self.first_hook, |(request, ..)| *request)
    }

    fn handler(&self) -> &'static str {
        self.running.lock().as_ref().map_or("", |(.., handler)| handler)
    }

    fn context(&self) -> CallContext {
        CallContext::current()
    }

    fn is_request(&self) -> bool {
        self.request().session.shard != HOOK_SHARD
    }

    fn is_asked(&self) -> bool {
        self.running.lock().as_ref().is_some_and(|(_, callers, _)| callers.is_some())
    }

    fn is_abandoned(&self) -> bool {
        self.progress.is_abandoned()
    }
}

impl Scope for CellScope {
    fn hold(&self, held: Held) {
        self.held.lock().push(held);
    }

    fn poll_committed(&self, cx: &mut Context<'_>, _ticket: &mut Option<u64>) -> Poll<Result<(), AskFailure>> {
        // Each ask of a handler waits here first.
        self.note_effect();
        self.progress.poll(cx, self.version.load(Ordering::Acquire), self.sends.load(Ordering::Acquire))
    }

    fn env(&self) -> Option<&Env> {
        self.env.as_deref()
    }

    fn callers(&self) -> Callers {
        let (request, earlier, _) = self.running.lock().clone()?;
        if self.id.as_str().len() > CALLER_ID_BYTES_MAX {
            return earlier;
        }
        let earlier = earlier.as_deref().unwrap_or_default();
        let kept = earlier.iter().skip((earlier.len() + 1).saturating_sub(CALLERS_MAX)).cloned();
        Some(kept.chain([Caller { entity: self.id.clone(), request }]).collect())
    }

    fn lifetime_of(&self, actor: &'static str, id: &ActorId) -> Option<Lifetime> {
        let myself = ActorId::scoped(actor, Some(self.id.as_str()), self.first_hook.session.entity_type.into());
        let progress = Arc::downgrade(&self.progress);
        let first = self.progress.incarnation();
        let has_ended = move || first.is_none() || progress.upgrade().is_none_or(|it| it.incarnation() != first);
        (*id == myself).then(|| Arc::new(has_ended) as Lifetime)
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;
    use crate::base::{NodeKey, SessionId};
    use crate::cell::HOOK_SHARD;

    const HOOK: RequestId =
        RequestId { session: SessionId { origin: NodeKey(1), entity_type: 2, shard: HOOK_SHARD }, sequence: 7 };

    fn scope(progress: &Arc<Progress>) -> CellScope {
        CellScope::new("me".into(), HOOK, progress.clone(), None)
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
            scope.begin(0, 0, caller(99).request, earlier, "");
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
        scope.begin(3, 0, HOOK, None, "");
        assert!(scope.poll_committed(&mut cx, &mut None).is_ready());
        scope.begin(5, 0, HOOK, None, "");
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
        scope.begin(0, 2, HOOK, None, "");
        progress.release(1);
        assert!(scope.poll_committed(&mut cx, &mut None).is_pending());
        progress.release(2);
        assert_eq!(scope.poll_committed(&mut cx, &mut None), Poll::Ready(Ok(())));
    }

    #[test]
    fn an_ask_from_a_stopped_cell_fails() {
        let progress = Arc::new(Progress::new(0));
        let scope = scope(&progress);
        scope.begin(1, 0, HOOK, None, "");
        progress.stop();
        let waited = scope.poll_committed(&mut Context::from_waker(Waker::noop()), &mut None);
        assert!(matches!(waited, Poll::Ready(Err(AskFailure::Unavailable { .. }))));
    }
}
