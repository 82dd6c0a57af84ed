//! The settings that nodes without a cluster expect. They show the operator why a node still waits.

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::base::{NodeKey, StableMap, label};
use crate::net::Member;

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

    /// Records what another node expects, and forgets the nodes that are no `members` any more.
    pub(super) fn learn(&self, from: NodeKey, expected: Expected, members: &[Member]) {
        let mut expectations = self.0.lock();
        expectations.insert(from, expected);
        expectations.retain(|node, _| members.iter().any(|member| member.key == *node));
    }

    /// Describes what this node and the other `members` expect.
    pub(super) fn describe(&self, (me, expected): (NodeKey, Expected), members: &[Member]) -> String {
        let mut expectations = self.0.lock().clone();
        expectations.insert(me, expected);
        let known = members.iter().filter_map(|member| Some((&member.id, expectations.get(&member.key)?)));
        let described = known.map(|(id, Expected { nodes, replicas })| match nodes {
            0 => format!("{} only joins a cluster", label(id)),
            _ => format!("{} expects {nodes} nodes and {replicas} replicas", label(id)),
        });
        described.collect::<Vec<_>>().join(", ")
    }
}
