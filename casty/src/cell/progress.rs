//! Tracks which writes and messages of an entity are released, so that its handlers can wait for them.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::HOOK_SHARD;
use crate::actor::AskFailure;
use crate::base::RequestId;

/// The size of a state is rounded up to a multiple of this, so that most writes don't change it.
const STATE_BYTES_STEP: usize = 256;

/// The committed version of one cell, the number of its handlers whose messages have left, its cancelled deliveries, and the size
/// of its state.
pub struct Progress {
    committed: AtomicU64,
    released: AtomicU64,
    finishing: AtomicBool,
    stopped: AtomicBool,
    abandoned: AtomicBool,
    /// How often the entity was deleted.
    deletes: AtomicU32,
    state_bytes: AtomicU32,
    stopping: Notify,
    waiting: Mutex<Vec<Waker>>,
    /// The numbers of deliveries, counted from 1.
    #[expect(clippy::box_collection, reason = "most cells never have any")]
    cancelled: Mutex<Option<Box<BTreeSet<u64>>>>,
    has_cancelled: AtomicBool,
    /// The sequence in the id of the hook or timer that runs, or [`NO_HOOK`].
    hook: AtomicU64,
    /// The last delivery that is an ask of a handler.
    asked: AtomicU64,
    /// The deliveries up to this one pass the [gate](super::HandlerGate).
    urged: AtomicU64,
    /// Whether the gate has the cell among those that wait.
    is_listed: AtomicBool,
    /// Whether the cell waits to learn if a request that needs a newer program moves the group.
    awaits_verdict: AtomicBool,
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
            abandoned: AtomicBool::new(false),
            deletes: AtomicU32::new(0),
            state_bytes: AtomicU32::new(0),
            stopping: Notify::new(),
            waiting: Mutex::default(),
            cancelled: Mutex::default(),
            has_cancelled: AtomicBool::new(false),
            hook: AtomicU64::new(NO_HOOK),
            asked: AtomicU64::new(0),
            urged: AtomicU64::new(0),
            is_listed: AtomicBool::new(false),
            awaits_verdict: AtomicBool::new(false),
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

    /// Notes the encoded size of the state. The region reads it when the cell has started, and after each record.
    pub(crate) fn set_state_bytes(&self, bytes: usize) {
        let rounded = bytes.next_multiple_of(STATE_BYTES_STEP);
        self.state_bytes.store(u32::try_from(rounded).unwrap_or(u32::MAX), Ordering::Relaxed);
    }

    pub(crate) fn state_bytes(&self) -> u32 {
        self.state_bytes.load(Ordering::Relaxed)
    }

    /// Notes that the messages of the first `sends` sending handlers have left.
    pub(crate) fn release(&self, sends: u64) {
        self.released.fetch_max(sends, Ordering::AcqRel);
        self.wake();
    }

    /// Notes that the handler of the delivery with this number need not run. Without this, a node with too much work would only do what
    /// nobody waits for any more.
    pub(crate) fn cancel(&self, delivery: u64) {
        self.cancelled.lock().get_or_insert_default().insert(delivery);
        self.has_cancelled.store(true, Ordering::Release);
    }

    /// Returns whether a delivery is cancelled, and forgets it and all earlier ones.
    pub(crate) fn take_cancelled(&self, delivery: u64) -> bool {
        if !self.has_cancelled.load(Ordering::Acquire) {
            return false;
        }
        let mut cancelled = self.cancelled.lock();
        let Some(cancelled) = cancelled.as_deref_mut() else { return false };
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

    /// Notes that the cell is about to report a request that needs a newer program. No later one may overtake it, in case the group moves.
    pub(super) fn ask_for_verdict(&self) {
        self.awaits_verdict.store(true, Ordering::Release);
    }

    /// Lets the cell continue, because that request is refused.
    pub(crate) fn continue_after_refusal(&self) {
        self.awaits_verdict.store(false, Ordering::Release);
        self.wake();
    }

    pub(super) fn awaits_verdict(&self) -> bool {
        self.awaits_verdict.load(Ordering::Acquire)
    }

    /// Waits until that request is refused, or the cell has to finish. Returns whether it has to.
    pub(super) async fn ends_after_verdict(&self) -> bool {
        poll_fn(|cx| {
            self.wake_at_change(cx);
            let ends = self.is_finishing();
            if ends || !self.awaits_verdict() { Poll::Ready(ends) } else { Poll::Pending }
        })
        .await
    }

    /// Returns whether the hook or timer with this id runs now.
    pub(crate) fn runs_hook(&self, id: RequestId) -> bool {
        id.session.shard == HOOK_SHARD && self.hook.load(Ordering::Acquire) == id.sequence
    }

    /// Notes which hook or timer runs, by the sequence in its id.
    pub(super) fn set_hook(&self, sequence: Option<u64>) {
        self.hook.store(sequence.unwrap_or(NO_HOOK), Ordering::Release);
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

    /// Stops the cell without waking a task. Its own task and the futures of its actor end when they are next woken.
    pub(crate) fn abandon(&self) {
        self.abandoned.store(true, Ordering::Release);
        self.stopped.store(true, Ordering::Release);
    }

    /// Returns whether the cell was stopped with [`abandon`](Self::abandon).
    pub(super) fn is_abandoned(&self) -> bool {
        self.abandoned.load(Ordering::Acquire)
    }

    /// Notes that the entity was deleted, which ends its subscriptions.
    pub(super) fn delete(&self) {
        self.deletes.fetch_add(1, Ordering::AcqRel);
    }

    /// Returns a number that changes when the entity is deleted, or `None` after the cell has stopped.
    pub(super) fn incarnation(&self) -> Option<u32> {
        (!self.stopped.load(Ordering::Acquire)).then(|| self.deletes.load(Ordering::Acquire))
    }

    /// Waits until the cell is stopped.
    pub(super) async fn stopped(&self) {
        let mut notified = pin!(self.stopping.notified());
        poll_fn(|cx| if self.stopped.load(Ordering::Acquire) { Poll::Ready(()) } else { notified.as_mut().poll(cx) })
            .await;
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
