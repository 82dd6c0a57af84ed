//! Checks that a slow or dead sink does not fill the tables.

use super::Invariant;
use crate::base::StableMap;
use crate::entity::table::mirrors::Head;
use crate::testkit::sim::{Cluster, ClusterGroup};

/// No mark takes less space.
const MARK_BYTES: u64 = 64;

/// Checks that the log entry whose marks exceed the backlog of a mirror is the last one that gets marks, until there is room again.
#[derive(Default)]
pub(super) struct MarksAreBounded {
    /// The last head of each mirror, by the node, its incarnation, the group and its losses.
    heads: StableMap<(usize, u64, ClusterGroup, usize, String), Head>,
}

impl Invariant for MarksAreBounded {
    fn name(&self) -> &str {
        "the marks of a mirror stay within its backlog"
    }

    fn check(&mut self, cluster: &Cluster<'_>) -> Result<(), String> {
        for replica in cluster.replicas() {
            let Some((table, losses)) = replica.table.as_ref().zip(replica.losses) else { continue };
            for name in table.mirror_names() {
                let Some(head) = table.mirror(&name).head else { continue };
                let place = (replica.node, replica.incarnation, replica.group, losses, name);
                let Some(earlier) = self.heads.insert(place, head.clone()) else { continue };
                let group = replica.group.id;
                let rows = head.waiting.rows();
                let is_new_copy = head.copy != earlier.copy;
                let has_grown = !is_new_copy && rows > earlier.waiting.rows();
                let is_full = rows * MARK_BYTES > head.shape.bytes_max;
                let misses_lapse = is_full && head.is_marking && (has_grown || is_new_copy);
                if misses_lapse || has_grown && !earlier.is_marking {
                    return Err(format!(
                        "group {group} has {rows} marks on node-{}, and still adds some",
                        replica.node
                    ));
                }
                if replica.leads && head.has_gap && !earlier.has_gap {
                    tracing::debug!(
                        target: "casty::testkit::invariants::marks",
                        %group,
                        "the backlog of a mirror is full"
                    );
                }
            }
        }
        Ok(())
    }
}
