//! The requests of this node to one shard. They are numbered, and kept until they are answered.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::calls::CountedCall;
use super::sender::Way;
use crate::actor::Access;
use crate::actor::reply::ReplySlot;
use crate::base::{EntityId, Lineage, SmallBytes};
use crate::entity::open_sends::OpenSend;
use crate::raft::{LeaderId, LostLeaders};

/// An unanswered request.
pub(super) struct Pending {
    pub(super) entity: EntityId,
    pub(super) tag: u32,
    pub(super) access: Access,
    /// Kept because the request may have to be sent again to another leader.
    pub(super) body: SmallBytes,
    pub(super) lineage: Lineage,
    pub(super) reply: Option<Arc<dyn ReplySlot>>,
    /// Set for a send.
    pub(super) open: Option<OpenSend>,
    pub(super) deadline: Instant,
    /// When the window had room for the request.
    pub(super) admitted_at: Instant,
    /// The time that the caller has set for the request.
    pub(super) timeout: Duration,
    /// The last leader that the request was sent to, which may have applied it. `None` if the request never left.
    pub(super) sent_to: Option<LeaderId>,
    pub(super) lost: LostLeaders,
    pub(super) call: Option<CountedCall>,
    /// Whether its leader was told not to begin it any more.
    pub(super) is_withdrawn: bool,
}

impl Pending {
    /// Records that the connection to a leader broke. Returns whether this is the second leader that was lost while it
    /// had the request.
    fn leader_lost(&mut self, leader: LeaderId) -> bool {
        self.sent_to == Some(leader) && self.lost.add(leader)
    }
}

/// The numbered requests of a session. All requests below `floor` are answered or given up. Above it, the slot of an
/// answered request is empty.
#[derive(Default)]
pub(super) struct Session {
    floor: u64,
    slots: VecDeque<Option<Pending>>,
    /// The counter under which the session is open at the leader, or `None` if it has to be opened.
    pub(super) open: Option<u64>,
    /// The way of all frames of that opening.
    pub(super) way: Way,
    /// The requests from this sequence on were not sent before that opening.
    pub(super) fresh: u64,
    /// When the session counts as silent, if no answer arrives before.
    silent_at: Option<Instant>,
    /// How many times in a row the session was opened without an answer.
    silences: u32,
}

/// How long the leader may be silent before the session is opened again, in case an answer was lost. Running handlers
/// continue. A handler may just be slow, so the time doubles with each attempt.
const SILENCE: Duration = Duration::from_secs(1);

/// The speed that is assumed for large requests: a link of 5 Mbit/s, which carries each of them five times.
const NARROW_BYTES_A_SECOND: usize = 125_000;

/// How many times the silence doubles.
const SILENCE_DOUBLINGS: u32 = 4;

impl Session {
    /// Creates a session whose first request gets this sequence.
    pub(super) fn beginning_at(floor: u64) -> Self {
        Self { floor, ..Self::default() }
    }

    /// Returns whether no requests are in flight, and none has begun or was answered for a second.
    pub(super) fn is_unused(&self, now: Instant) -> bool {
        self.is_idle() && self.silent_at.is_none_or(|at| at <= now)
    }

    /// Records that an answer has arrived.
    pub(super) fn answer_received(&mut self, now: Instant) {
        self.silences = 0;
        self.silent_at = Some(now + SILENCE);
    }

    /// Records that the session was opened.
    pub(super) fn opened(&mut self, now: Instant) {
        self.silent_at = Some(now + SILENCE * (1 << self.silences.min(SILENCE_DOUBLINGS)));
        self.silences = self.silences.saturating_add(1);
    }

    /// Returns whether no answer has arrived for too long although requests are in flight.
    pub(super) fn is_silent(&self, now: Instant) -> bool {
        let is_overdue = |at| at <= now && at + self.travel_time() <= now;
        self.open.is_some() && !self.is_idle() && self.silent_at.is_some_and(is_overdue)
    }

    /// Returns how long the unanswered requests may need to reach the leader and its followers. Sending them again would only add to that.
    fn travel_time(&self) -> Duration {
        let bytes: usize = self.slots.iter().flatten().map(|pending| pending.body.len()).sum();
        Duration::from_secs((bytes / NARROW_BYTES_A_SECOND) as u64)
    }

    /// Returns how many sequences there are from the oldest unanswered request to the newest one.
    pub(super) fn span(&self) -> u64 {
        self.slots.len() as u64
    }

    /// Returns the newest request, unless it is answered.
    pub(super) fn last(&mut self) -> Option<&mut Pending> {
        self.slots.back_mut()?.as_mut()
    }

    /// Returns the floor. All requests below it are answered or given up.
    pub(super) fn floor(&self) -> u64 {
        self.floor
    }

    /// Returns the sequence of the next request.
    pub(super) fn next(&self) -> u64 {
        self.floor + self.slots.len() as u64
    }

    /// Returns whether no requests are in flight.
    pub(super) fn is_idle(&self) -> bool {
        self.slots.is_empty()
    }

    /// Adds a request, and returns its sequence.
    pub(super) fn push(&mut self, request: Pending) -> u64 {
        let sequence = self.next();
        if self.is_idle() {
            // Silence before this request says nothing about the leader now.
            self.silences = 0;
            self.silent_at = Some(request.admitted_at + SILENCE);
        }
        self.slots.push_back(Some(request));
        sequence
    }

    /// Takes out the request with this sequence; `None` if it is already answered. Raises the floor over empty slots.
    pub(super) fn take(&mut self, sequence: u64) -> Option<Pending> {
        let slot = self.slot(sequence)?;
        let request = self.slots.get_mut(slot)?.take();
        self.raise_floor();
        request
    }

