//! Tells the operator why a node still waits for its cluster.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::control::ControlMessage;
use super::inner::Inner;
use crate::base::{NodeKey, StableMap, label, line};

/// How long a node may wait for its cluster without a warning.
const WARN_AFTER: Duration = Duration::from_secs(10);

/// How often a waiting node tells the others what it expects.
const TELL_PERIOD: Duration = Duration::from_secs(2);

/// The settings that must be the same on all nodes that found a cluster together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Expected {
    /// The number of nodes that found the cluster, or 0 for a node that only joins one.
    pub(crate) nodes: u16,
    /// How many nodes store each entity.
    pub(crate) replicas: u8,
}

/// The settings that other nodes without a cluster expect.
#[derive(Default)]
pub(super) struct Expectations(Mutex<StableMap<NodeKey, Expected>>);

impl Expectations {
    /// Returns whether a node has said that it founds no cluster. The others found one without it.
    pub(super) fn only_joins(&self, node: NodeKey) -> bool {
        self.0.lock().get(&node).is_some_and(|expected| expected.nodes == 0)
    }
}

impl Inner {
    /// Tells the other nodes what this one expects, until it has a cluster.
    pub(super) async fn tell_expectations(self: Arc<Self>) {
        loop {
            sleep(TELL_PERIOD).await;
            if self.charter().is_some() {
                return;
            }
            self.control_all_newer(&ControlMessage::Expects(self.expected()));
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
        let Some(missing) = self.missing().filter(|_| !self.stopping.load(Ordering::Acquire)) else { return };
        let after = begun.elapsed().as_secs();
        if self.charter().is_some() {
            return tracing::warn!(missing, after, "this node still waits for its cluster");
        }
        tracing::warn!(
            missing,
            after,
            expects = %line(&self.describe_expectations()),
            "this node still waits for its cluster; nodes that found a cluster together need the same `expected_size` and the same \
             number of replicas"
        );
    }

    /// Records what another node without a cluster expects.
    pub(super) fn learn_expectation(&self, from: NodeKey, expected: Expected) {
        let is_member = |node| self.links.cluster().is_some_and(|cluster| cluster.is_member(node));
        let mut expectations = self.expectations.0.lock();
        expectations.insert(from, expected);
        expectations.retain(|node, _| is_member(*node));
    }

    fn expected(&self) -> Expected {
        let terms = self.bootstrap.lock().terms();
        Expected { nodes: u16::try_from(terms.size).unwrap_or(u16::MAX), replicas: terms.replicas }
    }

    fn describe_expectations(&self) -> String {
        let mut expectations = self.expectations.0.lock().clone();
        expectations.insert(self.me, self.expected());
        let members = self.links.cluster().map(|cluster| cluster.members()).unwrap_or_default();
        let known = members.iter().filter_map(|member| Some((&member.id, expectations.get(&member.key)?)));
        let described = known.map(|(id, Expected { nodes, replicas })| match nodes {
            0 => format!("{} only joins a cluster", label(id)),
            _ => format!("{} expects {nodes} nodes and {replicas} replicas", label(id)),
        });
        described.collect::<Vec<_>>().join(", ")
    }
}
