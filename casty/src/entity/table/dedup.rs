//! Records which requests are answered, and how. Only applied log entries change the records, so all replicas have the
//! same.

use std::collections::{BTreeSet, VecDeque};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Reply;
use crate::base::{BySequence, NodeKey, RequestId, SessionId, SmallBytes, StableMap};

/// The answers of one group's sessions that their origins may still ask for.
///
/// A session keeps the floor below which all requests are answered, and the reply to every recorded request above it.
/// The highest answered sequence alone would not be enough, because the commits of different entities finish out of
/// order.
#[derive(Debug)]
pub(crate) struct SessionTable<R = Recorded> {
    sessions: StableMap<SessionId, Session<R>>,
    expired: Expired,
    bytes: usize,
}

/// How many expired origins are remembered, and refused.
///
/// An origin belonged to no live node when it expired, and frames arrive within seconds. So when an
/// origin is forgotten again, after this many others, no frame from it can still arrive.
const EXPIRED_MAX: usize = 65_536;

/// The expired origins, which are refused.
#[derive(Default, Debug)]
struct Expired {
    origins: BTreeSet<NodeKey>,
    /// The same origins, the oldest first.
    order: VecDeque<NodeKey>,
}

impl Expired {
    fn insert(&mut self, origin: NodeKey) {
        if !self.origins.insert(origin) {
            return;
        }
        self.order.push_back(origin);
        if self.order.len() > EXPIRED_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.origins.remove(&oldest);
        }
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Session<R> {
    floor: u64,
    replies: BySequence<R>,
    /// The size of the replies, in bytes.
    #[serde(skip)]
    bytes: usize,
}

/// An answer that a session table can keep.
pub(crate) trait Kept: Clone {
    /// Returns the size of the answer, in bytes.
    fn bytes(&self) -> usize;
}

/// A recorded answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Recorded {
    /// The encoded return value of the handler.
    Value(SmallBytes),
    /// The handler failed.
    Failed,
}

impl From<Reply<'_>> for Recorded {
    fn from(reply: Reply<'_>) -> Self {
        match reply {
            Reply::Value(bytes) => Self::Value(bytes.into()),
            Reply::Failed => Self::Failed,
        }
    }
}

impl Kept for Recorded {
    fn bytes(&self) -> usize {
        if let Self::Value(bytes) = self { bytes.len() } else { 0 }
    }
}

/// Returns the memory that a reply takes, in bytes.
fn cost(reply: &impl Kept) -> usize {
    /// The entry in its session.
    const OVERHEAD_BYTES: usize = 48;
    OVERHEAD_BYTES + reply.bytes()
}

impl<R: Kept> SessionTable<R> {
    /// Returns the recorded answer to a request, if its origin has not confirmed it yet.
    pub(crate) fn recorded(&self, id: RequestId) -> Option<&R> {
        self.sessions.get(&id.session)?.replies.get(id.sequence)
    }

    /// Returns whether a request may still be recorded: it is not answered, not below the floor, and its origin is not
    /// expired.
    pub(crate) fn admits(&self, id: RequestId) -> bool {
        !self.is_expired(id.session.origin)
            && self
                .sessions
                .get(&id.session)
                .is_none_or(|session| id.sequence >= session.floor && session.replies.get(id.sequence).is_none())
    }

    /// Records an answer, and drops the answers below `floor`.
    pub(crate) fn record(&mut self, id: RequestId, floor: u64, reply: R) {
        let session = self.sessions.entry(id.session).or_default();
        self.bytes -= session.bytes;
        session.confirm(floor);
        session.put(id.sequence, reply);
        self.bytes += session.bytes;
    }

    /// Shortens answers with `shortened` until all answers take at most `max` bytes.
    ///
    /// It always shortens the oldest answer of the largest session, so that origins with small answers lose nothing to
    /// origins with large ones. The result depends on the table only, so it is the same on every replica.
    pub(crate) fn shrink(&mut self, max: usize, shortened: impl Fn(&R) -> Option<R>) {
        while self.bytes > max {
            let largest = self.sessions.iter_mut().max_by_key(|(id, session)| (session.bytes, **id));
            let Some((_, session)) = largest else { return };
            let oldest = session.replies.iter().find_map(|(sequence, reply)| Some((sequence, shortened(reply)?)));
            let Some((sequence, short)) = oldest else { return };
            self.bytes -= session.bytes;
            session.put(sequence, short);
            self.bytes += session.bytes;
        }
    }

    /// Drops the answers below the `floor` of their session, the sessions of `refused` origins, and sessions without
    /// answers.
    pub(crate) fn prune(&mut self, floor: impl Fn(SessionId) -> Option<u64>, refused: impl Fn(NodeKey) -> bool) {
        let bytes = &mut self.bytes;
        self.sessions.retain(|id, session| {
            *bytes -= session.bytes;
            session.confirm(floor(*id).unwrap_or_default());
            let keep = !session.replies.is_empty() && !refused(id.origin);
            if keep {
                *bytes += session.bytes;
            }
            keep
        });
    }

