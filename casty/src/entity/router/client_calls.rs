//! Counts the calls of the clients that are connected to a node.
//!
//! Only a caller knows of all its failures, so a client that can read level 3 sends its own counts. For a client of an earlier release,
//! the node pairs the requests and the answers on its connection.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::calls::{CallCount, Calls, CountedCall, FailureKind};
use crate::base::{EntityId, NodeKey, SessionId, Tally};
use crate::entity::protocol::{ARRIVED, Call, Outcome, RegionMessage, RouterMessage};
use crate::entity::ranking::{RANKED_ID_BYTES_MAX, Ranked};

/// The most pairs of a type and a message that a node counts for its clients in one period. A client can send any tags.
const CLIENT_MESSAGES_MAX: usize = 4_096;

/// The most unanswered requests of earlier clients that a node keeps track of.
const PAIRED_REQUESTS_MAX: usize = 65_536;

/// The calls that have ended in a client since it last sent its counts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SentCalls {
    /// With the tags of the type and of the message.
    pub(crate) counts: Vec<((u32, u32), CallCount)>,
    /// The entities with the most calls that have timed out or found no room.
    pub(crate) overloaded: Vec<Ranked>,
}

impl From<Calls> for SentCalls {
    fn from(calls: Calls) -> Self {
        Self { counts: calls.counts.into_iter().collect(), overloaded: calls.overloaded.top() }
    }
}

/// The calls of a node's clients.
#[derive(Default)]
pub(crate) struct ClientCalls {
    ended: Calls,
    /// By the client, the session and the sequence.
    open: BTreeMap<(NodeKey, SessionId, u64), OpenCall>,
}

struct OpenCall {
    call: CountedCall,
    /// `None` if the id is too long for a ranking.
    entity: Option<EntityId>,
    /// The opening of the session under which the request was last sent.
    counter: u64,
}

impl ClientCalls {
    /// Takes the calls that have ended since this was last called.
    pub(super) fn take(&mut self) -> Calls {
        std::mem::take(&mut self.ended)
    }

    /// Adds the counts that a client has sent.
    pub(crate) fn add(&mut self, sent: SentCalls) {
        for (key, count) in sent.counts {
            if is_possible(&count) && self.has_room_for(key) {
                self.ended.counts.entry(key).or_default().add(&count);
            }
        }
        for ((entity_type, id), calls) in sent.overloaded {
            self.ended.overloaded.add(entity_type, &id, calls);
        }
    }

    /// Takes a frame that an earlier client has sent.
    pub(crate) fn see_request(&mut self, client: NodeKey, frame: RegionMessage, now: Instant) {
        let RegionMessage { session, counter, what, .. } = frame;
        match what {
            Call::Request(request) => {
                // These have ended without an answer on this connection. Another connection may have had it.
                let ended = (client, session, 0)..(client, session, request.floor);
                self.open.extract_if(ended, |_, _| true).for_each(drop);
                let key = (client, session, request.sequence);
                if let Some(repeated) = self.open.get_mut(&key) {
                    repeated.counter = counter;
                } else if self.open.len() < PAIRED_REQUESTS_MAX
                    && let Some(call) =
                        CountedCall::new(session.entity_type, session.shard, request.tag, &request.body, || now)
                {
                    let entity = (request.entity.as_str().len() <= RANKED_ID_BYTES_MAX).then_some(request.entity);
                    self.open.insert(key, OpenCall { call, entity, counter });
                }
            }
            // Before the answer, this says that the caller has stopped waiting.
            Call::Skip { sequence } if counter == ARRIVED => {
                self.end((client, session, sequence), Some(FailureKind::Timeout), now);
            }
            Call::Skip { .. } | Call::Open { .. } | Call::InUse { .. } => {}
        }
    }

    /// Takes a message that an earlier client gets.
    pub(crate) fn see_answer(&mut self, client: NodeKey, message: RouterMessage, now: Instant) {
        let RouterMessage::Answer { session, counter, sequence, outcome } = message else { return };
        let key = (client, session, sequence);
        let failure = match outcome {
            Outcome::Value(_) => None,
            Outcome::Failed => Some(FailureKind::Panicked),
            // Only nodes get such a reply.
            Outcome::Unconfirmed { .. } => return,
            // The client ignores the refusal of an earlier leader, and waits for the present one.
            _ if self.open.get(&key).is_none_or(|open| open.counter != counter) => return,
            Outcome::Full => Some(FailureKind::Overloaded),
            Outcome::Refused(why) => Some(FailureKind::of(&why.into())),
            Outcome::Unknown(_) => Some(FailureKind::Unknown),
        };
        self.end(key, failure, now);
    }

