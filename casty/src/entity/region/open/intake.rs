//! Decides which requests of a session a region accepts: each sequence once, in order, and no late frames.

use std::collections::{BTreeMap, BTreeSet};

use tracing::Span;

use super::Place;
use crate::base::{BySequence, NodeKey};
use crate::entity::region::replies::Charge;
use crate::entity::region::requests::RequestCharge;

/// The region's side of a session, while this node leads the group.
///
/// The cursor starts at the first sequence of the opening, and advances by one. Requests after a gap are refused, and
/// requests behind the cursor never run. So a request that is sent again can neither overtake others nor run twice.
pub(super) struct Intake {
    /// The peer that opened the session, which gets the answers.
    pub(super) peer: NodeKey,
    /// The counter of the current opening.
    counter: u64,
    cursor: u64,
    /// Lower sequences may have been sent before, to this leader or to an earlier one.
    fresh: u64,
    /// Lower sequences may have been sent to an earlier leader.
    inherited: u64,
    /// All lower sequences are answered or given up.
    floor: u64,
    /// The open requests: those that were accepted and are not answered, or whose early answers are not committed.
    pending: BySequence<Entry>,
    /// The large replies that are expected, or that have not arrived yet.
    replies: BTreeMap<u64, Charge>,
    /// The open requests that are large.
    large: BTreeMap<u64, RequestCharge>,
    /// Whether a request has found no room. Later ones are ignored until the session is opened again, and earlier ones continue.
    is_paused: bool,
    /// The sequences that may have been applied although this leader refuses them.
    doubtful: BTreeSet<u64>,
}

/// The one entry of an open request.
pub(super) struct Entry {
    /// The tag of its message.
    pub(super) tag: u32,
    pub(super) place: Place,
    /// Whether its caller no longer waits.
    pub(super) is_given_up: bool,
    /// Whether its router takes an unconfirmed reply.
    pub(super) offers_witness: bool,
    /// In a [trace](crate::entity::tracer): the span of the wait after the handler, and the span of the request.
    pub(super) spans: Option<Box<(Span, Span)>>,
}

/// How to handle a sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Run the handler. The request was never sent before.
    Run,
    /// The request was sent before. Answer it from the table if the answer is recorded there, and run it otherwise.
    Recall,
    /// The handler is already running, or the answer is on its way. The answer goes to the peer that opened the
    /// session last.
    Join,
    /// The frame belongs to an earlier opening, or is behind the cursor. Ignore it.
    Late,
    /// An earlier sequence is missing. The router has to open the session again.
    Gap,
}

impl Intake {
    /// Creates a session that a router opens for the first time in this leadership.
    pub(super) fn open(peer: NodeKey, counter: u64, first: u64, fresh: u64) -> Self {
        Self {
            peer,
            counter,
            cursor: first,
            fresh,
            inherited: fresh,
            floor: first,
            pending: BySequence::default(),
            replies: BTreeMap::new(),
            large: BTreeMap::new(),
            is_paused: false,
            doubtful: BTreeSet::new(),
        }
    }

    /// Opens the session again. Returns `false` if the frame belongs to an earlier opening.
    pub(super) fn reopen(&mut self, peer: NodeKey, counter: u64, first: u64, fresh: u64) -> bool {
        if counter <= self.counter {
            return false;
        }
        if peer != self.peer {
            // A client has left a direct connection that this node may not know to be broken.
            self.drop_sent_replies();
        }
        (self.peer, self.counter, self.cursor, self.fresh) = (peer, counter, first, fresh);
        self.floor = self.floor.max(first);
        self.is_paused = false;
        true
    }

    /// Handles a request.
    pub(super) fn request(&mut self, counter: u64, sequence: u64, floor: u64) -> Verdict {
        match self.advance(counter, sequence) {
            Verdict::Run => {}
            other => return other,
        }
        self.floor = self.floor.max(floor);
        if !self.doubtful.is_empty() {
            self.doubtful = self.doubtful.split_off(&self.floor);
        }
        if !self.replies.is_empty() {
            self.replies = self.replies.split_off(&self.floor);
        }
        if self.pending.get(sequence).is_some() || self.replies.contains_key(&sequence) {
            return Verdict::Join;
        }
        if sequence < self.fresh { Verdict::Recall } else { Verdict::Run }
    }

    /// Handles a skip. [`Verdict::Run`] means that the cursor has passed it.
    pub(super) fn skip(&mut self, counter: u64, sequence: u64) -> Verdict {
        self.advance(counter, sequence)
    }

