//! The queue of messages from other nodes, for actors whose mailbox is full.

use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use tokio::time::{Instant, sleep_until};

use super::exported::Export;
use crate::actor::life::cell::{CellCore, Local};
use crate::actor::reply::drop_displaced;
use crate::actor::system::dead_letters::DeadReason;
use crate::actor::{Actor, Registered, Rejected};
use crate::base::{NodeKey, spawn_boxed};

/// The most messages that wait for one mailbox. Peers stop long before this limit, because each has its own window. If
/// a peer ignores its window, messages over the limit are discarded.
const QUEUE_MAX: usize = 64 << 10;

/// The number of messages after which a peer gets an acknowledgement. It is a quarter of the window, so the peer does
/// not have to stop and wait for it.
const ACKNOWLEDGE_EVERY: u64 = super::WINDOW / 4;

/// The messages that wait for a mailbox, and the acknowledgements that peers have got.
pub(super) struct Relay<A: Registered> {
    queue: VecDeque<QueuedMessage<A>>,
    /// Whether a task is delivering the queued messages.
    delivering: bool,
    pub(super) acknowledged: Acknowledged,
}

/// The last acknowledged message of each peer that has sent messages and is still known.
#[derive(Default)]
pub(super) struct Acknowledged(Vec<(NodeKey, u64)>);

/// A message in the queue.
pub(super) struct QueuedMessage<A: Actor> {
    pub(super) msg: Option<A::Msg>,
    /// Its ticket in the queue of the mailbox itself.
    pub(super) ticket: Option<u64>,
    pub(super) deadline: Option<Instant>,
    pub(super) from: NodeKey,
    pub(super) sequence: u64,
}

impl<A: Registered> Default for Relay<A> {
    fn default() -> Self {
        Self { queue: VecDeque::new(), delivering: false, acknowledged: Acknowledged::default() }
    }
}

impl Acknowledged {
    /// Notes that a message is in the mailbox, or was discarded. Returns its sequence number if the peer must get an
    /// acknowledgement now.
    pub(super) fn taken(&mut self, from: NodeKey, sequence: u64) -> Option<u64> {
        let at = self.0.iter().position(|(peer, _)| *peer == from).unwrap_or_else(|| {
            self.0.push((from, sequence));
            self.0.len() - 1
        });
        let (_, acknowledged) = self.0.get_mut(at)?;
        if sequence < *acknowledged {
            // The peer has dropped its last reference to the actor and got a new one. Its messages then count from 0.
            *acknowledged = sequence;
        }
        (sequence - *acknowledged >= ACKNOWLEDGE_EVERY).then(|| {
            *acknowledged = sequence;
            sequence
        })
    }

    /// Forgets a peer that is gone for good.
    pub(super) fn forget(&mut self, peer: NodeKey) {
        self.0.retain(|(known, _)| *known != peer);
    }
}

impl<A: Registered> Export<A> {
    /// Puts a message into the mailbox, or into the queue if the mailbox is full.
    pub(super) fn deliver_or_queue(self: Arc<Self>, mut message: QueuedMessage<A>) {
        let mut relay = self.relay.lock();
        if !relay.delivering {
            let mut no_waker = Context::from_waker(Waker::noop());
            if let Poll::Ready(sent) = self.poll_deliver(&mut no_waker, &mut message.msg, &mut message.ticket) {
                let due = relay.acknowledged.taken(message.from, message.sequence);
                drop(relay);
                self.report_rejected(sent);
                acknowledge(self.local.cell(), message.from, due);
                return;
            }
        }
        if relay.queue.len() >= QUEUE_MAX {
            drop(relay);
            if let Some(msg) = message.msg {
                self.local.cell().displace_and_warn(msg);
            }
            return;
        }
        relay.queue.push_back(message);
        let delivering = std::mem::replace(&mut relay.delivering, true);
        drop(relay);
        if !delivering {
            self.spawn_delivery();
        }
    }

    #[cold]
    fn spawn_delivery(self: Arc<Self>) {
        spawn_boxed(self.deliver_queued());
    }

    /// Delivers the queued messages until the queue is empty.
    async fn deliver_queued(self: Arc<Self>) {
        while let Some(mut message) = self.next() {
            let QueuedMessage { msg, ticket, deadline, from, sequence } = &mut message;
            // The message also leaves the queue of the mailbox if the runtime drops this task.
            let mut held_ticket = MailboxTicket { local: &self.local, ticket: ticket.take() };
            let mut overdue = deadline.map(|deadline| Box::pin(sleep_until(deadline)));
            let sent = poll_fn(|cx| match self.poll_deliver(cx, msg, &mut held_ticket.ticket) {
                Poll::Ready(sent) => Poll::Ready(Some(sent)),
                Poll::Pending => match &mut overdue {
                    Some(overdue) => overdue.as_mut().poll(cx).map(|()| None),
                    None => Poll::Pending,
                },
            });
            match sent.await {
                Some(sent) => self.report_rejected(sent),
                None => held_ticket.withdraw(),
            }
            let due = self.relay.lock().acknowledged.taken(*from, *sequence);
            acknowledge(self.local.cell(), *from, due);
        }
    }

    fn next(&self) -> Option<QueuedMessage<A>> {
        let mut relay = self.relay.lock();
        let next = relay.queue.pop_front();
        relay.delivering = next.is_some();
        next
    }

    /// Reports a rejected message as a dead letter. Dropping the message notifies its caller.
    fn report_rejected(&self, sent: Result<(), Rejected<A::Msg>>) {
        let Err(rejected) = sent else { return };
        let cell = self.local.cell();
        match rejected {
            Rejected::Full(msg) => {
                cell.dead_letter(DeadReason::NoRoom, A::message_name(&msg));
                drop_displaced(msg);
            }
            Rejected::Closed(Some(msg)) => cell.dead_letter(DeadReason::Stopped, A::message_name(&msg)),
            Rejected::Closed(None) | Rejected::Unavailable { .. } | Rejected::Refused { .. } => {}
        }
    }
}

/// Acknowledges messages to a peer.
pub(super) fn acknowledge(cell: &CellCore, from: NodeKey, due: Option<u64>) {
    if let Some((sequence, exchange)) = due.zip(cell.shared().env().exchange()) {
        exchange.taken(from, cell.number, sequence);
    }
}

/// A ticket in the queue of a mailbox.
struct MailboxTicket<'a, A: Actor> {
    local: &'a Local<A>,
    ticket: Option<u64>,
}

impl<A: Actor> MailboxTicket<'_, A> {
    /// Withdraws the message, because nobody waits for it any more. Does nothing if the mailbox has just accepted it.
    fn withdraw(&mut self) {
        if let Some(msg) = self.ticket.take().and_then(|ticket| self.local.cell().mailbox.cancel(ticket)) {
            self.local.cell().displace(msg);
        }
    }
}

impl<A: Actor> Drop for MailboxTicket<'_, A> {
    fn drop(&mut self) {
        self.withdraw();
    }
}
