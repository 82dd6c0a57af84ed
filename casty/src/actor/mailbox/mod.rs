//! A bounded mailbox: a `Vec` under a mutex. The actor takes the whole `Vec` at once.
//!
//! A send takes the lock once. When the mailbox is full, its [`Overflow`] setting decides what happens. By default, the
//! sender leaves its message in a second queue, gets a ticket, and is admitted in the order of arrival. So the mailbox holds
//! at most its capacity, one batch that the actor is handling, and one message for each waiting sender.

mod buffers;
mod gate;
pub(super) mod recycle;
mod waiting;

#[cfg(test)]
mod tests;

use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll};

use parking_lot::{Mutex, MutexGuard};

use self::gate::{Gate, wake};
use self::waiting::{Line, Waiting};

/// The default capacity of a mailbox, in messages.
pub const MAILBOX_CAPACITY: usize = 1024;

/// The policy for a message that finds the mailbox full.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Overflow {
    /// The sender waits for room. Waiting senders are admitted in the order of their arrival. `try_send` fails.
    #[default]
    Wait,
    /// The message is returned: `send` fails with `SendError::Full`, and an ask with `AskError::MailboxFull`.
    Fail,
    /// The oldest message in the mailbox is removed to make room. It goes to dead letters, and its caller gets
    /// `AskError::MailboxFull`.
    DropOldest,
    /// The new message goes to dead letters. For the sender, `send` succeeds. The caller of an ask gets
    /// `AskError::MailboxFull`.
    DropNewest,
}

/// The queue between the senders of one actor and its loop.
pub(crate) struct Mailbox<T> {
    queue: Mutex<Queue<T>>,
    capacity: u32,
    /// [`STOP`] and [`SIGNAL`]. The receiver checks them before every message, so they take effect before the queued
    /// messages.
    flags: AtomicU8,
    overflow: Overflow,
}

/// A mailbox without the type of its messages.
pub(crate) trait AnyMailbox: Send + Sync {
    /// [`Mailbox::close`].
    fn close(&self);
    /// [`Mailbox::stop`].
    fn stop(&self);
    /// [`Mailbox::signal`].
    fn signal(&self);
    /// [`Mailbox::take_signal`].
    fn take_signal(&self);
    /// [`Mailbox::is_stopping`].
    fn is_stopping(&self) -> bool;
    /// [`Mailbox::poll_interrupted`].
    fn poll_interrupted(&self, cx: &mut Context<'_>) -> Poll<()>;
    /// [`Mailbox::poll_stopping`].
    fn poll_stopping(&self, cx: &mut Context<'_>) -> Poll<()>;
    /// Ready when the mailbox is closed. Only the task of the receiver may call this.
    fn poll_closed(&self, cx: &mut Context<'_>) -> Poll<()>;
    /// Calls `access` with the line of waiting senders, under the lock. Does nothing if there is no line, or if the mailbox is closed.
    fn with_line(&self, access: &mut dyn FnMut(&mut Line));
}

impl<T: Send + 'static> AnyMailbox for Mailbox<T> {
    fn close(&self) {
        self.close();
    }

    fn stop(&self) {
        self.stop();
    }

    fn signal(&self) {
        self.signal();
    }

    fn take_signal(&self) {
        self.take_signal();
    }

    fn is_stopping(&self) -> bool {
        self.is_stopping()
    }

    fn poll_interrupted(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.poll_interrupted(cx)
    }

    fn poll_stopping(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.poll_stopping(cx)
    }

    fn poll_closed(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.queue.lock().gate.poll_closed(cx)
    }

    fn with_line(&self, access: &mut dyn FnMut(&mut Line)) {
        let Queue { waiting, gate, .. } = &mut *self.queue.lock();
        if let Some(waiting) = waiting.as_mut().filter(|_| !gate.closed) {
            access(&mut waiting.line);
        }
    }
}

/// The receiver must not take more messages.
const STOP: u8 = 1;
/// A signal waits for the receiver outside the queue.
const SIGNAL: u8 = 2;

/// The result of a look into the mailbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Received {
    /// The batch contains messages. The oldest is the last one, so take them with `pop`.
    Batch,
    /// The mailbox is closed and empty.
    Closed,
    /// [`Mailbox::stop`] was called.
    Stop,
    /// [`Mailbox::signal`] was called.
    Signal,
}

/// Why a message was not accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refused<T> {
    /// There is no room.
    Full(T),
    /// The mailbox is closed. The message is returned, unless it was consumed.
    Closed(Option<T>),
    /// The sender's message counts as accepted. This message was removed: the same one, or an older one.
    Displaced(T),
}

