//! Reads tables as of one point in time (a *moment*), while they change.
//!
//! A read transaction of redb also shows an old state of the file. But while it is open, redb reuses no page that is freed, in
//! any table. The file would then grow by everything that is written while a large table is sent to another node. Instead, before
//! a row changes that a reader has not reached yet, the old row is copied for that reader to a separate generation.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{FairMutex, FairMutexGuard, Mutex};
use redb::StorageError;

use super::rows::{self, Generation, ROWS, RowAddress, RowsTable};
use super::separation::Separation;
use super::work::Work;
use super::writer::Writer;
use crate::base::Buckets;
use crate::storage::bucket::owns;
use crate::storage::{RowBatch, RowReader};

/// The point-in-time reads that are under way, and all else that has to learn of a changed row.
#[derive(Default)]
pub(super) struct Moments {
    readers: Mutex<Readers>,
    /// Held while the file is written. It is fair, because a busy writer would otherwise starve readers and rewrites.
    writes: FairMutex<()>,
    /// The changed rows that a [rewrite](super::rewrite) has to copy again, while one is under way.
    changed: Mutex<Option<BTreeSet<RowAddress>>>,
    pub(super) separation: Separation,
}

#[derive(Default)]
struct Readers {
    open: Vec<Reading>,
    /// Generations to remove once no reader uses them.
    pending_removal: Vec<Generation>,
}

/// The progress of a reader.
struct Reading {
    of: Generation,
    buckets: Buckets,
    /// The generation with the rows that were preserved for this reader.
    preserved: Generation,
    /// The last key that the reader has read.
    after: Option<Vec<u8>>,
    /// Whether any row was preserved for this reader.
    has_preserved: bool,
}

impl Moments {
    /// Blocks writes to the file while the guard is held. While the file is written, this waits, so no reader can begin during a
    /// write.
    pub(super) fn lock_writes(&self) -> FairMutexGuard<'_, ()> {
        self.writes.lock()
    }

    /// Returns the rows that have changed since the last call, and notes further ones. `None` if a transaction takes longer than `wait`.
    pub(super) fn take_changes(&self, wait: Duration) -> Option<BTreeSet<RowAddress>> {
        // The changes of an open transaction cannot be read yet.
        let _writes = self.writes.try_lock_for(wait)?;
        Some(self.changed.lock().replace(BTreeSet::new()).unwrap_or_default())
    }

    pub(super) fn ignore_changes(&self) {
        *self.changed.lock() = None;
    }

    /// Notes a row for a rewrite. Each change of a row in the file must call this.
    pub(super) fn note_change(&self, of: Generation, key: &[u8]) {
        if let Some(changed) = &mut *self.changed.lock() {
            changed.insert((of, key.to_vec()));
        }
    }

    /// Returns whether a reader uses a generation.
    pub(super) fn is_read(&self, generation: Generation) -> bool {
        is_read(&self.readers.lock().open, generation)
    }

    /// Preserves a row that is about to change, for all readers that have not read it yet and will not skip it.
    pub(super) fn preserve(&self, rows: &mut RowsTable<'_>, of: Generation, key: &[u8]) -> Result<(), StorageError> {
        let mut missing = Vec::new();
        for reading in &mut self.readers.lock().open {
            if reading.of == of && reading.after.as_deref() < Some(key) && owns(reading.buckets, key) {
                reading.has_preserved = true;
                missing.push(reading.preserved);
                self.note_change(reading.preserved, key);
            }
        }
        missing.into_iter().try_for_each(|preserved| rows::preserve(rows, of, preserved, key))
    }

    /// Returns whether a generation can be removed now. If not, it is removed once no reader uses it.
    pub(super) fn may_remove(&self, generation: Generation) -> bool {
        let Readers { open, pending_removal } = &mut *self.readers.lock();
        let is_free = !is_read(open, generation);
        if !is_free && !pending_removal.contains(&generation) {
            pending_removal.push(generation);
        }
        is_free
    }

    fn begin(&self, (of, buckets): (Generation, Buckets), preserved: Generation) {
        self.readers.lock().open.push(Reading { of, buckets, preserved, after: None, has_preserved: false });
    }

    /// Records the last key that a reader has read. The reader needs only the rows after it.
    fn advance(&self, preserved: Generation, after: &[u8]) {
        let mut readers = self.readers.lock();
        let reading = readers.open.iter_mut().find(|reading| reading.preserved == preserved);
        reading.into_iter().for_each(|reading| reading.after = Some(after.to_vec()));
    }

    /// Removes a reader, and returns the generations that can be removed now.
    fn end(&self, preserved: Generation) -> Vec<Generation> {
        let Readers { open, pending_removal } = &mut *self.readers.lock();
        let Some(at) = open.iter().position(|reading| reading.preserved == preserved) else { return Vec::new() };
        let ended = open.swap_remove(at);
        pending_removal.retain(|generation| *generation != preserved);
        let free = pending_removal.extract_if(.., |generation| !is_read(open, *generation));
        ended.has_preserved.then_some(preserved).into_iter().chain(free).collect()
    }
}

fn is_read(open: &[Reading], generation: Generation) -> bool {
    open.iter().any(|reading| reading.of == generation || reading.preserved == generation)
}

/// Reads a generation as it was when the reader was created, in the order of the keys.
pub(super) struct MomentReader {
    of: Generation,
    pub(super) buckets: Buckets,
    preserved: Generation,
    after: Option<Vec<u8>>,
    ended: bool,
    /// Keeps the file open.
    writer: Arc<Writer>,
}

impl MomentReader {
    /// Starts a reader. The caller must hold the guard of [`lock_writes`](Moments::lock_writes), so that the point in time is
    /// well defined.
    pub(super) fn begin((of, buckets): (Generation, Buckets), moments: &Moments, writer: Arc<Writer>) -> Self {
        let preserved = writer.new_generation(of.group);
        moments.begin((of, buckets), preserved);
        Self { of, buckets, preserved, after: None, ended: false, writer }
    }
}

impl RowReader for MomentReader {
    fn read(&mut self, bytes_max: usize) -> io::Result<RowBatch> {
        if self.ended {
            return Ok(RowBatch::default());
        }
        let (batch, last) = self.writer.read(|read| {
            rows::read_after(
                &read.open_table(ROWS)?,
                (self.of, self.buckets),
                self.preserved,
                self.after.as_deref(),
                bytes_max,
            )
        })?;
        match &last {
            Some(last) => self.writer.file()?.moments().advance(self.preserved, last),
            None => self.ended = true,
        }
        self.after = last;
        Ok(batch.build())
    }
}

impl Drop for MomentReader {
    fn drop(&mut self) {
        // If the store is closed or has failed, the preserved rows are removed when it is opened again.
        let Ok(file) = self.writer.file() else { return };
        for generation in file.moments().end(self.preserved) {
            let _ = self.writer.queue(Work::Sweep(generation), None);
        }
    }
}
