//! The origins of the live nodes.
//!
//! An origin identifies a node, or a client, in its sessions with the leaders. It begins as the key of the node. A node
//! gets another origin when it restarts, when it is cut off for long, or when the cluster has expired its sessions.

use std::collections::BTreeSet;

use parking_lot::Mutex;

use crate::base::{NodeKey, StableMap};

/// The origins of the live nodes and of their clients. Leaders expire the sessions of all other origins.
#[derive(Default)]
pub(crate) struct Origins(Mutex<StableMap<NodeKey, NodeOrigins>>);

/// The latest announcement of a node.
struct NodeOrigins {
    origin: NodeKey,
    clients: Vec<NodeKey>,
}

impl Origins {
    /// Records that `node` sends its own requests under `origin`, and those of its clients under `clients`. Returns whether the
    /// node is new.
    pub(crate) fn announce(&self, node: NodeKey, origin: NodeKey, clients: Vec<NodeKey>) -> bool {
        self.0.lock().insert(node, NodeOrigins { origin, clients }).is_none()
    }

    /// Removes a node that is gone.
    pub(crate) fn forget(&self, node: NodeKey) {
        self.0.lock().remove(&node);
    }

    /// Returns whether a node has announced its origin. Only nodes of this cluster do.
    pub(crate) fn is_known(&self, node: NodeKey) -> bool {
        self.0.lock().contains_key(&node)
    }

    /// Returns the origins of all live nodes and of their clients.
    pub(crate) fn live(&self) -> BTreeSet<NodeKey> {
        let announced = self.0.lock();
        announced.values().flat_map(|node| node.clients.iter().copied().chain([node.origin])).collect()
    }
}
