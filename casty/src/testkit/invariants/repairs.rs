//! Checks that the repair of a damaged node never costs a group a second replica.

use std::collections::BTreeSet;

use super::Invariant;
use crate::base::{GroupId, NodeKey, StableMap};
use crate::testkit::sim::Cluster;

/// Checks that at most one node has set the file of a voter aside, and that such a file stays until the voter is replaced.
///
/// It looks only at the disks and the groups, and not at the repairs that the meta group has recorded.
#[derive(Default)]
pub(super) struct RepairsKeepCopies {
    /// The files that were set aside at the last check, each with its node and its key.
    old_files: Vec<(usize, String)>,
    /// The term and the voters of each group's latest leader.
    voters: StableMap<GroupId, (u64, BTreeSet<NodeKey>)>,
}

impl Invariant for RepairsKeepCopies {
    fn name(&self) -> &str {
        "repairs do not overlap, and delete no file that a group counts on"
    }

    fn check(&mut self, cluster: &Cluster<'_>) -> Result<(), String> {
        if !cluster.disks().any(|(node, _)| cluster.is_damaged(node)) {
            return Ok(());
        }
        self.note_voters(cluster);

        let mut old_files = Vec::new();
        for (node, disk) in cluster.disks() {
            old_files.extend(disk.set_aside_keys().into_iter().map(|key| (node, key)));
        }
        for file @ (node, key) in &self.old_files {
            if !old_files.contains(file) && self.is_voter(key) {
                return Err(format!("node-{node} has deleted the file of {key}, which is still a voter"));
            }
        }

        let mut missing: Vec<_> =
            old_files.iter().filter(|(_, key)| self.is_voter(key)).map(|(node, _)| *node).collect();
        missing.dedup();
        if missing.len() > 1 {
            return Err(format!("the nodes {missing:?} have set their files aside, and are still voters"));
        }
        self.old_files = old_files;
        Ok(())
    }
}

impl RepairsKeepCopies {
    fn note_voters(&mut self, cluster: &Cluster<'_>) {
        for (_, node) in cluster.nodes() {
            for (group, status) in node.groups() {
                let leads = status.leader.is_some_and(|leader| leader.node == node.me().key);
                let is_latest = self.voters.get(&group).is_none_or(|(term, _)| *term <= status.term);
                if leads
                    && is_latest
                    && let Some(roster) = node.roster(group)
                {
                    self.voters.insert(group, (status.term, roster.voters));
                }
            }
        }
    }

    fn is_voter(&self, key: &str) -> bool {
        self.voters.values().flat_map(|(_, voters)| voters).any(|voter| voter.to_string() == key)
    }
}
