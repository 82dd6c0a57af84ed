//! Limits the large replies of this node that each receiver has not received yet.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::base::{NodeKey, StableMap};
use crate::cell::{Cause, Handled, Reply, Report};
use crate::entity::protocol::LARGE_REPLY_BYTES;

/// When this many bytes of large replies wait for one receiver, its further requests for large replies wait before
/// their handlers run. Two of the largest replies fit.
const WAITING_BYTES_MAX: usize = 32 << 20;

/// When this many bytes wait for one receiver, all of its requests wait. The difference to [`WAITING_BYTES_MAX`]
/// leaves room for large replies that were not expected.
const FULL_BYTES: usize = 48 << 20;

/// A reply that would exceed this limit is dropped, and its handler runs again later. Replies can exceed the limits above
/// if many handlers run at the same time, because a reply counts only once its handler has ended. Replies whose handlers
/// cannot run again are kept.
const KEPT_BYTES_MAX: usize = 96 << 20;

/// The tags of an entity type and of a message to it.
pub(super) type MessageType = (u32, u32);

/// The large replies of a node that have not arrived yet, by the origin of their requests.
///
/// A reply counts from the end of its handler until its receiver confirms it. Replies to the node's own requests do
/// not count, because they stay in the process.
#[derive(Default)]
pub(crate) struct Replies {
    state: Mutex<State>,
    /// Whether there ever was a large reply. Until then requests need no check.
    any: AtomicBool,
    /// The number of receivers for which at least [`FULL_BYTES`] wait.
    full: AtomicUsize,
    /// The origin of this node's own requests.
    own_origin: AtomicU64,
}

#[derive(Default)]
struct State {
    receivers: StableMap<NodeKey, Receiver>,
    /// The usual size of the replies to a message, in bytes. Only messages with large replies are listed.
    sizes: StableMap<MessageType, usize>,
}

#[derive(Default)]
struct Receiver {
    bytes: usize,
    /// The regions in which requests of this receiver wait.
    regions: Vec<Weak<Notify>>,
}

/// Bytes that count for a receiver until this is dropped.
pub(super) struct Charge {
    replies: Arc<Replies>,
    receiver: NodeKey,
    bytes: usize,
}

impl Replies {
    /// Sets the origin of this node's own requests.
    pub(super) fn set_own_origin(&self, origin: NodeKey) {
        self.own_origin.store(origin.0, Ordering::Relaxed);
    }

    /// Returns whether there ever was a large reply, so that requests may have to wait.
    pub(super) fn any(&self) -> bool {
        self.any.load(Ordering::Relaxed)
    }

    /// Returns whether so many bytes wait for a receiver that none of its requests may run.
    pub(super) fn is_full(&self, receiver: NodeKey) -> bool {
        self.full.load(Ordering::Relaxed) > 0 && self.bytes(receiver) >= FULL_BYTES
    }

    /// Returns whether a request has to wait before its handler runs. If other requests of the receiver are already
    /// waiting (`behind`), all of its requests for large replies wait.
    pub(super) fn has_to_wait(&self, receiver: NodeKey, message: MessageType, behind: bool) -> bool {
        let state = self.state.lock();
        let bytes = state.receivers.get(&receiver).map_or(0, |receiver| receiver.bytes);
        match state.sizes.contains_key(&message) {
            true => behind || bytes >= WAITING_BYTES_MAX,
            false => bytes >= FULL_BYTES,
        }
    }

    /// Returns how many bytes wait for a receiver.
    pub(super) fn bytes(&self, receiver: NodeKey) -> usize {
        self.state.lock().receivers.get(&receiver).map_or(0, |receiver| receiver.bytes)
    }

