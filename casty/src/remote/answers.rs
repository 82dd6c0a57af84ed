//! Sends replies back to the node that asked.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::asks::ASKS_MAX;
use super::hub::Hub;
use super::protocol::{End, RemoteMessage, encode_answer};
use crate::actor::AskFailure;
use crate::actor::remote::Exchange;
use crate::actor::reply::{ReplySink, SinkReply};
use crate::base::{NodeKey, StableMap, label};
use crate::net::SendFailure;
use crate::net::wire::Kind;

/// The largest size of the replies and messages that wait for room on the link to one node, in bytes. Beyond this
/// limit, callers are notified that their reply is lost, and messages are dropped.
const BACKLOG_BYTES_MAX: usize = 64 << 20;

/// The smallest size that is counted for a reply, in bytes.
const ANSWER_BYTES: usize = 64;

/// The additional room for failed asks, in bytes. It is enough for all the asks that one node can have in progress. If
/// a node accepts no replies but continues to ask, it gets no results beyond this limit.
const FAILURES_BYTES_MAX: usize = ASKS_MAX * ANSWER_BYTES;

/// Receives the reply to one ask and sends it to the node that asked.
pub(super) struct AnswerSink {
    pub(super) hub: Weak<Hub>,
    pub(super) peer: NodeKey,
    pub(super) ask: u64,
}

impl ReplySink for AnswerSink {
    fn complete(&self, reply: SinkReply) {
        let Some(hub) = self.hub.upgrade() else { return };
        let end = match reply {
            SinkReply::Value(bytes) => End::Value(bytes),
            SinkReply::Failed => End::Failure(AskFailure::Failed),
            SinkReply::TooDeep => {
                let reason = "the reply is nested too deeply; reply in parts, or as text".to_owned();
                End::Failure(AskFailure::Unknown { reason })
            }
            // An actor cannot undo its handler.
            SinkReply::Unsupported(error) => End::Failure(AskFailure::Unknown { reason: error.to_string() }),
            SinkReply::Stopped => End::Failure(AskFailure::Stopped),
            SinkReply::Displaced => End::Failure(AskFailure::MailboxFull),
        };
        hub.answer(self.peer, self.ask, end);
    }

    fn destination(&self) -> Option<(Arc<dyn Exchange>, NodeKey, u64)> {
        let hub: Arc<dyn Exchange> = self.hub.upgrade()?;
        Some((hub, self.peer, self.ask))
    }
}

/// The replies and messages that wait for room on a link, in order.
#[derive(Default)]
pub(super) struct Backlog(Mutex<StableMap<NodeKey, Queue>>);

#[derive(Default)]
struct Queue {
    items: VecDeque<Item>,
    bytes: usize,
}

/// A reply or a message that waits.
enum Item {
    /// The reply to an ask.
    Answer(u64, End),
    /// A message about an actor. It is not sent again if it is lost.
    RemoteMessage(RemoteMessage),
}

impl Backlog {
    /// Adds a reply for which the link has no room.
    pub(super) fn add(&self, peer: NodeKey, ask: u64, end: End) {
        let mut backlog = self.0.lock();
        let queue = backlog.entry(peer).or_default();
        match queue.admit(end) {
            Some(end) => queue.push(Item::Answer(ask, end)),
            None => {
                tracing::debug!(
                    target: "casty::remote::answers",
                    peer = %label(&peer),
                    ask,
                    "dropped a reply: its node accepts no replies, but continues to ask"
                )
            }
        }
    }

    /// Adds a message for which the link has no room, or which must not overtake earlier ones. Returns `false` if too
    /// many are waiting.
    pub(super) fn add_message(&self, peer: NodeKey, message: RemoteMessage) -> bool {
        let mut backlog = self.0.lock();
        let queue = backlog.entry(peer).or_default();
        let fits = queue.bytes < BACKLOG_BYTES_MAX;
        if fits {
            queue.push(Item::RemoteMessage(message));
        }
        fits
    }

    /// Returns whether anything waits for the link to this node.
    pub(super) fn is_waiting(&self, peer: NodeKey) -> bool {
        self.0.lock().contains_key(&peer)
    }

