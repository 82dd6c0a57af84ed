//! The snapshots of one group on the disk.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, RwLock};

use super::free_space::Space;
use super::point_in_time::MomentReader;
use super::sizes::Sizes;
use super::state::{DiskState, DiskTable, Unsaved};
use super::tables;
use super::work::{Checkpoint, Work};
use super::writer::Writer;
use crate::base::{BUCKETS, GroupId};
use crate::storage::{ChildGroup, Flushed, FrozenRows, LogPosition, RowReader, SnapshotStore, StoredSnapshot};

/// The last snapshot of a group. The rows of the snapshot are not copied: they are the rows of the group's table in the file.
pub(super) struct DiskSnapshots {
    group: GroupId,
    writer: Arc<Writer>,
    /// Locked while a snapshot is queued.
    newest: Mutex<Newest>,
}

struct Newest {
    /// The last entry of the newest snapshot that was queued.
    through: Option<LogPosition>,
    /// The table whose rows may be saved.
    table: Option<Weak<RwLock<DiskTable>>>,
    /// The number of snapshots that are queued and not durable yet.
    saving: Arc<AtomicUsize>,
    /// Whether the group was removed.
    retired: bool,
}

impl DiskSnapshots {
    pub(super) fn load(group: GroupId, writer: Arc<Writer>) -> io::Result<Self> {
        let through = writer.read(|read| tables::snapshot_place(read, group))?.map(|place| place.through);
        let newest = Newest { through, table: None, saving: Arc::default(), retired: false };
        Ok(Self { group, writer, newest: Mutex::new(newest) })
    }

    /// Returns the table as of the last snapshot. Changes of an earlier table of the group are no longer saved.
    pub(super) fn table(&self) -> io::Result<DiskState> {
        let mut newest = self.newest.lock();
        newest.table = None;
        if newest.saving.load(Ordering::Acquire) > 0 {
            self.writer.wait()?;
        }
        let (place, stale) = self.writer.read(|read| {
            Ok((tables::snapshot_place(read, self.group)?, tables::stale(read, self.group..=self.group)?))
        })?;
        // Rows that the earlier table had begun to receive are useless now.
        stale.into_iter().try_for_each(|generation| self.writer.queue(Work::Sweep(generation), None))?;
        let (rows, sizes) = match place {
            Some(place) => (place.rows(), self.writer.read(|read| Sizes::read(read, self.group, place))?),
            None => ((self.writer.new_generation(self.group), self.group.until(BUCKETS)), Some(Sizes::EMPTY)),
        };
        let state = DiskState::open(self.group, rows, sizes, self.writer.clone());
        newest.table = Some(Arc::downgrade(state.table()));
        Ok(state)
    }

    pub(super) fn is_retired(&self) -> bool {
        self.newest.lock().retired
    }

    /// Refuses all further snapshots.
    pub(super) fn retire(&self) {
        self.newest.lock().retired = true;
    }
}

impl SnapshotStore for DiskSnapshots {
    fn load(&self) -> io::Result<Option<(StoredSnapshot, Box<dyn RowReader>)>> {
        self.writer.read_file(|file| {
            let begin = |read: &_| {
                let place = tables::snapshot_place(read, self.group)?;
                Ok(place.map(|place| MomentReader::begin(place.rows(), file.moments(), self.writer.clone())))
            };
            // The head may be large, so writes are not blocked while it is read.
            file.read_moment(begin, |read, reader| {
                let snapshot = tables::read_snapshot(read, self.group)?.map(|(snapshot, _)| snapshot);
                Ok(snapshot.zip(reader.map(|reader| Box::new(reader) as Box<dyn RowReader>)))
            })
        })
    }

    fn save(&self, snapshot: StoredSnapshot, rows: Option<FrozenRows>, done: Flushed) -> io::Result<()> {
        self.save_with(snapshot, rows, None, done)
    }

    fn wants_save(&self, applied_bytes: u64) -> bool {
        let memory = &self.writer.memory;
        // A state machine has no table. Its snapshot has its whole state, and frees nothing.
        let table = || self.newest.lock().table.as_ref().and_then(Weak::upgrade);
        if applied_bytes >= memory.share_of_replay() {
            return table().is_some();
        }
        let Some(share) = memory.share_of_rows() else { return false };
        table().is_some_and(|table| table.read().unqueued_memory() > share)
    }

    fn prefers_larger_save(&self) -> bool {
        let Ok(file) = self.writer.file() else { return false };
        let table = self.newest.lock().table.as_ref().and_then(Weak::upgrade);
        table.is_some_and(|table| table.read().bytes_to_save() < file.worthwhile_bytes())
    }

    fn is_out_of_memory(&self) -> bool {
        // A save may wait for space without end. The node takes no new writes meanwhile.
        self.writer.memory.has_too_many_rows() && self.writer.space() == Space::Enough
    }
}

impl DiskSnapshots {
    /// Saves a snapshot, and with it the first state of a child.
    pub(super) fn save_with(
        &self,
        snapshot: StoredSnapshot,
        rows: Option<FrozenRows>,
        child: Option<ChildGroup>,
        done: Flushed,
    ) -> io::Result<()> {
        let mut newest = self.newest.lock();
        if newest.retired {
            return Err(io::Error::other("cannot save the snapshot: the group was forgotten"));
        }
        let unsaved = rows.map(|rows| check_table(rows, newest.table.as_ref())).transpose()?;
        let overtaken = newest.through.is_some_and(|through| through.index >= snapshot.through.index);
        if overtaken && child.is_some() {
            return Err(io::Error::other("cannot split the group: it has a later snapshot"));
        }
        if overtaken {
            return self.writer.queue(Work::Barrier, Some(done));
        }
        let rows = unsaved.as_ref().map(|unsaved| unsaved.take().ok_or_else(foreign)).transpose()?;
        newest.through = Some(snapshot.through);
        let saving = newest.saving.clone();
        saving.fetch_add(1, Ordering::AcqRel);
        let unfinished = self.writer.load.start_checkpoint();
        let saved: Flushed = Box::new(move |result| {
            drop(unfinished);
            if let (Ok(()), Some(unsaved)) = (&result, unsaved) {
                unsaved.saved();
            }
            saving.fetch_sub(1, Ordering::AcqRel);
            done(result);
        });
        self.writer.queue(Work::Checkpoint(Checkpoint { group: self.group, snapshot, rows, child }), Some(saved))
    }
}

/// Returns the frozen rows, or an error if they do not belong to this table.
fn check_table(rows: FrozenRows, table: Option<&Weak<RwLock<DiskTable>>>) -> io::Result<Box<Unsaved>> {
    let FrozenRows::Unsaved(rows) = rows else { return Err(foreign()) };
    let unsaved = rows.downcast::<Unsaved>().map_err(|_| foreign())?;
    if table.is_some_and(|table| unsaved.is_of(table)) { Ok(unsaved) } else { Err(foreign()) }
}

fn foreign() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidInput,
        "cannot save the snapshot: its rows do not belong to the group's current table",
    )
}