    /// Counts the reply of a handler that has ended, if it is large. If too many bytes already wait, the handler has
    /// to run again.
    pub(super) fn record(self: &Arc<Self>, report: Report) -> (Report, Option<Charge>) {
        let Report::Handled(Handled {
            cause: Cause::Request(request), write, reply: Reply::Value(reply), sends, ..
        }) = &report
        else {
            return (report, None);
        };
        let (receiver, bytes) = (request.session.origin, reply.len());
        if bytes < LARGE_REPLY_BYTES || self.is_own_origin(receiver) {
            return (report, None);
        }
        if write.is_none() && sends.is_empty() && self.bytes(receiver) + bytes > KEPT_BYTES_MAX {
            return (Report::Postponed(*request), None);
        }
        (report, Some(self.charge(receiver, bytes)))
    }

    /// Learns the size of a reply to a message.
    pub(super) fn learn(&self, message: MessageType, bytes: usize) {
        let mut state = self.state.lock();
        let size = state.sizes.entry(message).or_insert(bytes);
        // The size changes by a quarter of the difference, so that one unusual reply has little effect.
        *size = (3 * *size + bytes) / 4;
        if *size < LARGE_REPLY_BYTES {
            state.sizes.remove(&message);
        }
    }

    /// Counts the expected reply to a waiting request, if there is room for it. Otherwise `region` is notified when a
    /// reply has arrived.
    pub(super) fn reserve(
        self: &Arc<Self>,
        receiver: NodeKey,
        message: MessageType,
        region: Weak<Notify>,
    ) -> Option<Charge> {
        let mut state = self.state.lock();
        let expected = state.sizes.get(&message).copied().unwrap_or(0);
        let waiting = state.receivers.entry(receiver).or_default();
        if waiting.bytes > 0 && waiting.bytes + expected > WAITING_BYTES_MAX {
            if !waiting.regions.iter().any(|other| other.ptr_eq(&region)) {
                waiting.regions.push(region);
            }
            return None;
        }
        drop(state);
        Some(self.charge(receiver, expected))
    }

    /// Counts bytes that wait for a receiver.
    pub(super) fn charge(self: &Arc<Self>, receiver: NodeKey, bytes: usize) -> Charge {
        self.any.store(true, Ordering::Relaxed);
        let mut state = self.state.lock();
        let waiting = state.receivers.entry(receiver).or_default();
        let was_full = waiting.bytes >= FULL_BYTES;
        waiting.bytes += bytes;
        if !was_full && waiting.bytes >= FULL_BYTES {
            self.full.fetch_add(1, Ordering::Relaxed);
        }
        Charge { replies: self.clone(), receiver, bytes }
    }

    fn is_own_origin(&self, origin: NodeKey) -> bool {
        self.own_origin.load(Ordering::Relaxed) == origin.0
    }
}