    /// Drops the sessions of an origin that is gone, and refuses the origin from now on.
    pub(crate) fn expire(&mut self, origin: NodeKey) {
        self.expired.insert(origin);
        let bytes = &mut self.bytes;
        self.sessions.retain(|id, session| {
            let keep = id.origin != origin;
            if !keep {
                *bytes -= session.bytes;
            }
            keep
        });
    }

    /// Drops the session of each request. A session that has recorded a later request is in use again, and stays.
    pub(crate) fn end(&mut self, last: &[RequestId]) {
        for id in last {
            if let Some(session) = self.sessions.get(&id.session)
                && session.last() <= id.sequence
            {
                self.bytes -= session.bytes;
                self.sessions.remove(&id.session);
            }
        }
    }

    /// Iterates over the last recorded request of each session.
    pub(crate) fn last_requests(&self) -> impl Iterator<Item = RequestId> {
        self.sessions.iter().map(|(id, session)| RequestId { session: *id, sequence: session.last() })
    }

    /// Iterates over the sessions, with the bytes of their replies.
    pub(crate) fn sizes(&self) -> impl Iterator<Item = (SessionId, usize)> {
        self.sessions.iter().map(|(id, session)| (*id, session.bytes))
    }

    /// Iterates over all recorded answers.
    pub(super) fn replies(&self) -> impl Iterator<Item = (RequestId, &R)> {
        self.sessions.iter().flat_map(|(id, session)| {
            session.replies.iter().map(move |(sequence, reply)| (RequestId { session: *id, sequence }, reply))
        })
    }

    /// Returns whether an origin is refused.
    pub(crate) fn is_expired(&self, origin: NodeKey) -> bool {
        self.expired.origins.contains(&origin)
    }

    /// Returns whether the table has this session.
    pub(crate) fn has(&self, session: SessionId) -> bool {
        self.sessions.contains_key(&session)
    }

    /// Returns the origins that have sessions.
    pub(crate) fn origins(&self) -> BTreeSet<NodeKey> {
        self.sessions.keys().map(|session| session.origin).collect()
    }

    /// Returns the number of sessions.
    pub(crate) fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Returns the approximate memory that the recorded replies take, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the content of the table in a fixed order, for a snapshot.
    pub(super) fn to_parts(&self) -> Parts<R> {
        let mut sessions: Vec<_> = self.sessions.iter().map(|(id, session)| (*id, session.clone())).collect();
        sessions.sort_by_key(|(id, _)| *id);
        Parts { sessions, expired: self.expired.order.iter().copied().collect() }
    }

    /// Restores the table from a snapshot.
    pub(super) fn from_parts(parts: Parts<R>) -> Self {
        let mut sessions: StableMap<_, Session<R>> = parts.sessions.into_iter().collect();
        for session in sessions.values_mut() {
            session.bytes = session.replies.iter().map(|(_, reply)| cost(reply)).sum();
        }
        let bytes = sessions.values().map(|session| session.bytes).sum();
        let mut expired = Expired::default();
        parts.expired.into_iter().for_each(|origin| expired.insert(origin));
        Self { sessions, expired, bytes }
    }
}

impl SessionTable {
    /// Drops replies that their callers have received. A late copy of such a request still doesn't run, and nobody waits for its answer.
    pub(crate) fn drop_replies(&mut self, requests: &[RequestId]) {
        for &id in requests {
            if self.recorded(id).is_some() {
                self.record(id, 0, Recorded::Failed);
            }
        }
    }
}

impl<R: Kept> Session<R> {
    /// Returns the sequence of the last recorded request.
    fn last(&self) -> u64 {
        self.replies.iter().last().map_or(self.floor, |(sequence, _)| sequence)
    }

    /// Drops the replies below `floor`, because they are confirmed.
    fn confirm(&mut self, floor: u64) {
        if floor > self.floor {
            self.floor = floor;
            self.replies.remove_below(floor, |reply| self.bytes -= cost(&reply));
        }
    }

    fn put(&mut self, sequence: u64, reply: R) {
        self.bytes += cost(&reply);
        if let Some(old) = self.replies.insert(sequence, reply) {
            self.bytes -= cost(&old);
        }
    }
}

impl<R> Default for SessionTable<R> {
    fn default() -> Self {
        Self { sessions: StableMap::default(), expired: Expired::default(), bytes: 0 }
    }
}

impl<R> Default for Session<R> {
    fn default() -> Self {
        Self { floor: 0, replies: BySequence::default(), bytes: 0 }
    }
}

impl<R: Kept + Serialize> Serialize for SessionTable<R> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.to_parts().serialize(serializer)
    }
}

impl<'de, R: Kept + Deserialize<'de>> Deserialize<'de> for SessionTable<R> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Parts::deserialize(deserializer).map(Self::from_parts)
    }
}

