//! The slot in which a caller waits for its reply. The caller and the actor share it, and it returns to a pool of its
//! thread when both are done with it.
//!
//! Each side is done once. The [`SlotPort`] is done when it has answered. The [`Wait`] is done when it has taken the
//! answer or was dropped. A slot is reused only after both are done, so a late reply is dropped and never reaches
//! another caller.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;

use super::Port;
use super::sweeper::{Due, Sweeper, Timed};
use super::unanswered::{Unanswered, unanswered};
use crate::actor::error::AskFailure;
use crate::actor::mailbox::recycle;
use crate::actor::waits::cycles;

/// The most free slots that a thread keeps for each reply type and system.
const POOLED_MAX: usize = 256;

/// The result of a [`Wait`].
pub(crate) enum Answer<R> {
    /// The reply.
    Value(R),
    /// There is no reply.
    Failure(Box<AskFailure>),
    /// The time for the ask has passed.
    Overdue,
}

/// Creates the two sides of a request that must be answered before `due`.
#[inline]
pub(crate) fn pair<R: Send + 'static>(sweeper: &Arc<Sweeper>, due: Due) -> (Port<R>, Wait<R>) {
    let slot = recycle::take(sweeper.id()).unwrap_or_else(|| new_slot(sweeper));
    debug_assert!(!slot.state.lock().overdue, "a slot must be reset before it is reused");
    slot.due.store(due.0, Ordering::Relaxed);
    (Port::slot(SlotPort(Some(Arc::clone(&slot)))), Wait(Some(slot)))
}

/// The caller's side.
pub(crate) struct Wait<R: Send + 'static>(Option<Arc<Slot<R>>>);

/// The actor's side. If it is dropped without an answer, the caller gets an error.
pub(super) struct SlotPort<R: Send + 'static>(Option<Arc<Slot<R>>>);

pub(super) struct Slot<R> {
    state: Mutex<State<R>>,
    /// A [`Due`]; 0 while no caller waits.
    due: AtomicU64,
    sweeper: Arc<Sweeper>,
}

struct State<R> {
    answer: Option<StoredAnswer<R>>,
    waker: Option<Waker>,
    /// One of the two sides is done. The other one recycles the slot.
    one_done: bool,
    overdue: bool,
    /// The number of the [deferral](Timed::defer), or 0 if the sweeper checks the slot in every pass.
    deferral: u32,
    /// An edge of the wait-for graph: the actor whose handler waits here, and the actor that it waits for. It is
    /// removed before the caller is notified of an answer, because an actor that has its answer waits for no other.
    edge: Option<(u64, u64)>,
}

/// An answer in its slot. It is small, because it is moved with every reply.
enum StoredAnswer<R> {
    Value(R),
    Failure(Box<AskFailure>),
}

impl<R: Send + 'static> Wait<R> {
    /// Records that the handler of `caller` waits here for `callee`. If that would close a cycle of waiting actors, records
    /// nothing and returns the path from `callee` to `caller` as an error.
    pub(crate) fn declare(&self, caller: u64, callee: u64) -> Result<(), Vec<u64>> {
        let Some(slot) = &self.0 else { return Ok(()) };
        let Some(waits) = slot.sweeper.waits() else { return Ok(()) };
        waits.enter(caller, callee)?;
        slot.state.lock().edge = Some((caller, callee));
        Ok(())
    }

    /// Waits until there is an answer or the time for the ask has passed. Is ready once.
    #[inline]
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Answer<R>> {
        let Some(slot) = &self.0 else { return Poll::Pending };
        let mut state = slot.state.lock();
        if let Some(answer) = state.answer.take() {
            // The other side is done, so this side recycles the slot.
            slot.reset(&mut state);
            drop(state);
            if let Some(slot) = self.0.take() {
                recycle(slot);
            }
            return Poll::Ready(match answer {
                StoredAnswer::Value(reply) => Answer::Value(reply),
                StoredAnswer::Failure(failure) => Answer::Failure(failure),
            });
        }
        if state.overdue {
            drop(state);
            self.finish();
            return Poll::Ready(Answer::Overdue);
        }
        // The request has moved out of the handler that started it, so that actor no longer waits.
        let moved = state.edge.take_if(|(caller, _)| *caller != cycles::current());
        let is_deferred = state.deferral != 0 && Due(slot.due.load(Ordering::Relaxed)).is_new();
        if is_deferred {
            state.deferral = 0;
        }
        match &mut state.waker {
            Some(waker) => waker.clone_from(cx.waker()),
            waker => *waker = Some(cx.waker().clone()),
        }
        drop(state);
        slot.remove_edge(moved);
        if is_deferred {
            // The sweeper deferred the slot because of an earlier ask, and this one may end sooner.
            watch(slot);
        }
        // `ensure_awake` must come last. Before the sweeper goes to sleep, it checks every slot once more under the slot's lock.
        // So either the sweeper sees this waiting caller, or the caller sees that the sweeper is asleep.
        slot.sweeper.ensure_awake();
        Poll::Pending
    }

    fn finish(&mut self) {
        let Some(slot) = self.0.take() else { return };
        slot.due.store(0, Ordering::Relaxed);
        let mut state = slot.state.lock();
        let dropped = (state.waker.take(), state.answer.take());
        let edge = state.edge.take();
        state.overdue = false;
        // The first side sets `one_done`, and the last one clears it.
        state.one_done = !state.one_done;
        let is_last = !state.one_done;
        if is_last {
            slot.reset(&mut state);
        }
        drop(state);
        slot.remove_edge(edge);
        if is_last {
            recycle(slot);
        }
        drop(dropped);
    }
}

impl<R: Send + 'static> Drop for Wait<R> {
    #[inline]
    fn drop(&mut self) {
        self.finish();
    }
}

