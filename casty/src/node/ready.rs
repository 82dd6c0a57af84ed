//! Tells when a node takes part in its cluster.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep};

use super::cluster::placement::groups_that_grow;
use super::inner::Inner;
use super::{Node, NotReady};
use crate::base::{CollectTree, GroupId, NodeKey, line};
use crate::entity::allocation::Placement;
use crate::raft::GroupStatus;

/// How often [`Node::ready`] checks the cluster.
const READY_PERIOD: Duration = Duration::from_millis(10);

/// How many checks [`Node::ready`] makes between two log messages.
const READY_LOG_PERIOD: u32 = 500;

/// How long a node may wait for its cluster without a warning.
const WARN_AFTER: Duration = Duration::from_secs(10);

/// How often a waiting node tells the others what it expects.
const TELL_PERIOD: Duration = Duration::from_secs(2);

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
                if self.inner.core.router().is_closed() {
                    return Err(self.inner.core.readiness().why_ended().unwrap_or(NotReady::ShutDown));
                }
                match self.missing() {
                    None => {
                        self.inner.core.readiness().has_been_ready(|| true);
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
        !self.inner.core.readiness().stops() && self.inner.has_been_ready()
    }

    /// Returns what [`ready`](Self::ready) still waits for.
    pub(crate) fn missing(&self) -> Option<String> {
        self.inner.missing()
    }
}

impl Inner {
    /// Returns whether the node is ready, or has been at an earlier check.
    pub(super) fn has_been_ready(&self) -> bool {
        self.core.readiness().has_been_ready(|| self.missing().is_none())
    }

    /// Tells the other nodes what this one expects, until it has a cluster.
    pub(super) async fn tell_expectations(self: Arc<Self>) {
        loop {
            sleep(TELL_PERIOD).await;
            if self.admission.charter().is_some() {
                return;
            }
            self.admission.tell_expectation();
        }
    }

    /// Logs one warning if the node is not ready in time.
    pub(super) async fn warn_if_waiting(self: Arc<Self>) {
        let begun = Instant::now();
        while begun.elapsed() < WARN_AFTER {
            sleep(TELL_PERIOD).await;
            // Later, the node may miss others that have failed. That is not a wait for its cluster.
            if self.has_been_ready() {
                return;
            }
        }
        let Some(missing) = self.missing().filter(|_| !self.core.readiness().is_stopping()) else { return };
        let after = begun.elapsed().as_secs();
        if self.admission.charter().is_some() {
            return tracing::warn!(missing, after, "this node still waits for its cluster");
        }
        tracing::warn!(
            missing,
            after,
            expects = %line(&self.admission.describe_expectations()),
            "this node still waits for its cluster; nodes that found a cluster together need the same `expected_size` and the same \
             number of replicas"
        );
    }

    /// Returns what the node still waits for until it is [ready](Node::ready).
    pub(super) fn missing(&self) -> Option<String> {
        if self.admission.charter().is_none() {
            return Some(self.admission.missing());
        }
        let Some(topology) = self.core.topology().filter(|now| now.nodes().contains_key(&self.core.me())) else {
            return Some("the cluster to admit this node".to_owned());
        };
        if let Some(group) = self.core.router().groups().iter().find(|it| it.leader.is_none()).map(|it| it.group) {
            return Some(format!("a leader of group {group}"));
        }
        // The groups of state machines do not count, because a program may start its machines after the node is ready.
        let counts = |group: &GroupId| *group == GroupId::META || topology.followers(*group).is_none();
        // The other nodes may not know yet that a node has crashed. Then they tell a new node about it, but there is no link.
        let reaches = |node: &NodeKey| *node == self.core.me() || self.core.links().reaches(*node);
        // The cluster first admits a node, and then places replicas on it.
        let reachable = topology.nodes().keys().copied().filter(reaches).collect_tree();
        if let Some(group) = groups_that_grow(&topology, &reachable).into_iter().find(counts) {
            return Some(format!("group {group} to get more replicas"));
        }
        let changing = |at: &Placement| !at.is_settled() && at.replicas.contains(&self.core.me());
        if let Some((group, _)) = topology.placements().iter().find(|(id, at)| counts(id) && changing(at)) {
            return Some(format!("the replica of group {group} to be in use"));
        }
        let is_here = |at: &Placement| at.replicas.contains(&self.core.me());
        let is_open = |id: &GroupId| self.core.host().group(*id).is_some();
        let closed = topology.placements().iter().find(|(id, at)| counts(id) && is_here(at) && !is_open(id));
        if let Some((group, _)) = closed {
            return Some(format!("the replica of group {group} to open"));
        }
        // The founders write the first entry themselves. With the second one, this node has stored its vote, so it continues with this
        // incarnation when it restarts.
        let first = Some(1);
        let behind = |status: &GroupStatus| status.leader.is_none() || status.applied < status.committed.max(first);
        let groups = self.core.host().groups();
        if let Some(behind) = groups.iter().find(|group| behind(&group.status()) || group.has_diverged()) {
            return Some(format!("the replica of group {} to catch up", behind.id()));
        }
        if self.admission.record.outlives_process() {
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
