//! The log of one group. These types do not depend on the consensus library. An archive has entries as serde encodes them.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::SnapshotStore;

/// The position of an entry. Two entries of one log with the same position are the same entry, because a term has one leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LogPosition {
    /// The term of the leader that appended the entry.
    pub term: u64,
    /// The index in the log. The first entry has index 0.
    pub index: u64,
}

impl LogPosition {
    /// Returns the end of a log that had no entries after this term, and whose last entries may be lost.
    pub(crate) fn unknown(term: u64) -> Self {
        Self { term, index: u64::MAX }
    }

    /// Returns whether this is an [unknown](Self::unknown) end.
    pub(crate) fn is_unknown(self) -> bool {
        self.index == u64::MAX
    }
}

/// One entry of a log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogEntry {
    /// The position of the entry.
    pub at: LogPosition,
    /// The content of the entry.
    pub payload: Payload,
}

/// The content of a [`LogEntry`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Payload {
    /// No content. A new leader appends a blank entry to commit the entries before it.
    Blank,
    /// A command for the group's state machine.
    Command(Bytes),
    /// The voters and learners of the group from this entry on, encoded by the consensus engine.
    Membership(Bytes),
}

impl LogEntry {
    /// Returns about how many bytes the entry takes in a store: its payload and 32 bytes for its position.
    pub fn bytes(&self) -> u64 {
        let payload = match &self.payload {
            Payload::Blank => 0,
            Payload::Command(bytes) | Payload::Membership(bytes) => bytes.len(),
        };
        payload as u64 + 32
    }
}

/// The vote of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Vote {
    /// The term of the vote.
    pub term: u64,
    /// The raw key of the node that the vote is for.
    pub node: u64,
    /// Whether a quorum gave the same vote. If it did, `node` leads the term.
    pub committed: bool,
}

impl Vote {
    /// Returns whether both votes are for the same node in the same term.
    pub(crate) fn is_for_same(self, other: Self) -> bool {
        self.term == other.term && self.node == other.node
    }
}

/// How far a log was purged, and where it ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogBounds {
    /// The last entry that was purged. A snapshot covers it.
    pub purged: Option<LogPosition>,
    /// The last entry, or `purged` if no entry follows it.
    pub last: Option<LogPosition>,
}

/// A callback that the store calls once: with `Ok` when the work is durable, or with the error if it cannot become durable.
pub type Flushed = Box<dyn FnOnce(io::Result<()>) + Send>;

/// The log and the vote of one group.
///
/// One writer makes all writing calls, in order. Several tasks may read at the same time.
///
/// Only a read of old entries may block on a disk. A store that writes to a disk queues the work, serves the latest entries from memory,
/// and calls [`Flushed`] when the work is durable. Work must become durable in the order of the calls, except that entries may
/// overtake a purge of entries that are already durable.
///
/// If a call returns an error, the store can no longer be trusted, and the group stops.
pub trait LogStore: Send + Sync + 'static {
    /// Returns how far the log was purged, and where it ends.
    fn bounds(&self) -> io::Result<LogBounds>;

    /// Appends entries. Their indexes must follow [`LogBounds::last`] without a gap. The entries can be read when this returns.
    ///
    /// # Errors
    ///
    /// Returns [`io::ErrorKind::InvalidInput`] if there is a gap.
    fn append(&self, entries: Vec<LogEntry>, done: Flushed) -> io::Result<()>;

    /// Returns the stored entries whose index is in `range`, in order. The result ends with the entry that reaches `bytes_max`,
    /// so it has at least one entry if the range has one.
    fn read(&self, range: Range<u64>, bytes_max: u64) -> io::Result<Vec<LogEntry>>;

    /// Returns whether [`read`](Self::read) needs no disk for the entries from this index on.
    #[doc(hidden)]
    fn is_in_memory(&self, _first: u64) -> bool {
        true
    }

    /// Returns the [sizes](LogEntry::bytes) of the stored entries whose index is in `range`. It reads a disk only for
    /// entries that are not [in memory](Self::is_in_memory), and only the first time after the log was opened.
    #[doc(hidden)]
    fn sizes(&self, range: Range<u64>) -> io::Result<Vec<u64>> {
        Ok(self.read(range, u64::MAX)?.iter().map(LogEntry::bytes).collect())
    }

    /// Removes all entries after `index`, or all entries if `index` is `None`.
    fn truncate_after(&self, index: Option<u64>) -> io::Result<()>;

    /// Removes all entries up to and including `through`. `through` may lie after the last entry, if a snapshot replaced entries
    /// that this node never received. The next entry then has the index after `through`.
    fn purge(&self, through: LogPosition) -> io::Result<()>;

    /// Replaces the vote. If it only marks the last one as committed, a restart may find it without that mark.
    fn save_vote(&self, vote: Vote, done: Flushed) -> io::Result<()>;

    /// Returns the last saved vote.
    fn vote(&self) -> io::Result<Option<Vote>>;

    /// Returns the last position of the group's earlier log, if this node has [forgotten](super::Stores::forget) the group.
    ///
    /// A node that acknowledged an entry must not vote for a candidate that lacks it, even after it has removed the entry.
    ///
    /// If a machine stops before its writes are synced, the end of a log can be lost. The index of the position is then `u64::MAX`, until
    /// the node has [learned](Self::set_forgotten) how long the log can have been.
    fn forgotten(&self) -> io::Result<Option<LogPosition>> {
        Ok(None)
    }

    /// Replaces the position that [`forgotten`](Self::forgotten) returns. Only stores that can lose the end of a log need this method.
    fn set_forgotten(&self, _end: LogPosition, done: Flushed) -> io::Result<()> {
        done(Ok(()));
        Ok(())
    }

    /// Returns whether the store has no space for new work at the moment. Work that is queued in this state may become durable
    /// only once there is space.
    fn is_full(&self) -> bool {
        false
    }

    /// Returns whether work that is queued now has to wait until there is space, or soon would have to. The group then takes no
    /// entries from its leader, and no part in elections.
    fn has_no_space(&self) -> bool {
        false
    }

    /// Returns the store for snapshots of the group.
    ///
    /// `None` means that the log and the state of the state machine are both lost when the process ends. Then no snapshots are
    /// saved, and the log is compacted without encoding the state.
    fn snapshots(&self) -> Option<Arc<dyn SnapshotStore>> {
        None
    }
}

/// Passes work to a store and waits until it is durable.
pub(crate) async fn durably(begin: impl FnOnce(Flushed) -> io::Result<()>) -> io::Result<()> {
    let (sender, receiver) = oneshot::channel();
    begin(Box::new(move |result| drop(sender.send(result))))?;
    receiver.await.map_err(|_| io::Error::other("cannot save: the store dropped the request"))?
}
