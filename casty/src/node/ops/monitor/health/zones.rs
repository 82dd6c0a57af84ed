//! Finds the zones whose loss would stop a group.

use std::collections::BTreeSet;

use super::survey::{Standing, Survey};
use crate::base::{CollectTree, label};
use crate::node::ops::report::{Finding, FindingKind, Status};

impl Survey<'_> {
    /// Returns a note for each zone without which a group has no majority.
    pub(super) fn zone_findings(&self) -> Vec<Finding> {
        // The status already says that the only node may not fail.
        if self.topology.replica_nodes() == 1 {
            return Vec::new();
        }

        let mut findings = Vec::new();
        for zone in self.zones.values().collect_tree::<BTreeSet<_>>() {
            let needs_zone = |group: &&Standing| !group.has_majority_that(|node| self.zones.get(&node) != Some(zone));
            let stopped = self.groups.iter().filter(needs_zone).count();
            if stopped > 0 {
                findings.push(Finding::new(
                    FindingKind::ZoneHasMajority,
                    Status::Ok,
                    format!("Losing zone `{}` would stop {stopped} of {} groups.", label(zone), self.groups.len()),
                    "Run nodes in at least three zones, and set `zone` on each. casty then spreads the replicas.",
                ));
            }
        }
        findings
    }
}
