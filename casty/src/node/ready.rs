//! Tells when a node takes part in its cluster.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::inner::Inner;
use super::placement::groups_that_grow;
use super::{Node, NotReady};
use crate::base::{CollectTree, GroupId, NodeKey};
use crate::entity::allocation::Placement;
use crate::raft::GroupStatus;

/// How often [`Node::ready`] checks the cluster.
const READY_PERIOD: Duration = Duration::from_millis(10);

/// How many checks [`Node::ready`] makes between two log messages.
const READY_LOG_PERIOD: u32 = 500;

impl Node {
    /// Waits until the node can take its full part in the cluster: the cluster has admitted it, no group lacks a replica
    /// that a reachable node could hold, the replicas of this node are in use and have caught up, and every group has a leader. In
    /// a rolling restart, wait for this before you restart the next node.
    ///
    /// A node without a `data_dir` also waits until all replicas of the cluster are on reachable nodes. So the state survives if
    /// you then stop another node. A state machine counts only after this node has [started](Self::replicate) it.
    ///
    /// For a readiness probe, use [`is_serving`](Self::is_serving).
    pub fn ready(&self) -> BoxFuture<'_, Result<(), NotReady>> {
        async move {
            let mut period = tokio::time::interval(READY_PERIOD);
            let mut checks = 0u32;
            loop {
                period.tick().await;
                checks = checks.wrapping_add(1);
                if self.inner.router.is_closed() {
                    return Err(self.inner.ended.borrow().unwrap_or(NotReady::ShutDown));
                }
                match self.missing() {
                    None => {
                        self.inner.has_been_ready.store(true, Ordering::Release);
                        return Ok(());
                    }
                    Some(missing) if checks.is_multiple_of(READY_LOG_PERIOD) => {
                        tracing::info!(missing, "waiting for the cluster");
                    }
                    Some(_) => {}
                }
            }
        }
        .boxed()
    }

    /// Returns whether this node takes part in the cluster, for a readiness probe. Answers at once.
    ///
    /// The answer is `true` from the moment at which [`ready`](Self::ready) would first return until the node begins to shut
    /// down or [ends](Self::ended) by itself. It does not depend on other nodes in between, so the failure of one node does not
    /// take the others out of service.
    pub fn is_serving(&self) -> bool {
        !self.inner.stops() && self.inner.has_been_ready()
    }

    /// Returns what [`ready`](Self::ready) still waits for.
    pub(crate) fn missing(&self) -> Option<String> {
        self.inner.missing()
    }
}

impl Inner {
    /// Returns whether the node is ready, or has been at an earlier check.
    pub(super) fn has_been_ready(&self) -> bool {
        if !self.has_been_ready.load(Ordering::Acquire) && self.missing().is_none() {
            self.has_been_ready.store(true, Ordering::Release);
        }
        self.has_been_ready.load(Ordering::Acquire)
    }

    /// Returns what the node still waits for until it is [ready](Node::ready).
    pub(super) fn missing(&self) -> Option<String> {
        let Some(charter) = self.charter() else {
            let nodes = self.links.cluster().map_or(0, |cluster| cluster.members().len());
            if self.record.has_lost_storage() {
                return Some(format!(
                    "a cluster that admits this node; it lost its stored state and cannot found one (reachable nodes: {nodes}). If \
                     a majority of the nodes lost their state, see `casty recover`"
                ));
            }
            if self.bootstrap.lock().terms().size == 1 && self.record.had_peers() {
                return Some(
                    "a member of its cluster to connect; give this node seeds, or empty its folder to found another cluster".to_owned(),
                );
            }
            if self.bootstrap.lock().terms().size == 0 {
                return Some(format!(
                    "a node that belongs to a cluster (reachable nodes: {nodes}); to found one, start a node without seeds, or set \
                     `expected_size`"
                ));
            }
            return Some(format!(
                "enough nodes to found the cluster, or a node that belongs to one (reachable nodes: {nodes})"
            ));
        };
        let Some(topology) = self.topology().filter(|now| now.nodes().contains_key(&self.me)) else {
            return Some("the cluster to admit this node".to_owned());
        };
        let led = |group: &GroupId| self.router.leader(*group).is_some();
        if let Some(group) = (0..=charter.groups).map(GroupId).find(|group| !led(group)) {
            return Some(format!("a leader of group {group}"));
        }
        // The groups of state machines do not count, because a program may start its machines after the node is ready.
        let counts = |group: &GroupId| *group == GroupId::META || topology.followers(*group).is_none();
        // The other nodes may not know yet that a node has crashed. Then they tell a new node about it, but there is no link.
        let reaches = |node: &NodeKey| *node == self.me || self.links.reaches(*node);
        // The cluster first admits a node, and then places replicas on it.
        let reachable = topology.nodes().keys().copied().filter(reaches).collect_tree();
        if let Some(group) = groups_that_grow(&topology, &reachable).into_iter().find(counts) {
            return Some(format!("group {group} to get more replicas"));
        }
        let changing = |at: &Placement| !at.is_settled() && at.replicas.contains(&self.me);
        if let Some((group, _)) = topology.placements().iter().find(|(id, at)| counts(id) && changing(at)) {
            return Some(format!("the replica of group {group} to be in use"));
        }
        let is_here = |at: &Placement| at.replicas.contains(&self.me);
        let is_open = |id: &GroupId| self.host.group(*id).is_some();
        let closed = topology.placements().iter().find(|(id, at)| counts(id) && is_here(at) && !is_open(id));
        if let Some((group, _)) = closed {
            return Some(format!("the replica of group {group} to open"));
        }
        // The founders write the first entry themselves. With the second one, this node has stored its vote, so it continues with this
        // incarnation when it restarts.
        let first = Some(1);
        let behind = |status: &GroupStatus| status.leader.is_none() || status.applied < status.committed.max(first);
        let groups = self.host.groups();
        if let Some(behind) = groups.iter().find(|group| behind(&group.status()) || group.has_diverged()) {
            return Some(format!("the replica of group {} to catch up", behind.id()));
        }
        if self.record.outlives_process() {
            return None;
        }
        let is_whole = |at: &Placement| at.is_settled() && at.replicas.iter().all(reaches);
        // A state machine counts once this node and all its planned voters have started it.
        let is_started = |id: &GroupId, at: &Placement| {
            let has_all = |nodes: BTreeSet<NodeKey>| at.replicas.iter().all(|voter| nodes.contains(voter));
            is_open(id) && topology.followers(*id).is_some_and(has_all)
        };
        let incomplete =
            topology.placements().iter().find(|(id, at)| (counts(id) || is_started(id, at)) && !is_whole(at));
        incomplete.map(|(group, _)| format!("all replicas of group {group} to be on reachable nodes and up to date"))
    }
}
