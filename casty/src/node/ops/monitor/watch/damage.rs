//! Remembers why damaged nodes do not repair themselves: this one, and those that have asked it at their start.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::base::{NodeKey, StableMap};
use crate::node::ops::monitor::protocol::sections::DamagedNode;
use crate::node::ops::report::RepairObstacle;

/// How long the request of a starting node counts. Kubernetes restarts a failing pod every five minutes.
const HEARD_FOR: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(crate) struct DamageWatch {
    own_obstacle: Mutex<Option<RepairObstacle>>,
    /// It has at most one entry for each node of the cluster.
    heard: Mutex<StableMap<NodeKey, (DamagedNode, Instant)>>,
}

impl DamageWatch {
    /// Sets why this node does not repair itself. Returns whether the reason has changed.
    pub(crate) fn set_own_obstacle(&self, obstacle: Option<RepairObstacle>) -> bool {
        let mut own = self.own_obstacle.lock();
        let has_changed = *own != obstacle;
        *own = obstacle;
        has_changed
    }

    pub(crate) fn own_obstacle(&self) -> Option<String> {
        self.own_obstacle.lock().as_ref().map(RepairObstacle::to_string)
    }

    /// Notes that a starting node is damaged, and has got no permission.
    pub(crate) fn hear(&self, node: NodeKey, why: String, obstacle: String) {
        let damaged = DamagedNode { node, why, obstacle: Some(obstacle) };
        self.heard.lock().insert(node, (damaged, Instant::now()));
    }

    /// Returns the nodes that have asked lately, and forgets those that are no longer down.
    pub(crate) fn heard(&self, is_down: impl Fn(NodeKey) -> bool) -> Vec<DamagedNode> {
        let mut heard = self.heard.lock();
        heard.retain(|node, (_, at)| at.elapsed() < HEARD_FOR && is_down(*node));
        heard.values().map(|(damaged, _)| damaged.clone()).collect()
    }
}