    /// Forgets the requests of a connection that has ended. The client repeats them on its next one.
    pub(crate) fn forget(&mut self, client: NodeKey) {
        self.open.retain(|(of, ..), _| *of != client);
    }

    fn end(&mut self, key: (NodeKey, SessionId, u64), failure: Option<FailureKind>, now: Instant) {
        let Some(OpenCall { call, entity, .. }) = self.open.remove(&key) else { return };
        if !self.has_room_for(call.key()) {
            return;
        }
        match entity {
            Some(entity) => self.ended.record(Some(call), &entity, now, failure),
            None => self.ended.count(call, now, failure),
        }
    }

    fn has_room_for(&self, key: (u32, u32)) -> bool {
        self.ended.counts.len() < CLIENT_MESSAGES_MAX || self.ended.counts.contains_key(&key)
    }
}

/// Returns whether a router can have made this count. Others would break the sums and the size of a report.
fn is_possible(count: &CallCount) -> bool {
    let buckets = Tally::bounds().count() + 1;
    count.times.len() <= buckets && count.failed() <= count.calls() && u32::try_from(count.calls()).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::actor::Access;
    use crate::base::GroupId;
    use crate::entity::protocol::Request;

    const CLIENT: NodeKey = NodeKey(1);
    const SESSION: SessionId = SessionId { origin: CLIENT, entity_type: 7, shard: 0 };

    fn request(calls: &mut ClientCalls, counter: u64, sequence: u64, floor: u64) {
        let what = Call::Request(Request {
            sequence,
            floor,
            entity: "ann".into(),
            tag: 9,
            access: Access::Write,
            body: Vec::new().into(),
            lineage: Default::default(),
            offers_witness: false,
        });
        calls.see_request(CLIENT, RegionMessage { group: GroupId(1), session: SESSION, counter, what }, Instant::now());
    }

    #[test]
    fn a_repeated_request_counts_once_with_the_answer_that_its_caller_takes() {
        let mut calls = ClientCalls::default();
        request(&mut calls, 1, 0, 0);
        request(&mut calls, 2, 0, 0);
        for (counter, outcome) in [(1, Outcome::Full), (2, Outcome::Failed), (2, Outcome::Failed)] {
            let answer = RouterMessage::Answer { session: SESSION, counter, sequence: 0, outcome };
            calls.see_answer(CLIENT, answer, Instant::now());
        }
        let count = &calls.take().counts[&(7, 9)];
        assert_eq!((count.calls(), count.failures[FailureKind::Panicked as usize]), (1, 1));
    }

    #[test]
    fn requests_without_an_answer_are_bounded_and_forgotten() {
        let mut calls = ClientCalls::default();
        let last = PAIRED_REQUESTS_MAX as u64;
        for sequence in 0..=last {
            request(&mut calls, 1, sequence, 0);
        }
        assert_eq!(calls.open.len(), PAIRED_REQUESTS_MAX);
        request(&mut calls, 1, last, last - 1);
        assert_eq!(calls.open.len(), 2);
        calls.forget(CLIENT);
        assert!(calls.open.is_empty() && calls.take().counts.is_empty());
    }

    #[test]
    fn impossible_counts_and_too_many_messages_are_dropped() {
        let mut calls = ClientCalls::default();
        let count = |times, failed| CallCount { times, failures: [failed, 0, 0, 0, 0, 0] };
        for impossible in [count(vec![1], 2), count(vec![1; 100], 0), count(vec![u64::MAX], 0)] {
            calls.add(SentCalls { counts: vec![((7, 9), impossible)], overloaded: Vec::new() });
        }
        assert!(calls.take().counts.is_empty());
        let counts = (0..5_000).map(|tag| ((7, tag), count(vec![1], 1))).collect();
        calls.add(SentCalls { counts, overloaded: Vec::new() });
        assert_eq!(calls.take().counts.len(), CLIENT_MESSAGES_MAX);
    }
}
