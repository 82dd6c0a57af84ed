//! The client of a workload whose checks depend on the faults that have occurred.

use super::Surroundings;
use crate::node::Node;
use crate::testkit::sim::Client;

/// A client that runs on a node, knows which kinds of faults have occurred, and reports violations.
pub(in crate::testkit) trait Witness: Surroundings + Sync {
    fn node(&self) -> &Node;

    fn violates(&self, promise: &str, how: String);

    /// Returns whether a fault has occurred that is no orderly event.
    fn has_seen_failures(&self) -> bool;

    /// Returns whether entities may lack answered writes, after a loss that the guarantees allow.
    fn may_miss_writes(&self) -> bool;

    /// Returns whether the cluster was restored from a backup.
    fn is_restored(&self) -> bool;

    /// Returns whether the time of the cluster may jump.
    fn clocks_differ(&self) -> bool {
        false
    }
}

impl Witness for Client {
    fn node(&self) -> &Node {
        Self::node(self)
    }

    fn violates(&self, promise: &str, how: String) {
        Self::violates(self, promise, how);
    }

    fn has_seen_failures(&self) -> bool {
        Self::has_seen_failures(self)
    }

    fn may_miss_writes(&self) -> bool {
        Self::may_miss_writes(self)
    }

    fn is_restored(&self) -> bool {
        self.restore().is_some()
    }

    fn clocks_differ(&self) -> bool {
        Self::clocks_differ(self)
    }
}