impl Charge {
    /// Returns the number of bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        let mut state = self.replies.state.lock();
        let Some(waiting) = state.receivers.get_mut(&self.receiver) else { return };
        let was_full = waiting.bytes >= FULL_BYTES;
        waiting.bytes -= self.bytes;
        if was_full && waiting.bytes < FULL_BYTES {
            self.replies.full.fetch_sub(1, Ordering::Relaxed);
        }
        let regions = std::mem::take(&mut waiting.regions);
        if waiting.bytes == 0 {
            state.receivers.remove(&self.receiver);
        }
        drop(state);
        for region in regions.iter().filter_map(Weak::upgrade) {
            region.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::{RequestId, SessionId};

    const RECEIVER: NodeKey = NodeKey(1);
    const OTHER: NodeKey = NodeKey(2);
    const LARGE: MessageType = (1, 1);
    const SMALL: MessageType = (1, 2);
    const REPLY_BYTES: usize = 16 << 20;

    fn replies() -> Arc<Replies> {
        let replies = Arc::new(Replies::default());
        replies.learn(LARGE, REPLY_BYTES);
        replies
    }

    fn charge(recorded: (Report, Option<Charge>)) -> Option<Charge> {
        assert!(matches!(recorded.0, Report::Handled(_)), "the reply was dropped");
        recorded.1
    }

    fn read(origin: NodeKey, bytes: usize) -> Report {
        read_that_sends(origin, bytes, Vec::new())
    }

    fn read_that_sends(origin: NodeKey, bytes: usize, sends: Vec<crate::actor::scope::Held>) -> Report {
        let cause = Cause::Request(RequestId { session: SessionId { origin, entity_type: 1, shard: 0 }, sequence: 0 });
        Report::Handled(Handled {
            cause,
            write: None,
            reply: Reply::Value(vec![0; bytes]),
            sends,
            is_guarded: false,
            is_repeatable: true,
        })
    }

    #[test]
    fn requests_for_large_replies_wait_before_other_requests_of_the_receiver() {
        let replies = replies();
        let waits = |receiver| [LARGE, SMALL].map(|message| replies.has_to_wait(receiver, message, false));
        let mut charges = vec![replies.charge(RECEIVER, REPLY_BYTES)];
        assert_eq!(waits(RECEIVER), [false, false]);
        charges.push(replies.charge(RECEIVER, REPLY_BYTES));
        assert_eq!(waits(RECEIVER), [true, false]);
        assert!(!replies.is_full(RECEIVER));
        charges.push(replies.charge(RECEIVER, REPLY_BYTES));
        assert_eq!((waits(RECEIVER), waits(OTHER)), ([true, true], [false, false]));
        assert!(replies.is_full(RECEIVER) && !replies.is_full(OTHER));
        drop(charges);
        assert_eq!((waits(RECEIVER), replies.is_full(RECEIVER), replies.bytes(RECEIVER)), ([false; 2], false, 0));
    }

    #[test]
    fn at_least_one_request_is_admitted() {
        let replies = replies();
        let reserve = |message| replies.reserve(RECEIVER, message, Weak::new());
        let two = [reserve(LARGE).unwrap(), reserve(LARGE).unwrap()];
        assert!(reserve(LARGE).is_none());
        drop(two);
        let huge = replies.charge(RECEIVER, 2 * WAITING_BYTES_MAX);
        assert!(reserve(SMALL).is_none());
        drop(huge);
        replies.learn(SMALL, 16 * WAITING_BYTES_MAX);
        assert!(reserve(SMALL).is_some(), "no other reply is waiting");
    }

    #[test]
    fn a_reply_above_the_limit_is_dropped_if_its_handler_can_run_again() {
        let replies = Arc::new(Replies::default());
        let _waiting = replies.charge(RECEIVER, KEPT_BYTES_MAX);
        assert!(matches!(replies.record(read(RECEIVER, LARGE_REPLY_BYTES)).0, Report::Postponed(_)));
        let effect = read_that_sends(RECEIVER, LARGE_REPLY_BYTES, vec![Box::new(|| Box::pin(async {}))]);
        assert_eq!(
            charge(replies.record(effect)).unwrap().bytes(),
            LARGE_REPLY_BYTES,
            "running the handler again would repeat its sends"
        );
        assert!(charge(replies.record(read(OTHER, LARGE_REPLY_BYTES))).is_some());
        assert!(charge(replies.record(read(OTHER, LARGE_REPLY_BYTES - 1))).is_none());
    }

    #[test]
    fn replies_to_the_node_itself_do_not_count() {
        let replies = Arc::new(Replies::default());
        replies.set_own_origin(RECEIVER);
        assert!(charge(replies.record(read(RECEIVER, REPLY_BYTES))).is_none());
        assert!(!replies.any());
    }

    #[test]
    fn a_message_whose_replies_became_small_no_longer_waits() {
        let replies = replies();
        (0..64).for_each(|_| replies.learn(LARGE, 10));
        let _waiting = replies.charge(RECEIVER, WAITING_BYTES_MAX);
        assert!(!replies.has_to_wait(RECEIVER, LARGE, true));
    }
}
