//! Notices that a leader lacks entries that this node has committed.
//!
//! That happens after a loss that the guarantees allow: most voters lost power before their latest writes were synced, or an operator
//! has recovered the group. A node without a vote can then be ahead of all voters. The library would skip the leader's entries up to
//! its own commit index, and continue with a mixture of two histories. So it gets no message of such a leader, and the node
//! [starts over](crate::raft::Host::give_up).
//!
//! Terms never fall within one log. So the other history shows as an entry that cannot be in one log with a committed one.

use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;

use super::Engine;
use super::mesh::OpenGroup;
use super::types::{AppendRequest, LogId, position};
use super::wire::Chunk;
use crate::storage::LogPosition;

/// The commits that leaders have announced to this node. The library publishes its own commit index a moment later.
pub(super) struct History(Mutex<Announced>);

struct Announced {
    /// The term of the latest leader.
    term: u64,
    /// The last entry that any leader has announced as committed.
    committed: Option<LogPosition>,
    /// The same, before the latest leader.
    earlier: Option<LogPosition>,
    /// The term of a leader that has another history.
    contradicted_in: Option<u64>,
    /// The first commit that a leader has announced in its own term. It includes all that was decided before this replica opened.
    first_full: Option<LogPosition>,
}

impl History {
    /// Begins with the saved state, and the term of the saved vote.
    pub(super) fn new(term: u64, saved: Option<LogPosition>) -> Self {
        Self(Mutex::new(Announced { term, committed: saved, earlier: saved, contradicted_in: None, first_full: None }))
    }

    /// Returns the term of a leader that has another history.
    pub(super) fn contradicted_in(&self) -> Option<u64> {
        self.0.lock().contradicted_in
    }
}

impl OpenGroup {
    /// Returns whether the library may see this message.
    pub(super) fn admits(&self, request: &AppendRequest) -> bool {
        let entries = request.prev_log_id.iter().chain(request.entries.iter().map(|entry| &entry.log_id));
        let committed = entries.clone().next_back().min(request.leader_commit.as_ref());
        let term = request.vote.leader_id.term;
        let is_admitted = self.admits_entries(term, entries.chain(&request.leader_commit), committed);
        let mut announced = self.history.0.lock();
        // A new leader knows what is committed only when it has committed an entry itself.
        if is_admitted && announced.first_full.is_none() && term == announced.term {
            announced.first_full = request.leader_commit.as_ref().map(position).filter(|commit| commit.term == term);
        }
        is_admitted
    }

    /// Returns whether the library may see the snapshot of this chunk.
    pub(super) fn admits_snapshot(&self, chunk: &Chunk) -> bool {
        let last = chunk.meta.last_log_id.as_ref();
        self.admits_entries(chunk.vote.leader_id.term, last.into_iter(), last)
    }

    /// Takes the entries that the leader of `term` names in a message, and the last one that the message commits.
    fn admits_entries<'a>(&self, term: u64, named: impl Iterator<Item = &'a LogId>, commits: Option<&LogId>) -> bool {
        let (known_term, known) = {
            let metrics = self.core.raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.current_term, metrics.local_committed.as_ref().map(position))
        };
        let mut announced = self.history.0.lock();
        // A deposed leader may lack committed entries. The library refuses it as soon as it knows the later term.
        if term < known_term.max(announced.term) {
            return term < known_term;
        }
        if term > announced.term {
            (announced.term, announced.earlier) = (term, announced.committed);
        }
        let ours = [known, announced.earlier];
        if named.map(position).any(|at| ours.iter().flatten().any(|ours| contradict(at, *ours))) {
            announced.contradicted_in = Some(term);
        }
        announced.committed = announced.committed.max(commits.map(position));
        announced.contradicted_in.is_none()
    }

    /// Returns whether these are the first entries of the group, although the machine needs a snapshot.
    pub(super) fn needs_snapshot_instead(&self, request: &AppendRequest) -> bool {
        self.starts_over
            && request.prev_log_id.is_none()
            && !request.entries.is_empty()
            && self.log.bounds().is_ok_and(|bounds| bounds.last.is_none())
    }

    /// Purges the first entry, so that followers without a log get a snapshot. It may take several calls.
    pub(super) async fn purge_first_entry(&self) -> Option<()> {
        let raft = &self.core.raft;
        let has_snapshot = raft.data_metrics().borrow_watched().snapshot.is_some();
        if has_snapshot { raft.trigger().purge_log(0).await.ok() } else { raft.trigger().snapshot().await.ok() }
    }
}

impl Engine {
    /// Returns the term of a leader that lacks entries that this node has committed.
    pub(in crate::raft) fn contradicted_in(&self) -> Option<u64> {
        self.history.contradicted_in()
    }

    /// Returns whether the machine has applied all that the group had decided when a leader first reached this replica.
    pub(in crate::raft) fn has_caught_up(&self) -> bool {
        let applied = self.core.raft.data_metrics().borrow_watched().last_applied.as_ref().map(position);
        self.history.0.lock().first_full.is_some_and(|first| applied >= Some(first))
    }

    /// Returns whether the machine was not in its initial state when the group was opened with an empty log.
    pub(in crate::raft) fn starts_over(&self) -> bool {
        self.starts_over
    }
}

/// Returns whether no log can have both entries.
fn contradict(one: LogPosition, other: LogPosition) -> bool {
    one.term > other.term && one.index <= other.index || one.term < other.term && one.index >= other.index
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_leader_and_the_tail_of_an_earlier_one_both_show_another_history() {
        let committed = LogPosition { term: 2, index: 95 };
        let contradicts = |(term, index)| contradict(LogPosition { term, index }, committed);
        assert_eq!([(3, 91), (3, 95), (1, 95), (1, 100)].map(contradicts), [true; 4]);
        assert_eq!([(1, 90), (2, 91), (2, 95), (2, 96), (3, 96)].map(contradicts), [false; 5]);
    }
}