struct Queue<T> {
    /// The messages from the oldest to the newest. With [`Overflow::DropOldest`], the oldest one can be at another place; see
    /// [`Waiting::oldest`].
    items: Vec<T>,
    /// Created when the first sender has to wait, or the first message is displaced by a newer one.
    waiting: Option<Box<Waiting<T>>>,
    gate: Gate,
}

impl<T> Queue<T> {
    /// Returns whether a new message has to wait or is refused.
    #[inline]
    fn is_full(&self) -> bool {
        self.items.len() >= self.gate.limit as usize
    }

    /// Replaces the oldest message, and returns it. The other messages keep their places, so this takes the same time at any length.
    fn replace_oldest(&mut self, msg: T) -> T {
        let oldest = &mut waiting_of(&mut self.waiting).oldest;
        let replaced = std::mem::replace(&mut self.items[*oldest], msg);
        *oldest = (*oldest + 1) % self.items.len();
        replaced
    }

    /// Moves the oldest message to the start.
    #[inline]
    fn sort(&mut self) {
        if self.waiting.as_ref().is_some_and(|waiting| waiting.oldest != 0) {
            self.rotate();
        }
    }

    /// The rare part of [`sort`](Self::sort), which is not compiled into its callers.
    #[cold]
    #[inline(never)]
    fn rotate(&mut self) {
        if let Some(waiting) = &mut self.waiting {
            // This takes far less code than `rotate_left`, which would be compiled for each message type.
            let (newest, oldest) = self.items.split_at_mut(std::mem::take(&mut waiting.oldest));
            reverse(newest);
            reverse(oldest);
            reverse(&mut self.items);
        }
    }
}

