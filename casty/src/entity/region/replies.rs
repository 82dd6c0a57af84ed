//! Limits the large replies of this node that have not arrived yet: for each receiver, and for all of them together.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::requests::{LargeRequests, add_region};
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

/// When this many bytes wait for all receivers together, each request for a large reply waits. From a quarter on, each receiver gets
/// one large reply at a time, which leaves the rest to those that keep reading. From half on, replies that were not expected count
/// as [full](Replies::is_full).
const ALL_REPLIES_BYTES_MAX: usize = 1 << 30;

/// That bound is at most this part of the memory limit of the process.
const REPLIES_SHARE: u64 = 8;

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
    /// Whether any receiver may be [full](Self::is_full).
    may_be_full: AtomicBool,
    /// The origin of this node's own requests.
    own_origin: AtomicU64,
    /// The memory limit of the process, or 0 if it is unknown.
    memory_limit: AtomicU64,
    /// The large requests that have no reply yet.
    pub(super) requests: Arc<LargeRequests>,
}

struct State {
    receivers: StableMap<NodeKey, Receiver>,
    /// The bytes of all receivers.
    bytes: usize,
    bytes_max: usize,
    /// The number of receivers for which at least [`FULL_BYTES`] wait.
    full: usize,
    /// The regions in which requests wait because of the bytes of all receivers.
    regions: Vec<Weak<Notify>>,
    /// The usual size of the replies to a message, in bytes. Only messages with large replies are listed.
    sizes: StableMap<MessageType, usize>,
}

#[derive(Default)]
struct Receiver {
    bytes: usize,
    /// The part of `bytes` that is reserved for handlers which have not ended.
    reserved: usize,
    /// The regions in which requests of this receiver wait.
    regions: Vec<Weak<Notify>>,
}

/// Bytes that count for a receiver until this is dropped.
pub(super) struct Charge {
    replies: Arc<Replies>,
    receiver: NodeKey,
    bytes: usize,
    kind: ChargeKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ChargeKind {
    Reply,
    /// The expected size of a reply.
    Reserved,
    /// The size of a reply that was dropped. It doesn't count.
    Dropped,
}

impl Default for State {
    fn default() -> Self {
        Self {
            receivers: StableMap::default(),
            bytes: 0,
            bytes_max: ALL_REPLIES_BYTES_MAX,
            full: 0,
            regions: Vec::new(),
            sizes: StableMap::default(),
        }
    }
}

impl State {
    fn bytes_of(&self, receiver: NodeKey) -> usize {
        self.receivers.get(&receiver).map_or(0, |receiver| receiver.bytes)
    }

    /// Returns whether the node has no room for `bytes` more, if they are for this receiver and it has to wait for them anyway.
    fn is_crowded_for(&self, receiver: NodeKey, bytes: usize) -> bool {
        match self.bytes_of(receiver) {
            0 => self.bytes >= self.bytes_max,
            _ => self.bytes + bytes > self.bytes_max / 4,
        }
    }

    /// Returns whether the node would be half full with `bytes` more, while a reply is on its way to this receiver.
    fn is_half_full_for(&self, receiver: NodeKey, bytes: usize) -> bool {
        // A reservation must not hold back its own request.
        let has_reply = |receiver: &Receiver| receiver.bytes > receiver.reserved;
        self.bytes + bytes > self.bytes_max / 2 && self.receivers.get(&receiver).is_some_and(has_reply)
    }

    fn is_full(&self, receiver: NodeKey) -> bool {
        self.bytes_of(receiver) >= FULL_BYTES || self.is_half_full_for(receiver, 0)
    }

    /// Returns whether a reply of this size has to be dropped, if its handler can run again.
    fn lacks_room(&self, receiver: NodeKey, bytes: usize) -> bool {
        match self.bytes_of(receiver) {
            0 => self.bytes >= self.bytes_max,
            waiting => waiting + bytes > KEPT_BYTES_MAX || self.is_half_full_for(receiver, bytes),
        }
    }

    fn may_be_full(&self) -> bool {
        self.full > 0 || self.bytes > self.bytes_max / 2
    }
}

impl Replies {
    /// Limits the replies to their share of the memory of the process.
    pub(crate) fn set_memory_limit(&self, limit: u64) {
        self.memory_limit.store(limit, Ordering::Relaxed);
        let mut state = self.state.lock();
        state.bytes_max = (limit / REPLIES_SHARE).min(ALL_REPLIES_BYTES_MAX as u64) as usize;
        self.may_be_full.store(state.may_be_full(), Ordering::Relaxed);
    }

    /// Returns the memory limit of the process, which recorded replies and large requests follow too.
    pub(super) fn memory_limit(&self) -> u64 {
        match self.memory_limit.load(Ordering::Relaxed) {
            0 => u64::MAX,
            limit => limit,
        }
    }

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
        self.may_be_full.load(Ordering::Relaxed) && self.state.lock().is_full(receiver)
    }

    /// Returns whether a request has to wait before its handler runs. If other requests of the receiver are already
    /// waiting (`behind`), all of its requests for large replies wait.
    pub(super) fn has_to_wait(&self, receiver: NodeKey, message: MessageType, behind: bool) -> bool {
        let state = self.state.lock();
        match state.sizes.contains_key(&message) && !self.is_own_origin(receiver) {
            true => behind || state.bytes_of(receiver) >= WAITING_BYTES_MAX || state.is_crowded_for(receiver, 0),
            false => state.is_full(receiver),
        }
    }

