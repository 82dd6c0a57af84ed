//! The state of a mailbox that does not depend on the type of the messages: its receiver, and whether it accepts messages.

use std::task::{Context, Poll, Waker};

use super::waiting::Line;

pub(super) struct Gate {
    /// The waker of the receiver.
    waker: Option<Waker>,
    /// The capacity, or 0 if the mailbox is closed or senders are waiting. So the common case needs only one comparison.
    pub(super) limit: u32,
    /// How many messages the receiver took last. It is a `u16` to keep the mailbox small.
    pub(super) taken: u16,
    /// Whether the receiver is sleeping.
    pub(super) parked: bool,
    pub(super) closed: bool,
}

impl Gate {
    pub(super) fn new(limit: u32) -> Self {
        Self { waker: None, limit, taken: 0, parked: false, closed: false }
    }

    /// Closes the gate to new messages. Returns the tasks that have to be woken.
    pub(super) fn close(&mut self, line: Option<&mut Line>) -> Wakeups {
        self.closed = true;
        self.limit = 0;
        Wakeups { receiver: self.unpark(), senders: line.map_or_else(Vec::new, Line::release) }
    }

    pub(super) fn poll_closed(&mut self, cx: &Context<'_>) -> Poll<()> {
        if self.closed {
            return Poll::Ready(());
        }
        self.set_waker(cx);
        Poll::Pending
    }

    /// Removes the receiver's waker, because the receiver no longer waits.
    pub(super) fn clear_waker(&mut self) {
        self.waker = None;
    }

    /// Marks the receiver as awake, and returns its waker.
    pub(super) fn unpark(&mut self) -> Option<Waker> {
        self.parked = false;
        self.waker.clone()
    }

    /// Like [`unpark`](Self::unpark), but only if the receiver is sleeping.
    #[inline]
    pub(super) fn unpark_if_parked(&mut self) -> Option<Waker> {
        if self.parked { self.unpark() } else { None }
    }

    /// Marks the receiver as sleeping.
    pub(super) fn park(&mut self, cx: &Context<'_>) {
        self.set_waker(cx);
        self.parked = true;
    }

    pub(super) fn set_waker(&mut self, cx: &Context<'_>) {
        match &mut self.waker {
            Some(waker) => waker.clone_from(cx.waker()),
            None => self.waker = Some(cx.waker().clone()),
        }
    }
}

/// The tasks to wake when a mailbox closes.
#[must_use]
pub(super) struct Wakeups {
    receiver: Option<Waker>,
    /// Senders that wait for room.
    senders: Vec<Waker>,
}

impl Wakeups {
    /// Wakes all tasks. The caller must not hold a lock.
    pub(super) fn wake(self) {
        wake(self.receiver);
        wake(self.senders);
    }
}

/// Wakes all tasks. The caller must not hold a lock, because a waker can run arbitrary code.
pub(super) fn wake(wakers: impl IntoIterator<Item = Waker>) {
    wakers.into_iter().for_each(Waker::wake);
}
