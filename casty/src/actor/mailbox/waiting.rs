//! The senders that wait for room in a mailbox, in the order of their arrival.

use std::any::Any;
use std::collections::VecDeque;
use std::task::{Context, Poll, Waker};

/// An idle mailbox keeps a line of this size, so that a few senders can wait repeatedly without an allocation.
const KEPT_BYTES: usize = 512;

/// Waiting senders with their messages. Each waiting task has exactly one message here.
pub(super) struct Waiting<T> {
    pub(super) line: Line,
    /// The messages, in the order of the senders.
    messages: VecDeque<T>,
    /// Where the oldest message of the mailbox is. Newer ones are behind it, and the newest ones before it.
    pub(super) oldest: usize,
}

/// Waiting senders without their messages.
#[derive(Default)]
pub(crate) struct Line {
    senders: VecDeque<Sender>,
    /// The next ticket.
    next: u64,
    /// Every ticket below this one was admitted or cancelled.
    admitted: u64,
    /// The tasks of bounded streams that wait for the next batch. They hold no message, so they don't make other senders wait.
    streams: Vec<Waker>,
    /// Counts the batches for which anyone has waited.
    batches: u64,
}

struct Sender {
    ticket: u64,
    waker: Waker,
    /// Dropped when the sender is admitted or cancelled, or when the mailbox is closed.
    kept: Option<Box<dyn Any + Send + Sync>>,
    /// Whether the sender has checked that its wait closes no cycle.
    is_checked: bool,
}

/// The state of a ticket.
pub(super) enum TicketState<T> {
    /// The sender is still waiting.
    InLine,
    /// The message is in the queue.
    Admitted,
    /// The mailbox was closed before there was room.
    Refused(T),
}

impl<T> Default for Waiting<T> {
    fn default() -> Self {
        Self { line: Line::default(), messages: VecDeque::new(), oldest: 0 }
    }
}

impl<T> Waiting<T> {
    /// Adds a sender to the end of the line, and returns its ticket.
    pub(super) fn add(&mut self, msg: T, waker: Waker) -> u64 {
        self.messages.push_back(msg);
        self.line.add(waker)
    }

    /// Removes a sender from the line. Returns `None` if the ticket is not in the line.
    pub(super) fn remove(&mut self, ticket: u64) -> Option<T> {
        self.messages.remove(self.line.remove(ticket)?)
    }

    /// Returns the state of the ticket, or `None` if the ticket was cancelled.
    pub(super) fn state(&mut self, ticket: u64, closed: bool, cx: &Context<'_>) -> Option<TicketState<T>> {
        if ticket < self.line.admitted {
            return Some(TicketState::Admitted);
        }
        if closed {
            return self.remove(ticket).map(TicketState::Refused);
        }
        self.line.update_waker(ticket, cx).then_some(TicketState::InLine)
    }

    /// Frees the memory of a long line if no sender waits any more. Admitted tickets stay valid.
    #[inline(never)]
    pub(super) fn free_buffers(&mut self) {
        if self.line.is_empty() && self.bytes() > KEPT_BYTES {
            self.messages = VecDeque::new();
            self.line.senders = VecDeque::new();
        }
    }

    /// Returns the size of the line's buffers.
    pub(super) fn bytes(&self) -> usize {
        self.messages.capacity() * size_of::<T>() + self.line.senders.capacity() * size_of::<Sender>()
    }

    /// Moves up to `max` messages to `items`, and the wakers of their senders to `wakers`.
    pub(super) fn admit(&mut self, max: usize, items: &mut Vec<T>, wakers: &mut Vec<Waker>) {
        for _ in 0..self.line.admit(max, wakers) {
            if let Some(message) = self.messages.pop_front() {
                items.push(message);
            }
        }
    }
}

impl Line {
    pub(super) fn is_empty(&self) -> bool {
        self.senders.is_empty()
    }

    /// Returns whether anyone waits until the receiver takes its next batch.
    pub(super) fn awaits_batch(&self) -> bool {
        !self.senders.is_empty() || !self.streams.is_empty()
    }

    /// Ready when the receiver has taken a batch since the first poll.
    pub(super) fn poll_next_batch(&mut self, cx: &Context<'_>, batch: &mut Option<u64>) -> Poll<()> {
        if *batch.get_or_insert(self.batches) != self.batches {
            return Poll::Ready(());
        }
        if !self.streams.iter().any(|waker| waker.will_wake(cx.waker())) {
            self.streams.push(cx.waker().clone());
        }
        Poll::Pending
    }

    /// Notes that no sender waits for room any more, because the mailbox closes. Returns the tasks that have to be woken.
    pub(super) fn release(&mut self) -> Vec<Waker> {
        self.senders.iter_mut().for_each(|sender| sender.kept = None);
        self.wakers()
    }

    /// Lets all senders check again whether their wait can end. Returns the tasks that have to be woken.
    pub(crate) fn check_again(&mut self) -> Vec<Waker> {
        self.senders.iter_mut().for_each(|sender| sender.is_checked = false);
        self.wakers()
    }

    /// Returns whether the sender has to check that its wait can end. It counts as checked from now on.
    pub(crate) fn begin_check(&mut self, ticket: u64) -> bool {
        self.sender(ticket).is_some_and(|sender| !std::mem::replace(&mut sender.is_checked, true))
    }

    /// Keeps `value` as long as the sender waits, in exchange for the earlier one. Does nothing if the ticket is not in the line.
    pub(crate) fn keep(&mut self, ticket: u64, value: &mut Option<Box<dyn Any + Send + Sync>>) {
        if let Some(sender) = self.sender(ticket) {
            std::mem::swap(&mut sender.kept, value);
        }
    }

    fn wakers(&self) -> Vec<Waker> {
        self.senders.iter().map(|sender| sender.waker.clone()).collect()
    }

    fn sender(&mut self, ticket: u64) -> Option<&mut Sender> {
        self.position(ticket).and_then(|at| self.senders.get_mut(at))
    }

    fn add(&mut self, waker: Waker) -> u64 {
        let ticket = self.next;
        self.next += 1;
        self.senders.push_back(Sender { ticket, waker, kept: None, is_checked: false });
        ticket
    }

    /// Removes a sender, and returns the position that it had.
    fn remove(&mut self, ticket: u64) -> Option<usize> {
        let at = self.position(ticket)?;
        self.senders.remove(at);
        Some(at)
    }

    /// Updates the waker, because a different task may be polling now. Returns `false` if the ticket is not in the line.
    fn update_waker(&mut self, ticket: u64, cx: &Context<'_>) -> bool {
        self.sender(ticket).map(|sender| sender.waker.clone_from(cx.waker())).is_some()
    }

    /// Wakes the streams, admits up to `max` senders, and returns how many it admitted.
    #[inline(never)]
    fn admit(&mut self, max: usize, wakers: &mut Vec<Waker>) -> usize {
        self.batches += 1;
        wakers.append(&mut self.streams);

        let count = self.senders.len().min(max);
        for sender in self.senders.drain(..count) {
            wakers.push(sender.waker);
            self.admitted = sender.ticket + 1;
        }
        count
    }

    fn position(&self, ticket: u64) -> Option<usize> {
        self.senders.binary_search_by_key(&ticket, |sender| sender.ticket).ok()
    }
}
