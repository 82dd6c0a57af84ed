//! The log of one group on the disk.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use super::free_space::Space;
use super::snapshots::DiskSnapshots;
use super::state::DiskState;
use super::tables;
use super::work::Work;
use super::writer::Writer;
use crate::base::GroupId;
use crate::storage::{Flushed, LogBounds, LogEntry, LogPosition, LogStore, MemoryLog, SnapshotStore, Vote};

/// A log that is held completely in memory and written to the file by the node's writer. Reads use the memory, so reading an
/// entry that was just appended never waits for the disk. The size is bounded because the group purges its log.
pub(super) struct DiskLog {
    group: GroupId,
    memory: MemoryLog,
    writer: Arc<Writer>,
    pub(super) snapshots: Arc<DiskSnapshots>,
}

impl DiskLog {
    /// Loads the log of a group from the file. The journal has none of its entries, because the removal of an earlier instance is a
    /// transaction.
    pub(super) fn load(group: GroupId, writer: Arc<Writer>) -> io::Result<Self> {
        let stored = writer.read(|read| tables::read_log(read, group))?;
        let memory = MemoryLog::filled(stored.purged, stored.entries, stored.vote, stored.forgotten);
        let snapshots = Arc::new(DiskSnapshots::load(group, writer.clone())?);
        Ok(Self { group, memory, writer, snapshots })
    }

    /// Returns the group's table, as of the last snapshot.
    pub(super) fn table(&self) -> io::Result<DiskState> {
        self.snapshots.table()
    }

    /// Marks the group as removed, so that no more snapshots are saved.
    pub(super) fn retire(&self) {
        self.snapshots.retire();
    }
}

fn ignored() -> Flushed {
    Box::new(|_| {})
}

impl LogStore for DiskLog {
    fn bounds(&self) -> io::Result<LogBounds> {
        self.writer.check()?;
        self.memory.bounds()
    }

    fn append(&self, entries: Vec<LogEntry>, done: Flushed) -> io::Result<()> {
        self.writer.check()?;
        self.memory.append(entries.clone(), ignored())?;
        self.writer.queue(Work::Append(self.group, entries), Some(done))
    }

    fn read(&self, range: Range<u64>, bytes_max: u64) -> io::Result<Vec<LogEntry>> {
        self.writer.check()?;
        self.memory.read(range, bytes_max)
    }

    fn truncate_after(&self, index: Option<u64>) -> io::Result<()> {
        self.writer.check()?;
        self.memory.truncate_after(index)?;
        self.writer.queue(Work::Truncate(self.group, index), None)
    }

    fn purge(&self, through: LogPosition) -> io::Result<()> {
        if self.bounds()?.purged.is_some_and(|purged| purged.index >= through.index) {
            return Ok(());
        }
        self.memory.purge(through)?;
        self.writer.queue(Work::Purge(self.group, through), None)
    }

    fn save_vote(&self, vote: Vote, done: Flushed) -> io::Result<()> {
        self.writer.check()?;
        self.memory.save_vote(vote, ignored())?;
        self.writer.queue(Work::Vote(self.group, vote), Some(done))
    }

    fn vote(&self) -> io::Result<Option<Vote>> {
        self.writer.check()?;
        self.memory.vote()
    }

    fn forgotten(&self) -> io::Result<Option<LogPosition>> {
        self.writer.check()?;
        self.memory.forgotten()
    }

    fn set_forgotten(&self, end: LogPosition, done: Flushed) -> io::Result<()> {
        self.writer.check()?;
        self.memory.set_forgotten(end, ignored())?;
        self.writer.queue(Work::Forgotten(self.group, end), Some(done))
    }

    fn is_full(&self) -> bool {
        self.writer.space() < Space::Enough
    }

    fn has_no_space(&self) -> bool {
        self.writer.space() == Space::Full
    }

    fn snapshots(&self) -> Option<Arc<dyn SnapshotStore>> {
        Some(self.snapshots.clone())
    }
}