    /// Returns how many bytes wait for a receiver.
    pub(super) fn bytes(&self, receiver: NodeKey) -> usize {
        self.state.lock().bytes_of(receiver)
    }

    /// Counts the reply of a handler that has ended, if it is large. If too many bytes already wait, the handler has
    /// to run again, and the charge only tells the size.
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
        if write.is_none() && sends.is_empty() && self.state.lock().lacks_room(receiver, bytes) {
            let dropped = Charge { replies: self.clone(), receiver, bytes, kind: ChargeKind::Dropped };
            return (Report::Postponed(*request), Some(dropped));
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
        if let Some(waiting) = state.receivers.get_mut(&receiver)
            && waiting.bytes > 0
            && waiting.bytes + expected > WAITING_BYTES_MAX
        {
            add_region(&mut waiting.regions, region);
            return None;
        }
        if state.is_full(receiver) || expected > 0 && state.is_crowded_for(receiver, expected) {
            add_region(&mut state.regions, region);
            return None;
        }

        drop(state);
        Some(self.charge_as(ChargeKind::Reserved, receiver, expected))
    }

    /// Counts bytes that wait for a receiver.
    pub(super) fn charge(self: &Arc<Self>, receiver: NodeKey, bytes: usize) -> Charge {
        self.charge_as(ChargeKind::Reply, receiver, bytes)
    }

    fn charge_as(self: &Arc<Self>, kind: ChargeKind, receiver: NodeKey, bytes: usize) -> Charge {
        self.any.store(true, Ordering::Relaxed);
        let mut state = self.state.lock();
        let waiting = state.receivers.entry(receiver).or_default();
        let was_full = waiting.bytes >= FULL_BYTES;
        waiting.bytes += bytes;
        if kind == ChargeKind::Reserved {
            waiting.reserved += bytes;
        }

        if !was_full && waiting.bytes >= FULL_BYTES {
            state.full += 1;
        }
        state.bytes += bytes;
        self.may_be_full.store(state.may_be_full(), Ordering::Relaxed);
        Charge { replies: self.clone(), receiver, bytes, kind }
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
        if self.kind == ChargeKind::Dropped {
            return;
        }

        let mut guard = self.replies.state.lock();
        let state = &mut *guard;
        let Some(waiting) = state.receivers.get_mut(&self.receiver) else { return };
        let was_full = waiting.bytes >= FULL_BYTES;
        waiting.bytes -= self.bytes;
        if self.kind == ChargeKind::Reserved {
            waiting.reserved -= self.bytes;
        }
        if was_full && waiting.bytes < FULL_BYTES {
            state.full -= 1;
        }
        state.bytes -= self.bytes;

        let mut regions = std::mem::take(&mut waiting.regions);
        regions.append(&mut state.regions);
        if waiting.bytes == 0 {
            state.receivers.remove(&self.receiver);
        }
        self.replies.may_be_full.store(state.may_be_full(), Ordering::Relaxed);
        drop(guard);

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

    /// Returns the replies of a node that has room for 32 replies of one mebibyte.
    fn of_small_node() -> Arc<Replies> {
        let replies = Arc::new(Replies::default());
        replies.set_memory_limit(256 << 20);
        replies.learn(LARGE, 1 << 20);
        replies
    }

    /// Runs the handlers of 40 reads of each receiver, all admitted before the first reply. Returns the replies that are kept.
    fn stall(replies: &Arc<Replies>, receivers: std::ops::Range<u64>) -> Vec<Charge> {
        let mut kept = Vec::new();
        for receiver in receivers {
            for _ in 0..40 {
                if let (Report::Handled(_), charge) = replies.record(read(NodeKey(receiver), 1 << 20)) {
                    kept.extend(charge);
                }
            }
        }
        kept
    }

    #[test]
    fn stalled_receivers_leave_room_for_one_that_reads() {
        let replies = of_small_node();
        let stalled = stall(&replies, 10..20);
        assert_eq!(stalled.len(), 25);
        assert!(replies.is_full(NodeKey(19)) && replies.has_to_wait(NodeKey(19), LARGE, false));

        assert!(!replies.has_to_wait(RECEIVER, LARGE, false));
        let reserved = replies.reserve(RECEIVER, LARGE, Weak::new()).unwrap();
        assert!(replies.reserve(RECEIVER, LARGE, Weak::new()).is_none(), "it gets one at a time");
        assert!(!replies.is_full(RECEIVER));
        assert!(charge(replies.record(read(RECEIVER, 1 << 20))).is_some());
        drop(reserved);
    }

    #[test]
    fn the_replies_to_all_receivers_stay_within_their_share_of_the_memory() {
        let replies = of_small_node();
        replies.set_own_origin(OTHER);
        let stalled = stall(&replies, 10..100);
        assert_eq!(stalled.len(), 32);
        assert_eq!([LARGE, SMALL].map(|message| replies.has_to_wait(RECEIVER, message, false)), [true, false]);
        assert!(!replies.has_to_wait(OTHER, LARGE, false));

        let region = Arc::new(Notify::new());
        assert!(replies.reserve(RECEIVER, LARGE, Arc::downgrade(&region)).is_none());
        drop(stalled);
        assert!(futures_util::FutureExt::now_or_never(region.notified()).is_some());
        assert!(replies.reserve(RECEIVER, LARGE, Weak::new()).is_some());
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
