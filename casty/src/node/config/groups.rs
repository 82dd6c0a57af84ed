//! How many groups a cluster starts with, and at which size they split.

use super::NodeConfig;
use crate::base::Level;

/// A cluster of up to this many nodes has one data group until its leader is busy, unless the number of groups is set.
pub(crate) const ONE_GROUP_NODES_MAX: usize = 3;

/// The most data groups that can be set. Further groups would have no ids for their children.
pub(super) const GROUPS_MAX: usize = 256;

/// A table in memory splits above this size. A node receives a copy of at most four times as much.
const MEMORY_TABLE_BYTES_MAX: u64 = 256 << 20;

/// A table on a disk splits above this size, so that a copy to another node stays short.
const DISK_TABLE_BYTES_MAX: u64 = 2 << 30;

impl NodeConfig {
    /// Sets with how many data groups the cluster is founded: 1 to 256. Default: one for up to three founders, and one for each of
    /// more founders.
    ///
    /// By default, a cluster of up to three nodes keeps its one group, and runs all entities on one node, until that node is short of
    /// processor time or memory. If the number is set, groups also split to give each node its share of the entities.
    ///
    /// Groups split when nodes join or tables grow, each into 128 at most, and they never merge. Few groups make large batches, which cost less for each write.
    /// Machines with many cores need no more groups, because all groups of a node share the one writer of its store.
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
        let by_default = if self.founders() <= ONE_GROUP_NODES_MAX { 1 } else { self.founders() };
        let groups = self.groups.unwrap_or(by_default);
        u16::try_from(groups).ok().filter(|_| self.levels.newest.min(self.levels.max) >= Level::SPLITS)
    }

    /// Returns whether a small cluster keeps its one group until its leader is busy.
    pub(in crate::node) fn splits_when_busy(&self) -> bool {
        self.groups.is_none()
    }

    pub(in crate::node) fn table_bytes_max(&self) -> u64 {
        self.table_bytes_max.unwrap_or(if self.data_dir.is_some() {
            DISK_TABLE_BYTES_MAX
        } else {
            MEMORY_TABLE_BYTES_MAX
        })
    }
}