    /// Opens the request with this sequence. `tag` is the tag of the message.
    pub(super) fn started(&mut self, sequence: u64, tag: u32) {
        self.pending.insert(
            sequence,
            Entry { tag, place: Place::Admission, is_given_up: false, offers_witness: false, spans: None },
        );
    }

    /// Returns the entry of an open request.
    pub(super) fn entry(&mut self, sequence: u64) -> Option<&mut Entry> {
        self.pending.get_mut(sequence)
    }

    /// Returns the open requests.
    pub(super) fn entries(&self) -> &BySequence<Entry> {
        &self.pending
    }

    /// Returns whether the router has given up this sequence.
    pub(super) fn is_given_up(&self, sequence: u64) -> bool {
        sequence < self.floor
    }

    /// Records the large reply to this sequence that is expected, or on its way.
    pub(super) fn track_reply(&mut self, sequence: u64, reply: Charge) {
        self.replies.insert(sequence, reply);
    }

    /// Returns whether a large reply to this sequence is recorded.
    pub(super) fn tracks_reply(&self, sequence: u64) -> bool {
        self.replies.contains_key(&sequence)
    }

    /// Removes the large reply to this sequence.
    pub(super) fn drop_reply(&mut self, sequence: u64) {
        self.replies.remove(&sequence);
    }

    /// Removes the replies that were sent, because they may be lost. The router asks for them again.
    pub(super) fn drop_sent_replies(&mut self) {
        let pending = &self.pending;
        self.replies.retain(|sequence, _| pending.get(*sequence).is_some());
    }

    /// Returns whether this sequence may have been sent to an earlier leader.
    pub(super) fn is_inherited(&self, sequence: u64) -> bool {
        sequence < self.inherited
    }

    /// Records that this sequence may have been applied although this leader refuses it.
    pub(super) fn set_doubtful(&mut self, sequence: u64) {
        self.doubtful.insert(sequence);
    }

    /// Returns whether this sequence may have been applied although this leader refuses it.
    pub(super) fn is_doubtful(&self, sequence: u64) -> bool {
        self.doubtful.contains(&sequence)
    }

    /// Records that this sequence is answered.
    pub(super) fn answered(&mut self, sequence: u64) {
        self.pending.remove(sequence);
        if !self.large.is_empty() {
            self.large.remove(&sequence);
        }
    }

    /// Counts an open request as a large one, until it is answered.
    pub(super) fn track_request(&mut self, sequence: u64, request: RequestCharge) {
        self.large.insert(sequence, request);
    }

    pub(super) fn pause(&mut self) {
        self.is_paused = true;
    }

    pub(super) fn is_paused(&self) -> bool {
        self.is_paused
    }

    /// Refuses all requests until the session is opened again.
    pub(super) fn interrupt(&mut self) {
        self.cursor = u64::MAX;
    }

    /// Returns whether the session has to be opened again.
    pub(super) fn is_interrupted(&self) -> bool {
        self.cursor == u64::MAX
    }

    /// Returns the sequence below which no answer will be recorded any more. It never passes a running request, even
    /// if the router has given that request up.
    pub(super) fn floor(&self) -> u64 {
        self.pending.iter().next().map_or(self.floor, |(first, _)| self.floor.min(first))
    }

    /// Returns the counter of the current opening.
    pub(super) fn counter(&self) -> u64 {
        self.counter
    }

