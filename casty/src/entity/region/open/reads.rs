//! Results that wait until this node is known to lead: replies of reads, and changes in external stores.

use super::{Answer, Completion};
use crate::base::NodeKey;
use crate::entity::protocol::Outcome;

/// The most confirmations that run at a time.
const CONFIRMATIONS_MAX: usize = 8;

/// A further confirmation starts when one read waits for every so many whose confirmations run. If reads arrive steadily, that is
/// after a quarter of a round trip at the latest, and a burst cannot use up all confirmations.
const CONFIRMING_FOR_EACH_WAITING: usize = 4;

/// The reads of an open region.
///
/// A reply waits until the writes that its handler saw are committed, and until a majority has confirmed the leadership
/// after the handler has run. That takes a confirmation which starts after the handler, or the commit of a batch which is
/// proposed after it, whichever ends first. Reads share a confirmation, but never join one that has already started.
///
/// If this node and the caller's node are a majority, the reply leaves unconfirmed, and the caller's node checks its own vote.
#[derive(Default)]
pub(super) struct Reads {
    /// Reads that only wait for the commit of the batch that they saw.
    behind: Vec<Read>,
    /// Reads whose callers have offered to confirm the leadership, each with the caller's node.
    offered: Vec<(NodeKey, Read)>,
    /// Reads that wait for the next confirmation.
    ready: Vec<Read>,
    /// Reads that wait for a running confirmation, each with its number.
    confirming: Vec<(u64, Read)>,
    /// How many confirmations run. A commit may have released all their reads.
    running: usize,
    /// The number of the last confirmation that has started.
    started: u64,
    /// Whether the group may be about to move, so that all offers are declined.
    is_draining: bool,
    /// Whether an unconfirmed reply has left since the last drain.
    has_left_unconfirmed: bool,
}

struct Read {
    completion: Completion,
    /// The last batch with a write that its handler saw.
    seen: u64,
    /// The first batch that is proposed after its handler.
    next: u64,
}

impl Reads {
    /// Adds the result of a handler that saw the writes up to the batch `seen`. `proposed` is the last proposed batch.
    pub(super) fn push(&mut self, completion: Completion, seen: u64, proposed: u64) {
        self.push_for(None, completion, seen, proposed);
    }

    /// Does the same for a result without effects, whose caller on the node `witness` may confirm the leadership.
    pub(super) fn push_for(&mut self, witness: Option<NodeKey>, completion: Completion, seen: u64, proposed: u64) {
        let has_value = matches!(completion.answer, Some(Answer { outcome: Outcome::Value(_), .. }));
        let read = Read { completion, seen, next: proposed + 1 };
        match witness {
            // The commit for which it has to wait anyway confirms the leadership too.
            _ if read.seen >= read.next => self.behind.push(read),
            Some(witness) if has_value => self.offered.push((witness, read)),
            _ => self.ready.push(read),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.behind.is_empty() && self.offered.is_empty() && self.ready.is_empty() && self.confirming.is_empty()
    }

    /// Returns whether reads wait for [`leave_to`](Self::leave_to).
    pub(super) fn has_offers(&self) -> bool {
        !self.offered.is_empty()
    }

    /// Returns the reads of `witnesses` that show only committed writes, with replies that are marked as unconfirmed in `term`. The
    /// reads of other nodes wait for a confirmation from now on.
    pub(super) fn leave_to(&mut self, witnesses: &[NodeKey], term: u64, committed: u64) -> Vec<Completion> {
        let mut unconfirmed = Vec::new();
        for (node, mut read) in std::mem::take(&mut self.offered) {
            if self.is_draining || !witnesses.contains(&node) {
                self.ready.push(read);
            } else if read.seen > committed {
                self.offered.push((node, read));
            } else {
                if let Some(Answer { outcome, .. }) = &mut read.completion.answer
                    && let Outcome::Value(value) = outcome
                {
                    *outcome = Outcome::Unconfirmed { term, value: value.clone() };
                }
                self.has_left_unconfirmed = true;
                unconfirmed.push(read.completion);
            }
        }
        unconfirmed
    }

    /// Sets whether the region drains. A witness votes for the next leader as soon as the group moves, and would then have the
    /// handlers of late replies run again.
    pub(super) fn set_draining(&mut self, is_draining: bool, proposed: u64) {
        self.is_draining = is_draining;
        if is_draining && std::mem::take(&mut self.has_left_unconfirmed) {
            // The move waits for this confirmation, which gives the last replies a round trip to arrive.
            self.push(Completion::EMPTY, 0, proposed);
        }
    }

    /// Handles the commit of a batch, and returns the reads that are safe now.
    pub(super) fn committed(&mut self, committed: u64) -> Vec<Completion> {
        let behind = self.behind.extract_if(.., |read| read.seen <= committed);
        let confirming = self.confirming.extract_if(.., |(_, read)| read.next <= committed).map(|(_, read)| read);
        let ready = self.ready.extract_if(.., |read| read.next <= committed);
        behind.chain(confirming).chain(ready).map(|read| read.completion).collect()
    }

    /// Returns the number of reads that wait for the next confirmation.
    pub(super) fn waiting(&self) -> usize {
        self.ready.len()
    }

    /// Returns whether enough reads wait for another confirmation to start.
    pub(super) fn can_begin(&self) -> bool {
        !self.ready.is_empty()
            && self.running < CONFIRMATIONS_MAX
            && self.ready.len() * CONFIRMING_FOR_EACH_WAITING >= self.confirming.len()
    }

    /// Returns the number of a confirmation that has to start now.
    pub(super) fn begin(&mut self) -> Option<u64> {
        if !self.can_begin() {
            return None;
        }

        self.running += 1;
        self.started += 1;
        let number = self.started;
        self.confirming.extend(self.ready.drain(..).map(|read| (number, read)));
        Some(number)
    }

    /// Handles the end of a confirmation, and returns the reads that are safe now. After a failure, its reads wait for the next one.
    pub(super) fn ended(&mut self, number: u64, leads: bool, committed: u64) -> Vec<Completion> {
        self.running -= 1;

        // It has also started after the reads of earlier confirmations, which may still wait for a silent voter.
        let is_ended = |of: u64| of == number || (leads && of < number);
        let mut safe = Vec::new();
        for (_, read) in self.confirming.extract_if(.., |(of, _)| is_ended(*of)) {
            if !leads {
                self.ready.push(read);
            } else if read.seen > committed {
                self.behind.push(read);
            } else {
                safe.push(read.completion);
            }
        }
        safe
    }

    #[cfg(any(test, feature = "sim-core"))]
    pub(super) fn completions(&self) -> impl Iterator<Item = &Completion> {
        let offered = self.offered.iter().map(|(_, read)| read);
        let confirming = self.confirming.iter().map(|(_, read)| read);
        self.behind.iter().chain(offered).chain(&self.ready).chain(confirming).map(|read| &read.completion)
    }
}
