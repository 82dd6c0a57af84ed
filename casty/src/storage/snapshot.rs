//! Snapshots of one group that outlive the process.

use std::io;

use bytes::Bytes;

use super::{Flushed, FrozenRows, LogPosition, RowReader, Vote};
use crate::base::GroupId;

/// The state of a group at one position of its log, without the rows of its table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredSnapshot {
    /// The last entry that the state includes.
    pub through: LogPosition,
    /// The metadata of the snapshot, encoded by the consensus engine.
    pub meta: Bytes,
    /// The state of the state machine, without rows.
    pub head: Bytes,
}

/// The first state of a group that is split off another one. Its log begins after the snapshot.
#[derive(Clone, Debug)]
pub struct ChildGroup {
    pub(crate) group: GroupId,
    /// The bucket after its last one.
    pub(crate) end: u8,
    pub(crate) snapshot: StoredSnapshot,
    pub(crate) vote: Vote,
}

/// Keeps the last snapshot of one group, next to its [`LogStore`](super::LogStore) and its [`StateStore`](super::StateStore).
///
/// A purged log is useless without the state up to that position. So the log may be purged only after a snapshot that covers it
/// is durable. A snapshot becomes durable after all log writes that were queued before it. Log writes that are queued later may
/// become durable earlier.
pub trait SnapshotStore: Send + Sync + 'static {
    /// Returns the last saved snapshot, with the rows that the table had at that time. Other snapshots may be saved while the
    /// rows are read.
    ///
    /// This may read a disk and wait for queued writes, so do not call it on a thread that must not block.
    fn load(&self) -> io::Result<Option<(StoredSnapshot, Box<dyn RowReader>)>>;

    /// Replaces the snapshot atomically.
    ///
    /// `rows` are the rows of the last [`freeze`](super::StateStore::freeze) of the group's table, or `None` if the state machine
    /// has no table. A snapshot that ends before the saved one is ignored, and `done` is called when the saved one is durable.
    fn save(&self, snapshot: StoredSnapshot, rows: Option<FrozenRows>, done: Flushed) -> io::Result<()>;

    /// Returns whether the memory of the node calls for a snapshot of this group, which has applied entries of this size since its last one.
    #[doc(hidden)]
    fn wants_save(&self, _applied_bytes: u64) -> bool {
        false
    }

    /// Returns whether the changed rows are too few for a snapshot, because each one costs much in so large a store.
    #[doc(hidden)]
    fn prefers_larger_save(&self) -> bool {
        false
    }

    /// Returns whether the node has so many changed rows that a group has to wait for the snapshot that it saves.
    #[doc(hidden)]
    fn is_out_of_memory(&self) -> bool {
        false
    }
}
