//! Notices when a node loses a leadership because handlers hold its thread.
//!
//! A simulated node has one thread, so it then sends no heartbeats. To the other nodes that is a failure, although no fault was injected.

use std::time::Duration;

use super::cluster::{Cluster, ClusterGroup};

/// The leaderships that are in danger because their nodes stand still.
pub(super) struct Stalls {
    /// How long followers trust a silent leader. A shorter stall causes no election.
    lease: Duration,
    endangered: Vec<Leadership>,
}

struct Leadership {
    group: ClusterGroup,
    term: u64,
    /// An election that the stall has caused has begun by then.
    until: Duration,
}

impl Stalls {
    pub(super) fn new(lease: Duration) -> Self {
        Self { lease, endangered: Vec::new() }
    }

    /// Records that a node stands still from now on. Returns whether that lasts long enough for an election.
    pub(super) fn begin(&mut self, cluster: &Cluster<'_>, node: usize, lasts: Duration) -> bool {
        if lasts < self.lease {
            return false;
        }
        let until = cluster.now() + lasts + self.lease;
        let led = cluster.replicas().iter().filter(|replica| replica.node == node && replica.leads);
        self.endangered.extend(led.map(|replica| Leadership {
            group: replica.group,
            term: replica.status.term,
            until,
        }));
        true
    }

    /// Returns whether another node has begun to replace a leader that stands still.
    pub(super) fn causes_election(&mut self, cluster: &Cluster<'_>) -> bool {
        self.endangered.retain(|leadership| cluster.now() < leadership.until);
        self.endangered.iter().any(|Leadership { group, term, .. }| {
            cluster.replicas().iter().any(|replica| replica.group == *group && replica.status.term > *term)
        })
    }
}
