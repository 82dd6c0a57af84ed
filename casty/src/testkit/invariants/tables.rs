//! Checks that replicas agree on their state.

use super::Invariant;
use crate::base::{StableMap, stable_hash_parts};
use crate::entity::table::GroupState;
use crate::testkit::sim::{Cluster, ClusterGroup};

/// Checks that replicas that have applied the same number of entries hold the same rows and the same stored replies.
#[derive(Default)]
pub(super) struct TablesAgree {
    hashes: StableMap<(ClusterGroup, usize, u64), u64>,
    seen: StableMap<(usize, u64, ClusterGroup), u64>,
}

impl Invariant for TablesAgree {
    fn name(&self) -> &str {
        "tables are equal at the same index"
    }

    fn check(&mut self, cluster: &Cluster<'_>) -> Result<(), String> {
        for replica in cluster.replicas() {
            let Some((table, losses)) = replica.table.as_ref().zip(replica.losses) else { continue };
            // A child begins with the table of its parent at index 0, and a new replica of it with nothing.
            if replica.status.applied.is_none() {
                continue;
            }
            let table = table.lock();
            let applied = table.applied();
            let place = (replica.node, replica.incarnation, replica.group);
            if self.seen.insert(place, applied) == Some(applied) {
                continue;
            }
            let (head, rows) = table.whole().map_err(|error| format!("cannot read a table: {error}"))?;
            GroupState::check_order(&rows)?;
            GroupState::check_indexes(&rows)?;
            table.check_maps(&rows)?;
            table.check_marks(&rows)?;
            table.check_pages(&rows)?;
            let (group, node, hash) = (replica.group, replica.node, stable_hash_parts(&[&head, rows.bytes()]));
            if *self.hashes.entry((group, losses, applied)).or_insert(hash) != hash {
                return Err(format!(
                    "group {group}, index {applied}: the tables of node-{node} and another node differ"
                ));
            }
        }
        Ok(())
    }
}
