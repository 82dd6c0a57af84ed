//! How many groups a cluster starts with, and at which size they split.

use super::NodeConfig;
use crate::base::Level;

/// The fewest data groups of a new cluster, unless it is set.
const GROUPS_MIN: usize = 3;

/// The most data groups that can be set. Further groups would have no ids for their children.
pub(super) const GROUPS_MAX: usize = 256;

/// A table in memory splits above this size. A node receives a copy of at most four times as much.
const MEMORY_TABLE_BYTES_MAX: u64 = 256 << 20;

/// A table on a disk splits above this size, so that a copy to another node stays short.
const DISK_TABLE_BYTES_MAX: u64 = 2 << 30;

impl NodeConfig {
    /// Sets with how many data groups the cluster is founded: 1 to 256. Default: one for each founder, and at least three.
    ///
    /// Groups split when nodes join or tables grow, and they never merge. Few groups make large batches, which cost less for each write.
    /// But the requests to a group pass through one task, so on machines with many cores, start with about one group for every four
    /// cores of the cluster.
    ///
    /// If founders differ, the highest number wins. If one of them runs casty 0.1.0 or has [`level_max(0)`](Self::level_max), all use
    /// four groups for each founder. An existing cluster ignores the setting.
    pub fn groups(mut self, groups: usize) -> Self {
        self.groups = Some(groups);
        self
    }

    /// Sets the size above which a table splits, for tests.
    #[cfg(feature = "sim-core")]
    #[doc(hidden)]
    pub fn split_above(mut self, bytes: u64) -> Self {
        self.table_bytes_max = Some(bytes);
        self
    }

    /// Returns with how many data groups this node wants to found a cluster. `None` if they may never split.
    pub(in crate::node) fn wanted_groups(&self) -> Option<u16> {
        let groups = self.groups.unwrap_or(self.founders().max(GROUPS_MIN));
        u16::try_from(groups).ok().filter(|_| self.levels.newest.min(self.levels.max) >= Level::SPLITS)
    }

    pub(in crate::node) fn table_bytes_max(&self) -> u64 {
        self.table_bytes_max.unwrap_or(if self.data_dir.is_some() {
            DISK_TABLE_BYTES_MAX
        } else {
            MEMORY_TABLE_BYTES_MAX
        })
    }
}