    /// Returns a closed copy of the session that has the requests which `moves` picks. Each side has empty slots for the other's.
    pub(super) fn split_off(&mut self, moves: impl Fn(&Pending) -> bool) -> Self {
        let slots = self.slots.iter_mut().map(|slot| slot.take_if(|pending| moves(pending))).collect();
        let mut copy = Self { floor: self.floor, slots, ..Self::default() };
        self.raise_floor();
        copy.raise_floor();
        copy
    }

    fn raise_floor(&mut self) {
        while let Some(None) = self.slots.front() {
            self.slots.pop_front();
            self.floor += 1;
        }
    }

    /// Returns the time that the caller has set for a request, if the request was sent to any leader.
    pub(super) fn sent_for(&self, sequence: u64) -> Option<Duration> {
        self.get(sequence).filter(|pending| pending.sent_to.is_some()).map(|pending| pending.timeout)
    }

    /// Returns whether the caller of a request waits for its reply.
    pub(super) fn awaits_reply(&self, sequence: u64) -> bool {
        self.get(sequence).is_some_and(|pending| pending.reply.is_some())
    }

    pub(super) fn is_open_read(&self, sequence: u64) -> bool {
        self.get(sequence).is_some_and(|pending| pending.access == Access::Read)
    }

    /// Returns the place of a sequence in the slots.
    fn slot(&self, sequence: u64) -> Option<usize> {
        usize::try_from(sequence.checked_sub(self.floor)?).ok()
    }

    fn get(&self, sequence: u64) -> Option<&Pending> {
        let slot = self.slot(sequence)?;
        self.slots.get(slot)?.as_ref()
    }

    /// Iterates over all slots from the floor on, with their sequences.
    pub(super) fn slots(&mut self) -> impl Iterator<Item = (u64, Option<&mut Pending>)> {
        (self.floor..).zip(self.slots.iter_mut().map(Option::as_mut))
    }

    /// Records that the connection to a leader broke. Returns the sequences of the requests that two lost leaders had.
    pub(super) fn leader_lost(&mut self, leader: LeaderId) -> Vec<u64> {
        self.slots().filter_map(|(sequence, slot)| slot?.leader_lost(leader).then_some(sequence)).collect()
    }

    /// Records that the handler of a request held a thread until this leader gave up. Returns whether this is the second leader that was
    /// lost while it had the request.
    pub(super) fn held_thread(&mut self, sequence: u64, leader: LeaderId) -> bool {
        let pending = self.slot(sequence).and_then(|slot| self.slots.get_mut(slot)?.as_mut());
        pending.is_some_and(|pending| pending.lost.add(leader))
    }

    /// Records that the present opening was refused, so that the requests which only it had count as never sent.
    pub(super) fn opening_refused(&mut self) {
        let fresh = self.fresh;
        for (sequence, slot) in self.slots() {
            if let Some(pending) = slot.filter(|_| sequence >= fresh) {
                pending.sent_to = None;
            }
        }
    }

    /// Returns whether a leader may have one of the unanswered requests.
    pub(super) fn has_sent(&self) -> bool {
        self.slots.iter().flatten().any(|pending| pending.sent_to.is_some())
    }

    /// Returns the unanswered requests, in order.
    pub(super) fn into_requests(self) -> impl Iterator<Item = Pending> {
        self.slots.into_iter().flatten()
    }

    /// Returns the sequences of the requests for which `ended` returns true.
    pub(super) fn find(&self, ended: impl Fn(&Pending) -> bool) -> Vec<u64> {
        let picked = |slot: &Option<Pending>| slot.as_ref().is_some_and(&ended);
        (self.floor..).zip(&self.slots).filter(|(_, slot)| picked(slot)).map(|(sequence, _)| sequence).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::NodeKey;

    fn request() -> Pending {
        let (entity, tag, access, body) = ("a".into(), 0, Access::Write, Vec::new().into());
        Pending {
            lineage: Default::default(),
            entity,
            tag,
            access,
            body,
            reply: None,
            open: None,
            deadline: Instant::now(),
            admitted_at: Instant::now(),
            timeout: Duration::ZERO,
            sent_to: None,
            lost: LostLeaders::default(),
            call: None,
            is_withdrawn: false,
        }
    }

    #[test]
    fn the_floor_passes_only_answered_requests() {
        let mut session = Session::default();
        for expected in 0..4 {
            assert_eq!(session.push(request()), expected);
        }
        assert!(session.take(1).is_some());
        assert_eq!(session.floor(), 0, "0 is not answered");
        assert!(session.take(1).is_none(), "the request is already answered");
        assert!(session.take(0).is_some());
        assert_eq!((session.floor(), session.next()), (2, 4));
        assert!(session.take(0).is_none() && session.take(9).is_none());
    }

    #[test]
    fn only_requests_that_two_different_lost_leaders_had_are_returned() {
        let mut session = Session::default();
        let [first, second] = [1, 2].map(|term| LeaderId { term, node: NodeKey(7) });
        for sent_to in [Some(first), Some(second), None] {
            session.push(Pending { sent_to, ..request() });
        }
        assert_eq!(
            [session.leader_lost(first), session.leader_lost(first)],
            [[0_u64; 0]; 2],
            "the same leader counts once"
        );
        for (_, slot) in session.slots().take(2) {
            slot.unwrap().sent_to = Some(second);
        }
        assert_eq!(session.leader_lost(second), [0]);
    }
}
