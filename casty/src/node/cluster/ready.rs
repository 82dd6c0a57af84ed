//! Tells when a node takes part in its cluster.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::admission::Admission;
use super::marks::has_marks;
use super::placement::groups_that_grow;
use crate::base::{CollectTree, GroupId, NodeKey, line};
use crate::entity::allocation::Placement;
use crate::node::NotReady;
use crate::node::core::Core;
use crate::raft::GroupStatus;

/// How often [`ReadyCheck::wait`] checks the cluster.
const READY_PERIOD: Duration = Duration::from_millis(10);

/// How many checks [`ReadyCheck::wait`] makes between two log messages.
const READY_LOG_PERIOD: u32 = 500;

/// How long a node may wait for its cluster without a warning.
const WARN_AFTER: Duration = Duration::from_secs(10);

/// How often a waiting node tells the others what it expects.
const TELL_PERIOD: Duration = Duration::from_secs(2);

/// Tells what a node lacks for its full part in the cluster.
pub(crate) struct ReadyCheck {
    core: Arc<Core>,
    admission: Arc<Admission>,
}

impl ReadyCheck {
    pub(crate) fn new(core: Arc<Core>, admission: Arc<Admission>) -> Arc<Self> {
        Arc::new(Self { core, admission })
    }

    /// Waits until nothing is missing, or the node has stopped.
    pub(crate) async fn wait(&self) -> Result<(), NotReady> {
        let mut period = tokio::time::interval(READY_PERIOD);
        let mut checks = 0u32;
        loop {
            period.tick().await;
            checks = checks.wrapping_add(1);
            if self.core.router().is_closed() {
                return Err(self.core.readiness().why_ended().unwrap_or(NotReady::ShutDown));
            }
            let Some(missing) = self.missing() else {
                self.core.readiness().has_been_ready(|| true);
                return Ok(());
            };
            if checks.is_multiple_of(READY_LOG_PERIOD) {
                tracing::info!(target: "casty::node::cluster::ready", missing, "waiting for the cluster");
            }
        }
    }

    /// Returns whether the node has been ready, and does not stop.
    pub(crate) fn is_serving(&self) -> bool {
        !self.core.readiness().stops() && self.has_been_ready()
    }

    /// Returns whether the node is ready, or has been at an earlier check.
    pub(crate) fn has_been_ready(&self) -> bool {
        self.core.readiness().has_been_ready(|| self.missing().is_none())
    }

    /// Tells the other nodes what this one expects, until it has a cluster.
    pub(crate) async fn tell_expectations(self: Arc<Self>) {
        loop {
            sleep(TELL_PERIOD).await;
            if self.admission.charter().is_some() {
                return;
            }
            self.admission.tell_expectation();
        }
    }

    /// Logs one warning if the node is not ready in time.
    pub(crate) async fn warn_if_waiting(self: Arc<Self>) {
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
            return tracing::warn!(
                target: "casty::node::cluster::ready",
                missing,
                after,
                "this node still waits for its cluster"
            );
        }
        tracing::warn!(
            target: "casty::node::cluster::ready",
            missing,
            after,
            expects = %line(&self.admission.describe_expectations()),
            "this node still waits for its cluster; nodes that found a cluster together need the same `expected_size` and the same \
             number of replicas"
        );
    }

    /// Returns what the node still waits for until it is ready.
    pub(crate) fn missing(&self) -> Option<String> {
        if self.admission.charter().is_none() {
            return Some(self.admission.missing());
        }
        let Some(topology) = self.core.topology_if_admitted() else {
            return Some("the cluster to admit this node".to_owned());
        };
        if let Some(group) = self.core.router().groups().iter().find(|it| it.leader.is_none()).map(|it| it.group) {
            return Some(format!("a leader of group {group}"));
        }
        // The groups of state machines do not count, because a program may start its machines after the node is ready.
        let counts = |group: &GroupId| *group == GroupId::META || topology.followers(*group).is_none();
        // The other nodes may not know yet that a node has crashed. Then they tell a new node about it, but there is no link.
        let reaches = |node: &NodeKey| self.core.reaches(*node);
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
        // A follower knows only of those commits that have reached it.
        if !self.core.host().group(GroupId::META).is_some_and(|meta| meta.has_caught_up()) {
            return Some("this node to apply the decisions of the cluster".to_owned());
        }
        if self.core.readiness().awaits_mark() && has_marks(&topology) {
            return Some("the cluster to record this start".to_owned());
        }
        if self.core.readiness().awaits_past() {
            return Some("the events and charts of the other nodes".to_owned());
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
