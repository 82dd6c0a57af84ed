//! How the memory of a node's store is divided.

/// The default of the whole budget, in bytes.
const MEMORY_BUDGET: u64 = 128 << 20;

/// The memory that all groups of a node with a disk share, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemoryBudget {
    /// For the pages of the file.
    pub(crate) cache: u64,
    /// For the latest log entries, including those that wait for the disk.
    pub(crate) logs: u64,
    /// For the rows that have changed since the last snapshots.
    pub(crate) rows: u64,
}

impl MemoryBudget {
    pub(crate) fn of(bytes: u64) -> Self {
        let quarter = bytes / 4;
        Self { cache: bytes - 2 * quarter, logs: quarter, rows: quarter }
    }

    pub(crate) fn total(self) -> u64 {
        self.cache + self.logs + self.rows
    }
}

impl Default for MemoryBudget {
    fn default() -> Self {
        Self::of(MEMORY_BUDGET)
    }
}