impl<T: Send + 'static> Mailbox<T> {
    /// Creates an empty mailbox for `capacity` messages. The minimum is 1.
    pub(crate) fn new(capacity: usize, overflow: Overflow) -> Self {
        Self::with_buffer(capacity, overflow, Vec::new())
    }

    /// Creates a mailbox whose first messages go into the empty buffer `items`.
    pub(crate) fn with_buffer(capacity: usize, overflow: Overflow, items: Vec<T>) -> Self {
        let capacity = u32::try_from(capacity.max(1)).unwrap_or(u32::MAX);
        let queue = Queue { items, waiting: None, gate: Gate::new(capacity) };
        Self { queue: Mutex::new(queue), capacity, flags: AtomicU8::new(0), overflow }
    }

    /// Queues `msg` if there is room and no other sender is waiting.
    #[inline]
    pub(crate) fn try_send(&self, msg: T) -> Result<(), Refused<T>> {
        let queue = self.queue.lock();
        if queue.is_full() {
            return Err(self.refuse(queue, msg));
        }
        self.push(queue, msg);
        Ok(())
    }

    /// Queues `msg` even if the mailbox is full. Use it only for messages that the actor sends to itself, because the actor
    /// limits their number. Returns the message if the mailbox is closed.
    pub(crate) fn force_push(&self, msg: T) -> Result<(), T> {
        let mut queue = self.queue.lock();
        if queue.gate.closed {
            return Err(msg);
        }
        queue.sort();
        self.push(queue, msg);
        Ok(())
    }

    /// Queues the message, or waits in line for room.
    ///
    /// `msg` is taken when it is queued or gets a ticket. With a ticket, the caller must poll again or
    /// [`cancel`](Self::cancel). If the mailbox is closed, the error contains the message.
    #[inline]
    pub(crate) fn poll_send(
        &self,
        cx: &mut Context<'_>,
        msg: &mut Option<T>,
        ticket: &mut Option<u64>,
    ) -> Poll<Result<(), Refused<T>>> {
        if let Some(number) = *ticket {
            return self.poll_ticket(cx, number, ticket);
        }
        let queue = self.queue.lock();
        if queue.is_full() {
            return self.wait_for_room(queue, cx, msg, ticket);
        }
        if let Some(msg) = msg.take() {
            self.push(queue, msg);
        }
        Poll::Ready(Ok(()))
    }

    /// Cancels a waiting send. Returns the message, unless it is already in the queue.
    #[cold]
    pub(crate) fn cancel(&self, ticket: u64) -> Option<T> {
        let mut queue = self.queue.lock();
        let Queue { waiting, gate, .. } = &mut *queue;
        let waiting = waiting.as_mut()?;
        let msg = waiting.remove(ticket);
        // No sender is waiting any more, so new messages can enter directly again. Otherwise the limit would stay 0, and all
        // senders would wait forever.
        if waiting.line.is_empty() && !gate.closed {
            gate.limit = self.capacity;
        }
        msg
    }

    /// Closes the mailbox to new messages. The queued messages can still be taken. Waiting senders get an error.
    pub(crate) fn close(&self) {
        let mut queue = self.queue.lock();
        let Queue { waiting, gate, .. } = &mut *queue;
        let wakeups = gate.close(waiting.as_mut().map(|waiting| &mut waiting.line));
        drop(queue);
        wakeups.wake();
    }

    /// Closes the mailbox, and tells the receiver to take no more messages.
    pub(crate) fn stop(&self) {
        self.flags.fetch_or(STOP, Ordering::Release);
        self.close();
    }

    /// Tells the receiver that a signal waits for it outside the queue.
    pub(crate) fn signal(&self) {
        self.flags.fetch_or(SIGNAL, Ordering::Release);
        let receiver = self.queue.lock().gate.unpark();
        wake(receiver);
    }

    /// Clears the flag of [`signal`](Self::signal). The receiver calls this before it looks for signals.
    pub(crate) fn take_signal(&self) {
        self.flags.fetch_and(!SIGNAL, Ordering::Acquire);
    }

    /// Returns whether [`stop`](Self::stop) was called.
    #[inline]
    pub(crate) fn is_stopping(&self) -> bool {
        self.flags.load(Ordering::Relaxed) & STOP != 0
    }

    /// Returns whether a stop or a signal has to be handled before the queued messages.
    #[inline]
    pub(crate) fn is_interrupted(&self) -> bool {
        self.flags.load(Ordering::Relaxed) != 0
    }

    /// Ready when the receiver is interrupted, even if messages are queued.
    pub(crate) fn poll_interrupted(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut queue = self.queue.lock();
        if self.is_interrupted() {
            return Poll::Ready(());
        }
        queue.gate.set_waker(cx);
        Poll::Pending
    }

    /// Ready when the receiver has to stop, even if messages are queued.
    pub(crate) fn poll_stopping(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut queue = self.queue.lock();
        if self.is_stopping() {
            return Poll::Ready(());
        }
        queue.gate.set_waker(cx);
        Poll::Pending
    }

    /// Ready when the receiver has taken the messages that were queued at the first poll. `batch` starts as `None`.
    pub(crate) fn poll_taken(&self, cx: &mut Context<'_>, batch: &mut Option<u64>) -> Poll<()> {
        let mut queue = self.queue.lock();
        if queue.items.is_empty() {
            return Poll::Ready(());
        }
        waiting_of(&mut queue.waiting).line.poll_next_batch(cx, batch)
    }

    /// Returns whether the mailbox is closed to new messages.
    pub(crate) fn is_closed(&self) -> bool {
        self.queue.lock().gate.closed
    }

    /// Returns whether no message is queued.
    pub(crate) fn is_empty(&self) -> bool {
        self.queue.lock().items.is_empty()
    }

    /// Returns how many messages the mailbox can hold.
    pub(crate) fn capacity(&self) -> usize {
        self.capacity as usize
    }

    /// Returns the number of waiting messages. This includes the last batch that the receiver took, even if some of it is
    /// already handled.
    pub(crate) fn load(&self) -> usize {
        let queue = self.queue.lock();
        queue.items.len() + usize::from(queue.gate.taken)
    }

    /// Applies `see` to every queued message, from the oldest to the newest, and returns the results.
    #[cfg(feature = "testkit")]
    pub(crate) fn queued<S>(&self, see: impl Fn(&T) -> S) -> Vec<S> {
        let mut queue = self.queue.lock();
        queue.sort();
        queue.items.iter().map(see).collect()
    }

    /// Swaps the queued messages into `batch`, which must be empty, and admits waiting senders.
    #[inline]
    pub(crate) fn poll_recv(&self, cx: &mut Context<'_>, batch: &mut Vec<T>) -> Poll<Received> {
        let mut queue = self.queue.lock();
        // `close` and `signal` check for a sleeping receiver under the same lock, so the receiver cannot miss them.
        if self.is_interrupted() {
            return Poll::Ready(if self.is_stopping() { Received::Stop } else { Received::Signal });
        }
        if queue.items.is_empty() {
            if queue.gate.closed {
                return Poll::Ready(Received::Closed);
            }
            queue.gate.taken = 0;
            park(queue, cx, batch);
            return Poll::Pending;
        }
        queue.gate.taken = u16::try_from(queue.items.len()).unwrap_or(u16::MAX);
        queue.sort();
        std::mem::swap(&mut queue.items, batch);
        if queue.waiting.is_some() {
            self.admit(queue);
        } else {
            drop(queue);
        }
        if batch.len() > 1 {
            reverse(batch);
        }
        Poll::Ready(Received::Batch)
    }

    /// Closes the mailbox, and returns all messages that will not be handled, from the oldest to the newest. The rest of the
    /// receiver's last `batch` comes first. Only the receiver may call this, when it takes no more messages.
    pub(crate) fn take_remaining(&self, batch: &mut Vec<T>) -> Vec<T> {
        self.queue.lock().gate.clear_waker();
        self.stop();
        let mut left = std::mem::take(batch);
        reverse(&mut left);
        let mut queue = self.queue.lock();
        queue.sort();
        left.append(&mut queue.items);
        left
    }

    #[inline]
    fn push(&self, mut queue: MutexGuard<'_, Queue<T>>, msg: T) {
        if queue.items.len() == queue.items.capacity() {
            buffers::grow(&mut queue.items);
        }
        queue.items.push(msg);
        let waker = queue.gate.unpark_if_parked();
        drop(queue);
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Decides what happens to a message for which there is no room and whose sender does not wait.
    #[cold]
    fn refuse(&self, mut queue: MutexGuard<'_, Queue<T>>, msg: T) -> Refused<T> {
        if queue.gate.closed {
            return Refused::Closed(Some(msg));
        }
        match self.overflow {
            Overflow::DropNewest => Refused::Displaced(msg),
            Overflow::DropOldest if !queue.items.is_empty() => {
                // The receiver is awake, or will be woken for a message that is already here.
                Refused::Displaced(queue.replace_oldest(msg))
            }
            Overflow::Wait | Overflow::Fail | Overflow::DropOldest => Refused::Full(msg),
        }
    }

    #[cold]
    fn wait_for_room(
        &self,
        mut queue: MutexGuard<'_, Queue<T>>,
        cx: &mut Context<'_>,
        msg: &mut Option<T>,
        ticket: &mut Option<u64>,
    ) -> Poll<Result<(), Refused<T>>> {
        if queue.gate.closed {
            return Poll::Ready(Err(Refused::Closed(msg.take())));
        }
        let Some(msg) = msg.take() else { return Poll::Ready(Ok(())) };
        if self.overflow != Overflow::Wait {
            return Poll::Ready(Err(self.refuse(queue, msg)));
        }
        queue.gate.limit = 0;
        *ticket = Some(waiting_of(&mut queue.waiting).add(msg, cx.waker().clone()));
        Poll::Pending
    }

    #[cold]
    fn poll_ticket(&self, cx: &mut Context<'_>, number: u64, ticket: &mut Option<u64>) -> Poll<Result<(), Refused<T>>> {
        let mut queue = self.queue.lock();
        let closed = queue.gate.closed;
        let state = queue.waiting.as_mut().and_then(|waiting| waiting.state(number, closed, cx));
        match state {
            Some(waiting::TicketState::InLine) => return Poll::Pending,
            Some(waiting::TicketState::Admitted) => *ticket = None,
            Some(waiting::TicketState::Refused(msg)) => {
                *ticket = None;
                return Poll::Ready(Err(Refused::Closed(Some(msg))));
            }
            // The ticket is not in line, because it was cancelled.
            None => {
                *ticket = None;
                return Poll::Ready(Err(Refused::Closed(None)));
            }
        }
        Poll::Ready(Ok(()))
    }

    #[cold]
    fn admit(&self, mut queue: MutexGuard<'_, Queue<T>>) {
        let Queue { items, waiting, gate } = &mut *queue;
        let Some(waiting) = waiting.as_mut().filter(|waiting| !gate.closed && waiting.line.awaits_batch()) else {
            return;
        };
        let mut wakers = buffers::wakers();
        waiting.admit(self.capacity as usize, items, &mut wakers);
        gate.limit = if waiting.line.is_empty() { self.capacity } else { 0 };
        drop(queue);
        buffers::wake_and_keep(wakers);
    }
}