/// The form of a [`SessionTable`] in a snapshot.
#[derive(Serialize, Deserialize)]
pub(super) struct Parts<R = Recorded> {
    sessions: Vec<(SessionId, Session<R>)>,
    expired: Vec<NodeKey>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(sequence: u64) -> RequestId {
        RequestId { session: SessionId { origin: NodeKey(1), entity_type: 2, shard: 3 }, sequence }
    }

    fn value(byte: u8) -> Recorded {
        Reply::Value(&[byte]).into()
    }

    #[test]
    fn answers_are_kept_until_the_floor_passes_them() {
        let mut table = SessionTable::default();
        table.record(request(5), 0, value(5));
        table.record(request(3), 0, value(3));
        assert!(table.admits(request(4)), "a request below the highest answered one may be unanswered");
        assert!(!table.admits(request(3)) && !table.admits(request(5)));
        table.record(request(6), 4, value(6));
        assert_eq!(table.recorded(request(3)), None);
        assert!(!table.admits(request(3)), "a request below the floor never runs again");
        assert_eq!(table.recorded(request(5)), Some(&value(5)));
    }

    #[test]
    fn dropped_answers_free_their_bytes() {
        let mut table = SessionTable::default();
        for sequence in 0..100 {
            table.record(request(sequence), sequence, value(0));
        }
        assert_eq!(table.bytes(), cost(&value(0)));
        table.expire(NodeKey(1));
        assert_eq!((table.bytes(), table.len()), (0, 0));
    }

    #[test]
    fn a_dropped_reply_frees_its_bytes_and_its_request_stays_answered() {
        let mut table = SessionTable::default();
        table.record(request(3), 0, value(3));
        table.record(request(5), 0, value(5));
        table.drop_replies(&[request(4), request(5)]);

        assert_eq!([3, 4, 5].map(|sequence| table.admits(request(sequence))), [false, true, false]);
        assert_eq!(table.recorded(request(3)), Some(&value(3)));
        assert_eq!(table.bytes(), cost(&value(3)) + cost(&Recorded::Failed));
    }

    #[test]
    fn a_session_that_is_used_again_does_not_end() {
        let mut table = SessionTable::default();
        table.record(request(3), 0, value(3));
        let last: Vec<_> = table.last_requests().collect();
        table.record(request(9), 9, value(9));
        table.end(&last);
        assert_eq!(table.recorded(request(9)), Some(&value(9)));
        table.end(&[request(9)]);
        assert_eq!((table.bytes(), table.len()), (0, 0));
    }

    #[test]
    fn the_memory_of_expired_origins_is_bounded_and_the_same_after_a_snapshot() {
        let mut table = SessionTable::<Recorded>::default();
        (0..=EXPIRED_MAX as u64).for_each(|origin| table.expire(NodeKey(origin)));
        let mut copy = SessionTable::from_parts(table.to_parts());
        for table in [&mut table, &mut copy] {
            assert_eq!((table.is_expired(NodeKey(0)), table.is_expired(NodeKey(1))), (false, true));
            table.expire(NodeKey(u64::MAX));
            assert_eq!((table.is_expired(NodeKey(1)), table.is_expired(NodeKey(2))), (false, true));
        }
    }

    #[test]
    fn only_the_largest_session_loses_its_oldest_answers() {
        let of = |origin: u64, sequence| RequestId {
            session: SessionId { origin: NodeKey(origin), ..request(0).session },
            sequence,
        };
        let large = || Recorded::from(Reply::Value(&[7; 1_000]));
        let mut table = SessionTable::default();
        table.record(of(1, 0), 0, large());
        (0..4).for_each(|sequence| table.record(of(2, sequence), 0, large()));
        let short = |reply: &Recorded| (reply.bytes() > 0).then_some(Recorded::Failed);
        let mut restored = SessionTable::<Recorded>::from_parts(table.to_parts());
        for table in [&mut table, &mut restored] {
            table.shrink(3 * cost(&large()) + 2 * cost(&Recorded::Failed), short);
            let kept = |origin, sequence| table.recorded(of(origin, sequence)) == Some(&large());
            assert_eq!([0, 1, 2, 3].map(|sequence| kept(2, sequence)), [false, false, true, true]);
            assert!(kept(1, 0), "the small session keeps its answer");
            assert!(!table.admits(of(2, 0)), "the request still counts as answered");
        }
        table.shrink(0, short);
        assert_eq!(table.bytes(), 5 * cost(&Recorded::Failed), "every answer is already shortened");
        table.record(of(2, 4), 4, Recorded::Failed);
        table.record(of(1, 1), 1, Recorded::Failed);
        assert_eq!(table.bytes(), 2 * cost(&Recorded::Failed));
    }

    #[test]
    fn an_expired_origin_is_refused_also_after_a_snapshot() {
        let mut table = SessionTable::<Recorded>::default();
        table.expire(NodeKey(1));
        assert!(!table.admits(request(0)));
        let table = SessionTable::from_parts(table.to_parts());
        assert!(!table.admits(request(0)));
    }
}
