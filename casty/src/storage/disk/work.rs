//! The work that the writer does.

use bytes::Bytes;

use super::rows::Generation;
use super::separation::SeparationStep;
use super::state::UnsavedRows;
use crate::base::GroupId;
use crate::storage::{ChildGroup, Flushed, LogEntry, LogPosition, Payload, RowBatch, StoredSnapshot, Vote};

/// One change of the file.
pub(super) enum Work {
    Append(GroupId, Vec<LogEntry>),
    /// Removes the entries after this index, or all entries if it is `None`.
    Truncate(GroupId, Option<u64>),
    Purge(GroupId, LogPosition),
    Vote(GroupId, Vote),
    /// Replaces the last position of the group's earlier log.
    Forgotten(GroupId, LogPosition),
    /// Removes all data of a group, except its vote and the last position of its log.
    Forget(GroupId),
    /// Removes all data, except the identity of the file's owner.
    Clear,
    /// The node's own record.
    Record(Bytes),
    /// Sets the level of the stored data, and the first release that reads it. Earlier releases can no longer open the file.
    SetLevel(u16, String),
    Checkpoint(Checkpoint),
    /// Adds rows to a generation that is being filled.
    Stage(Generation, RowBatch),
    /// Removes the rows of a generation that no snapshot owns, in several transactions.
    Sweep(Generation),
    /// A step of the [separation](super::separation).
    Separate(SeparationStep),
    /// Changes nothing. It is done when all logs and snapshots that were queued before it are durable.
    Barrier,
}

/// A queue of work. Work of one lane becomes durable in the order in which it was queued. Work of different lanes may overtake
/// each other, but no work overtakes urgent work that was queued before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    /// Work that groups wait for.
    Urgent,
    Snapshots,
    /// Rows that belong to no group yet, or no longer.
    Rows,
}

/// A snapshot that replaces the last one of its group, and the rows that changed since then.
pub(super) struct Checkpoint {
    pub(super) group: GroupId,
    pub(super) snapshot: StoredSnapshot,
    /// The changed rows of the group's table, if it has one.
    pub(super) rows: Option<UnsavedRows>,
    /// The group that gets the rows which the table has just given up.
    pub(super) child: Option<ChildGroup>,
}

/// Work and its callback.
pub(super) struct Queued {
    pub(super) work: Work,
    pub(super) done: Option<Flushed>,
}

impl Work {
    /// Returns the approximate number of bytes that the work writes.
    pub(super) fn bytes(&self) -> u64 {
        match self {
            Self::Append(_, entries) => entries.iter().map(LogEntry::bytes).sum(),
            Self::Record(record) => record.len() as u64,
            Self::Checkpoint(checkpoint) => checkpoint.bytes(),
            Self::Stage(_, rows) => rows.bytes().len() as u64,
            Self::Sweep(_) => super::rows::SWEEP_BYTES as u64,
            Self::Separate(SeparationStep::Copy(bytes) | SeparationStep::Sweep(_, bytes)) => *bytes as u64,
            Self::Truncate(..) | Self::Purge(..) | Self::Vote(..) | Self::Forget(..) | Self::Clear | Self::Barrier => 0,
            Self::SetLevel(..) | Self::Forgotten(..) | Self::Separate(SeparationStep::Switch) => 0,
        }
    }

    /// Returns whether the node must never forget this, not even with a file that is not synced at every commit: its votes, who votes
    /// in a group, and what it knows of itself.
    pub(super) fn is_promise(&self) -> bool {
        match self {
            Self::Vote(..) | Self::Record(_) | Self::SetLevel(..) | Self::Forgotten(..) => true,
            Self::Append(_, entries) => entries.iter().any(|entry| matches!(entry.payload, Payload::Membership(_))),
            _ => false,
        }
    }

    /// Returns whether this has to be in the file itself, and not only in the [journal](super::lazy_journal): later work relies on it, or earlier
    /// releases look for it.
    pub(super) fn needs_sync(&self) -> bool {
        matches!(self, Self::Forget(_) | Self::Clear | Self::SetLevel(..))
    }

    /// Returns whether callers wait for this work, although it is not urgent.
    pub(super) fn ends_pause(&self) -> bool {
        matches!(self, Self::Checkpoint(Checkpoint { child: Some(_), .. }))
    }

    /// Returns the lane of the work.
    pub(super) fn lane(&self) -> Lane {
        match self {
            Self::Append(..) | Self::Truncate(..) | Self::Purge(..) | Self::Vote(..) => Lane::Urgent,
            Self::Record(_) | Self::SetLevel(..) | Self::Forgotten(..) => Lane::Urgent,
            Self::Checkpoint(_) | Self::Barrier => Lane::Snapshots,
            // They remove earlier logs and snapshots, so they must not overtake them.
            Self::Forget(_) | Self::Clear => Lane::Snapshots,
            Self::Stage(..) | Self::Sweep(_) | Self::Separate(_) => Lane::Rows,
        }
    }
}

impl Checkpoint {
    fn bytes(&self) -> u64 {
        let layers = self.rows.iter().flat_map(|rows| &rows.layers).flat_map(|layer| layer.iter());
        let rows: usize = layers.map(|(key, value)| key.len() + value.as_deref().map_or(0, <[u8]>::len)).sum();
        (self.snapshot.meta.len() + self.snapshot.head.len() + rows) as u64
    }
}