/// Returns the line of waiting senders, and creates it if it does not exist yet.
#[inline(never)]
fn waiting_of<T>(place: &mut Option<Box<Waiting<T>>>) -> &mut Waiting<T> {
    place.get_or_insert_default()
}

/// Reverses the messages. This is a function of its own, so that the code exists only once for each message type.
#[inline(never)]
fn reverse<T>(messages: &mut [T]) {
    messages.reverse();
}

/// Lets the receiver sleep. An idle actor does not keep the large buffers of a burst.
#[inline]
fn park<T: 'static>(mut queue: MutexGuard<'_, Queue<T>>, cx: &mut Context<'_>, batch: &mut Vec<T>) {
    queue.gate.park(cx);
    if queue.items.capacity() == 0 {
        // The mailbox has no buffer, so it gets the empty one of the receiver. Otherwise the next message would need a
        // second buffer.
        std::mem::swap(&mut queue.items, batch);
    }
    if let Some(waiting) = &mut queue.waiting {
        waiting.free_buffers();
    }
    let large = buffers::is_large(&queue.items).then(|| std::mem::take(&mut queue.items));
    drop(queue);
    large.into_iter().for_each(buffers::keep);
    if buffers::is_large(batch) {
        buffers::keep(std::mem::take(batch));
    }
}