    fn advance(&mut self, counter: u64, sequence: u64) -> Verdict {
        if counter != self.counter || sequence < self.cursor || self.is_paused {
            return Verdict::Late;
        }
        if sequence > self.cursor {
            return Verdict::Gap;
        }
        match self.cursor.checked_add(1) {
            Some(next) => {
                self.cursor = next;
                Verdict::Run
            }
            None => Verdict::Late,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::entity::region::replies::Replies;

    const PEER: NodeKey = NodeKey(1);

    #[test]
    fn requests_after_a_gap_are_refused() {
        let mut intake = Intake::open(PEER, 1, 5, 5);
        assert_eq!(intake.request(1, 5, 5), Verdict::Run);
        assert_eq!(intake.request(1, 7, 5), Verdict::Gap);
        assert_eq!(intake.request(1, 5, 5), Verdict::Late);
        assert_eq!(intake.skip(1, 6), Verdict::Run);
        assert_eq!(intake.request(1, 7, 5), Verdict::Run);
    }

    #[test]
    fn frames_of_an_earlier_opening_are_late() {
        let mut intake = Intake::open(PEER, 4, 0, 9);
        assert!(!intake.reopen(PEER, 4, 0, 9) && !intake.reopen(PEER, 3, 0, 9));
        assert!(intake.reopen(PEER, 5, 0, 9));
        assert_eq!(intake.request(4, 0, 0), Verdict::Late);
        assert_eq!(intake.request(5, 0, 0), Verdict::Recall);
    }

    #[test]
    fn a_repeated_request_joins_a_running_handler_or_looks_for_a_recorded_answer() {
        let mut intake = Intake::open(PEER, 1, 0, 0);
        assert_eq!(intake.request(1, 0, 0), Verdict::Run);
        intake.started(0, 0);
        assert_eq!(intake.request(1, 1, 0), Verdict::Run);
        intake.started(1, 0);
        intake.answered(1);
        assert!(intake.reopen(PEER, 2, 0, 2));
        assert_eq!(intake.request(2, 0, 0), Verdict::Join);
        assert_eq!(intake.request(2, 1, 0), Verdict::Recall);
        assert_eq!(intake.request(2, 2, 0), Verdict::Run);
    }

    #[test]
    fn the_floor_never_passes_a_running_request() {
        let mut intake = Intake::open(PEER, 1, 0, 0);
        for sequence in 0..2 {
            assert_eq!(intake.request(1, sequence, 0), Verdict::Run);
            intake.started(sequence, 0);
        }
        assert_eq!(intake.request(1, 2, 2), Verdict::Run);
        assert_eq!(intake.floor(), 0, "0 and 1 are running, and will be recorded");
        intake.answered(0);
        assert_eq!(intake.floor(), 1);
        intake.answered(1);
        assert_eq!(intake.floor(), 2);
    }

    #[test]
    fn the_highest_sequence_is_refused() {
        let mut intake = Intake::open(PEER, 1, u64::MAX, u64::MAX);
        assert_eq!(intake.request(1, u64::MAX, 0), Verdict::Late);
    }

    #[test]
    fn an_interrupted_session_accepts_nothing_until_it_is_opened_again() {
        let mut intake = Intake::open(PEER, 1, 0, 0);
        assert_eq!(intake.request(1, 0, 0), Verdict::Run);
        intake.interrupt();
        assert_eq!(intake.request(1, 1, 0), Verdict::Late);
        assert!(intake.reopen(PEER, 2, 0, 2));
        assert_eq!(intake.request(2, 0, 0), Verdict::Recall);
        assert_eq!(intake.request(2, 1, 0), Verdict::Recall);
    }

    #[test]
    fn only_requests_from_before_the_first_opening_are_inherited() {
        let mut intake = Intake::open(PEER, 1, 0, 2);
        assert!(intake.reopen(PEER, 2, 0, 4));
        assert_eq!([1, 2, 3].map(|sequence| intake.is_inherited(sequence)), [true, false, false]);
    }

    #[test]
    fn a_sequence_is_in_doubt_until_the_floor_passes_it() {
        let mut intake = Intake::open(PEER, 1, 0, 1);
        intake.set_doubtful(0);
        intake.answered(0);
        assert!(intake.is_doubtful(0), "the answer may be lost");
        assert_eq!(intake.skip(1, 0), Verdict::Run);
        assert_eq!(intake.request(1, 1, 1), Verdict::Run);
        assert!(!intake.is_doubtful(0));
    }

    #[test]
    fn a_handler_runs_again_only_if_its_large_reply_was_lost() {
        let mut intake = Intake::open(PEER, 1, 0, 0);
        let replies = Arc::new(Replies::default());
        assert_eq!(intake.request(1, 0, 0), Verdict::Run);
        intake.started(0, 7);
        intake.track_reply(0, replies.charge(PEER, 1));
        intake.answered(0);
        assert!(intake.reopen(PEER, 2, 0, 1));
        assert_eq!(intake.request(2, 0, 0), Verdict::Join);
        intake.drop_sent_replies();
        assert!(intake.reopen(PEER, 3, 0, 1));
        assert_eq!(intake.request(3, 0, 0), Verdict::Recall);
    }

    #[test]
    fn a_skipped_request_never_runs() {
        let mut intake = Intake::open(PEER, 1, 0, 3);
        assert_eq!(intake.skip(1, 0), Verdict::Run);
        assert_eq!(intake.request(1, 0, 0), Verdict::Late);
    }
}
