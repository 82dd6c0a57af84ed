//! Checks that committed entries never change.

use super::Invariant;
use super::entries::{Reader, hash_of};
use crate::base::StableMap;
use crate::testkit::sim::{Cluster, ClusterGroup, Replica};

/// Checks that all replicas that have committed an index hold the same entry there (Ongaro and Ousterhout 2014, figure 3, "leader
/// completeness" and "state machine safety").
///
/// After an allowed loss, entries of later terms may replace committed ones. A replica that commits such an entry must then have the
/// whole history of the others.
#[derive(Default)]
pub(super) struct CommittedEntriesNeverChange {
    reader: Reader,
    entries: StableMap<(ClusterGroup, usize, u64), (u64, u64)>,
}

impl Invariant for CommittedEntriesNeverChange {
    fn name(&self) -> &str {
        "a committed entry never changes"
    }

    fn check(&mut self, cluster: &Cluster<'_>) -> Result<(), String> {
        for replica in cluster.replicas().iter().filter(|replica| !awaits_a_snapshot(replica)) {
            let Some(losses) = replica.losses else { continue };
            for entry in self.reader.new_entries(replica, replica.status.committed, losses)? {
                let found = (entry.at.term, hash_of(&entry));
                let known = *self.entries.entry((replica.group, losses, entry.at.index)).or_insert(found);
                if known != found {
                    let (group, node, index) = (replica.group, replica.node, entry.at.index);
                    return Err(format!(
                        "group {group}, index {index}: node-{node} has committed an entry of term {}, but another node has \
                         committed a different one, of term {}",
                        found.0, known.0
                    ));
                }
            }
        }
        Ok(())
    }
}

/// Whether a replica is installing a snapshot: its commit index is beyond the end of its log. Until the snapshot is installed,
/// the log may hold outdated entries of a former leader, which the replica does not read.
fn awaits_a_snapshot(replica: &Replica) -> bool {
    let last = replica.log.as_ref().and_then(|log| log.bounds().ok()?.last);
    last.is_some_and(|last| Some(last.index) < replica.status.committed)
}
