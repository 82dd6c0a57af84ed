//! The members of a group, read from the library's metrics.

use std::collections::{BTreeMap, BTreeSet};

use openraft::async_runtime::WatchReceiver;
use openraft::{ChangeMembers, Instant};

use super::Engine;
use crate::base::NodeKey;
use crate::raft::{RaftError, Roster, RosterChange};

/// A member that lacks at most this many entries has caught up: it gets them with the next message.
const LAG_MAX: u64 = 100;

impl Engine {
    /// Returns the newest membership in this node's log.
    pub(in crate::raft) fn roster(&self) -> Roster {
        let metrics = self.core.raft.metrics();
        let metrics = metrics.borrow_watched();
        let stored = &metrics.membership_config;
        let learners = stored.membership().non_write_voter_ids().map(NodeKey).collect();
        let enough = metrics.last_log_index.map_or(0, |last| last.saturating_sub(LAG_MAX));
        let matched = metrics.replication.iter().flatten();
        let close = matched.filter(|(_, matched)| matched.as_ref().is_some_and(|matched| matched.index >= enough));
        // The age of an answer includes its round trip.
        let fresh = self.heartbeat * 3;
        let answered = metrics.heartbeat.iter().flatten();
        let answering = answered.filter(|(_, at)| at.as_ref().is_some_and(|at| at.elapsed() <= fresh));
        Roster {
            voters: stored.voter_ids().map(NodeKey).collect(),
            learners,
            joint: stored.get_joint_config().len() > 1,
            committed: stored.log_id().as_ref() <= metrics.local_committed.as_ref(),
            caught_up: close.map(|(node, _)| NodeKey(*node)).collect(),
            answering: answering.map(|(node, _)| NodeKey(*node)).collect(),
        }
    }

    /// Returns how many entries the slowest member lacks, if this node leads.
    pub(in crate::raft) fn replica_lag(&self) -> Option<u64> {
        let metrics = self.core.raft.metrics();
        let metrics = metrics.borrow_watched();
        let last = metrics.last_log_index?;
        let matched = metrics.replication.as_ref()?.values();
        let slowest = matched.map(|matched| matched.as_ref().map_or(0, |matched| matched.index)).min();
        Some(last.saturating_sub(slowest?))
    }

    /// Returns the members that have answered a message that this leader sent after `since`, including the leader
    /// itself.
    pub(in crate::raft) fn answered_since(&self, since: tokio::time::Instant) -> BTreeSet<NodeKey> {
        // Compute the age before reading the metrics, so that answers to earlier messages always count as too old.
        let age = since.elapsed();
        let metrics = self.core.raft.metrics();
        let metrics = metrics.borrow_watched();
        let answered = metrics.heartbeat.iter().flatten();
        let recent = answered.filter(|(_, at)| at.as_ref().is_some_and(|at| at.elapsed() <= age));
        recent.map(|(node, _)| NodeKey(*node)).chain([self.me]).collect()
    }

    /// Returns the interval between two heartbeats of the leader.
    pub(in crate::raft) fn heartbeat(&self) -> std::time::Duration {
        self.heartbeat
    }

    /// Makes one change to the membership and waits until it is committed.
    pub(in crate::raft) async fn change(&self, change: RosterChange) -> Result<(), RaftError> {
        let change = match change {
            RosterChange::Learn(node) => ChangeMembers::AddNodes(BTreeMap::from([(node.0, ())])),
            RosterChange::Vote(voters) => ChangeMembers::ReplaceAllVoters(voters.iter().map(|node| node.0).collect()),
            RosterChange::Forget(node) => ChangeMembers::RemoveNodes(BTreeSet::from([node.0])),
        };
        // A voter that loses its vote stays as a learner. Removing it is a separate change.
        let changed = self.core.unless_closed(self.core.raft.change_membership(change, true)).await;
        let failed = |why: String| RaftError::NotReconfigured { group: self.group, why };
        changed.ok_or_else(|| self.stopped())?.map(drop).map_err(|why| failed(why.to_string()))
    }
}