impl<R: Send + 'static> SlotPort<R> {
    #[inline]
    pub(super) fn reply(mut self, reply: R) {
        self.finish(StoredAnswer::Value(reply));
    }

    pub(super) fn fail(mut self, failure: AskFailure) {
        self.finish(StoredAnswer::Failure(Box::new(failure)));
    }

    /// Removes the edge of the wait-for graph.
    pub(super) fn forget_edge(&self) {
        let Some(slot) = &self.0 else { return };
        let edge = slot.state.lock().edge.take();
        slot.remove_edge(edge);
    }

    /// Returns when the caller stops waiting. The time is approximate until the sweeper has fixed the deadline.
    pub(super) fn deadline(&self) -> Option<tokio::time::Instant> {
        let slot = self.0.as_ref()?;
        slot.sweeper.instant(Due(slot.due.load(Ordering::Relaxed)))
    }

    /// Returns whether the caller has stopped waiting.
    pub(super) fn is_abandoned(&self) -> bool {
        self.0.as_ref().is_none_or(|slot| slot.state.lock().one_done)
    }

    #[inline]
    fn finish(&mut self, answer: StoredAnswer<R>) {
        let Some(slot) = self.0.take() else { return };
        let mut state = slot.state.lock();
        if state.one_done {
            slot.reset(&mut state);
            drop(state);
            recycle(slot);
            return;
        }
        state.answer = Some(answer);
        state.one_done = true;
        let (waker, edge) = (state.waker.take(), state.edge.take());
        drop(state);
        slot.remove_edge(edge);
        drop(slot);
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

impl<R: Send + 'static> Drop for SlotPort<R> {
    #[inline]
    fn drop(&mut self) {
        if self.0.is_some() {
            self.finish(StoredAnswer::Failure(Box::new(match unanswered() {
                Unanswered::Failed => AskFailure::Failed,
                Unanswered::Stopped => AskFailure::Stopped,
                Unanswered::Displaced => AskFailure::MailboxFull,
            })));
        }
    }
}

impl<R: Send> Timed for Slot<R> {
    fn due(&self) -> &AtomicU64 {
        &self.due
    }

    fn due_in_order(&self) -> u64 {
        let _state = self.state.lock();
        self.due.load(Ordering::Relaxed)
    }

    fn defer(&self, due: Due, deferral: u32) -> bool {
        let mut state = self.state.lock();
        let is_same = self.due.load(Ordering::Relaxed) == due.0;
        if is_same {
            state.deferral = deferral;
        }
        is_same
    }

    fn resume(&self, deferral: u32, soon: u64) -> Option<bool> {
        let mut state = self.state.lock();
        if state.deferral != deferral {
            return None;
        }
        let resumes = self.due.load(Ordering::Relaxed) < soon;
        if resumes {
            state.deferral = 0;
        }
        Some(resumes)
    }

    fn expire(&self, due: Due) {
        let mut state = self.state.lock();
        // The caller may have left and another may have taken the slot. Then this is another request.
        if self.due.load(Ordering::Relaxed) != due.0 || state.answer.is_some() {
            return;
        }
        state.overdue = true;
        let (waker, edge) = (state.waker.take(), state.edge.take());
        drop(state);
        self.remove_edge(edge);
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

impl<R> Slot<R> {
    /// Resets the slot for its next use. The side that is done last calls this when the slot is empty, and before it
    /// releases the lock. A sweeper that waits for the lock must find nothing to expire.
    #[inline]
    fn reset(&self, state: &mut State<R>) {
        debug_assert!(state.answer.is_none() && state.waker.is_none() && state.edge.is_none());
        (state.one_done, state.overdue) = (false, false);
        self.due.store(0, Ordering::Relaxed);
    }

    /// Removes an edge from the wait-for graph.
    #[inline]
    fn remove_edge(&self, edge: Option<(u64, u64)>) {
        if let (Some((caller, callee)), Some(waits)) = (edge, self.sweeper.waits()) {
            waits.leave(caller, callee);
        }
    }
}

impl<R> State<R> {
    const NEW: Self = Self { answer: None, waker: None, one_done: false, overdue: false, deferral: 0, edge: None };
}

#[cold]
fn new_slot<R: Send + 'static>(sweeper: &Arc<Sweeper>) -> Arc<Slot<R>> {
    let state = Mutex::new(State::NEW);
    let slot = Arc::new(Slot { state, due: AtomicU64::new(0), sweeper: Arc::clone(sweeper) });
    watch(&slot);
    slot
}

#[cold]
fn watch<R: Send + 'static>(slot: &Arc<Slot<R>>) {
    let timed: Arc<dyn Timed> = Arc::clone(slot) as _;
    slot.sweeper.watch(Arc::downgrade(&timed));
}

#[inline]
fn recycle<R: Send + 'static>(slot: Arc<Slot<R>>) {
    let key = slot.sweeper.id();
    drop(recycle::give(key, POOLED_MAX, slot));
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// The sweeper has seen that the slot is overdue and waits for its lock, while the caller takes the reply.
    #[test]
    fn an_expired_deadline_does_not_end_the_next_ask() {
        let sweeper = Sweeper::new(None);
        let (port, wait) = pair::<u64>(&sweeper, Due::after(Duration::from_secs(5)));
        let slot = Arc::clone(wait.0.as_ref().unwrap());
        let seen = Due(slot.due.load(Ordering::Relaxed));
        port.reply(1);
        let mut state = slot.state.lock();
        assert!(state.answer.take().is_some());
        slot.reset(&mut state);
        drop(state);
        // Now the sweeper gets the lock, before the slot is back in its pool.
        slot.expire(seen);
        assert!(!slot.state.lock().overdue, "the next ask in this slot would expire at once");
    }
}