    /// Sends what waits for the link to this node. Returns `false` if there is not enough room for all of it.
    pub(super) fn send(&self, peer: NodeKey, hub: &Hub) -> bool {
        loop {
            // Take the item out of the table, so that nothing is locked while it is sent.
            let Some(item) = self.pop(peer) else { return true };
            let sent = match &item {
                Item::Answer(ask, end) => send_answer(hub, peer, *ask, end),
                Item::RemoteMessage(message) => hub.try_send_message(peer, message),
            };
            if let Err(SendFailure::Full { .. }) = sent {
                let mut backlog = self.0.lock();
                let queue = backlog.entry(peer).or_default();
                queue.bytes += item.bytes();
                queue.items.push_front(item);
                return false;
            }
        }
    }

    /// Drops what waits for a link that broke. The callers' node has already failed the asks.
    pub(super) fn lost(&self, peer: NodeKey) {
        self.0.lock().remove(&peer);
    }

    fn pop(&self, peer: NodeKey) -> Option<Item> {
        let mut backlog = self.0.lock();
        let queue = backlog.get_mut(&peer)?;
        match queue.items.pop_front() {
            Some(item) => {
                queue.bytes -= item.bytes();
                Some(item)
            }
            None => {
                backlog.remove(&peer);
                None
            }
        }
    }
}

impl Queue {
    /// Returns the result to put into the queue. This is a failure instead of the reply if there is no room for the
    /// reply. Returns `None` if there is no room for a failure either.
    fn admit(&self, end: End) -> Option<End> {
        if self.bytes >= BACKLOG_BYTES_MAX + FAILURES_BYTES_MAX {
            return None;
        }
        Some(match end {
            End::Value(_) if self.bytes + bytes(&end) > BACKLOG_BYTES_MAX => {
                let reason = "the reply was dropped, because too many replies wait for room on the link".to_owned();
                End::Failure(AskFailure::Unknown { reason })
            }
            end => end,
        })
    }

    fn push(&mut self, item: Item) {
        self.bytes += item.bytes();
        self.items.push_back(item);
    }
}

impl Item {
    fn bytes(&self) -> usize {
        match self {
            Self::Answer(_, end) => bytes(end),
            Self::RemoteMessage(message) => ANSWER_BYTES + message.bytes(),
        }
    }
}

fn bytes(end: &End) -> usize {
    match end {
        End::Value(bytes) => ANSWER_BYTES + bytes.len(),
        End::Failure(_) => ANSWER_BYTES,
    }
}

/// Sends a reply. If the reply is larger than a frame, sends a failure that says so instead.
pub(super) fn send_answer(hub: &Hub, peer: NodeKey, ask: u64, end: &End) -> Result<(), SendFailure> {
    match hub.links().send(peer, Kind::ANSWER, &mut |out| encode_answer(ask, end, out)) {
        Err(SendFailure::TooLarge { bytes, max }) => {
            let reason = format!("the reply takes {bytes} bytes, and {max} are allowed; reply in parts");
            let end = End::Failure(AskFailure::Unknown { reason });
            hub.links().send(peer, Kind::ANSWER, &mut |out| encode_answer(ask, &end, out))
        }
        sent => sent,
    }
}

/// Creates the sink for the reply to an ask of another node.
pub(super) fn sink(hub: &Arc<Hub>, peer: NodeKey, ask: u64) -> Arc<dyn ReplySink> {
    Arc::new(AnswerSink { hub: Arc::downgrade(hub), peer, ask })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backlog_of_a_node_that_accepts_no_replies_is_bounded() {
        let mut queue = Queue { items: VecDeque::new(), bytes: BACKLOG_BYTES_MAX - ANSWER_BYTES };
        let failed = || End::Failure(AskFailure::Stopped);
        assert!(matches!(queue.admit(End::Value(vec![7])), Some(End::Failure(_))), "there is no room for the reply");
        for _ in 0..=ASKS_MAX {
            queue.bytes += queue.admit(failed()).map_or(0, |end| bytes(&end));
        }
        assert_eq!(
            queue.bytes,
            BACKLOG_BYTES_MAX + FAILURES_BYTES_MAX,
            "there is room for the failures of all asks of a node"
        );
        assert!(queue.admit(failed()).is_none());
    }
}
