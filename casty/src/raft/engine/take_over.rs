//! Makes this node the only voter of a group whose other voters are gone.
//!
//! The node appends a membership with only itself to its log, as if a new leader had sent it. Its next election then needs no other
//! vote, and commits everything in its log.

use std::collections::BTreeSet;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use openraft::async_runtime::WatchReceiver;
use openraft::entry::RaftEntry;
use openraft::{EntryPayload, Membership};

use super::Engine;
use super::types::{AppendRequest, Command, EngineVote, Entry, log_id, position};
use crate::base::{NodeKey, ThreadRng};
use crate::raft::RaftError;
use crate::storage::LogPosition;

/// The leader that appends the entries, according to the log. No node has this key.
pub(super) const NOBODY: u64 = 0;

/// How many terms are left out. The lost voters may have had later leaders than this node knows. Nodes and clients that know one of
/// them ignore leaders of earlier terms.
const TERMS_LEFT_OUT: u64 = 10_000;

/// Returns the term in which a group continues after a recovery. The replica may be empty, or from a backup that was restored
/// before, and then only the clock knows of later terms that no other group has seen. Simulations must be repeatable, so they do without it.
pub(super) fn term_after(known: u64) -> u64 {
    let now = UNIX_EPOCH.elapsed().ok().filter(|_| !ThreadRng::is_seeded());
    known.saturating_add(TERMS_LEFT_OUT).max(now.map_or(0, |now| now.as_millis() as u64))
}

impl Engine {
    /// Makes this node the only voter, and appends the commands for a term above `seen`. The node still has to be elected.
    pub(in crate::raft) async fn take_over(
        &self,
        seen: u64,
        commands: impl FnOnce(u64) -> Vec<Bytes>,
    ) -> Result<(), RaftError> {
        let failed = |why: String| RaftError::NotReconfigured { group: self.group, why };
        let last = self.core.raft.data_metrics().borrow_watched().last_log;
        let known = self.core.raft.metrics().borrow_watched().current_term;
        // The new entries come after all that this node has ever acknowledged, also in a log that it has dropped.
        let terms = [last.as_ref().map(position), self.forgotten.end()].into_iter().flatten().map(|at| at.term);
        let term = term_after(terms.fold(known.max(seen), u64::max));
        let membership = Membership::new_with_defaults(vec![[self.me.0].into()], []);
        let commands = commands(term).into_iter().map(|command| EntryPayload::Normal(Command(command)));
        let payloads = [EntryPayload::Membership(membership)].into_iter().chain(commands);
        let first = last.as_ref().map_or(0, |last| last.index + 1);
        let entry = |(index, payload)| Entry::new(log_id(LogPosition { term, index }), payload);
        let mut vote = EngineVote::new(term, NOBODY);
        vote.committed = true;
        let entries = (first..).zip(payloads).map(entry).collect();
        let request = AppendRequest { vote, prev_log_id: last, entries, leader_commit: None };
        let appended = self.core.unless_closed(self.core.raft.append_entries(request)).await;
        match appended.ok_or_else(|| self.stopped())? {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(failed("its log has changed at the same time".to_owned())),
            Err(why) => Err(failed(why.to_string())),
        }
    }

    /// Returns the voters in the newest membership of this node's log: one set, or two while they change. Decisions need a
    /// majority of each set.
    pub(in crate::raft) fn voter_sets(&self) -> Vec<BTreeSet<NodeKey>> {
        let metrics = self.core.raft.metrics();
        let metrics = metrics.borrow_watched();
        let keys = |set: &BTreeSet<u64>| set.iter().copied().map(NodeKey).collect();
        metrics.membership_config.get_joint_config().iter().map(keys).collect()
    }

    /// Returns the position of the last entry in this node's log.
    pub(in crate::raft) fn last(&self) -> Option<LogPosition> {
        self.core.raft.data_metrics().borrow_watched().last_log.as_ref().map(position)
    }
}
