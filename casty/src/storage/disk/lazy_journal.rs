//! The journal of a node that does not sync every write.
//!
//! redb keeps a transaction in memory until the file is synced. Until then, its work is also in the journal. So a killed process loses
//! nothing, because the operating system has the journal. After a power failure, the file has all that was synced last, and the
//! journal adds what has reached the disk.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use redb::StorageBackend;

use super::delayed_sync::DelayedSync;
use super::frames::FramePlace;
use super::unsynced::Marker;
use super::work::Work;

/// The size of the work, in bytes, after which the file is synced and the journal begins again.
pub(super) const JOURNAL_BYTES: u64 = 8 << 20;

/// A journal whose frames count as stored before they are synced.
pub(super) struct LazyJournal {
    file: Box<dyn StorageBackend>,
    written: Mutex<Written>,
    /// Syncs the journal after each write, with a delay.
    delayed: Option<Arc<DelayedSync>>,
    /// `None` on a simulated disk.
    pub(super) marker: Option<Marker>,
}

/// The progress of the present epoch.
struct Written {
    next: FramePlace,
    /// The size of all work, also of the work that needs no frame. It stays in memory until the file is synced.
    bytes: u64,
}

impl LazyJournal {
    /// Begins a journal. `delayed` syncs it after each write.
    pub(super) fn new(
        file: Box<dyn StorageBackend>,
        epoch: u64,
        delayed: Option<Arc<DelayedSync>>,
        marker: Option<Marker>,
    ) -> Self {
        Self { file, written: Mutex::new(Written { next: FramePlace::first(epoch), bytes: 0 }), delayed, marker }
    }

    /// Adds work to the journal. Returns `false` if the file has to be synced instead, because the work does not belong into the
    /// journal, or because the journal is full. It has to be synced after an error too.
    pub(super) fn add<'a>(&self, mut work: impl Iterator<Item = &'a Work> + Clone) -> io::Result<bool> {
        let mut written = self.written.lock();
        let bytes: u64 = work.clone().map(Work::bytes).sum();
        if written.next.offset.max(written.bytes) + bytes > JOURNAL_BYTES || work.clone().any(Work::needs_sync) {
            return Ok(false);
        }
        written.bytes += bytes;
        let Ok(frame) = written.next.frame(None, work.clone()) else { return Ok(false) };
        if frame.is_empty() {
            return Ok(true);
        }
        let is_promise = work.any(Work::is_promise);
        let sync = || self.file.sync_data().map_err(io::Error::from);
        let synced = || match &self.delayed {
            // A sync that has failed may have dropped earlier frames, and a start reads none behind a gap.
            Some(delayed) if is_promise => sync().and_then(|()| delayed.check()),
            None if is_promise => sync(),
            Some(delayed) => delayed.request(),
            None => Ok(()),
        };
        let result = self.file.write(written.next.offset, &frame).map_err(io::Error::from).and_then(|()| synced());
        written.next.offset += frame.len() as u64;
        result.map(|()| true)
    }

    /// Removes all frames. The present epoch must have none.
    pub(super) fn wipe(&self) -> io::Result<()> {
        debug_assert_eq!(self.written.lock().next.offset, 0, "the store's file lacks some frames");
        self.file.set_len(0)?;
        Ok(self.file.sync_data()?)
    }

    /// Begins again from the start, because the file is synced.
    pub(super) fn restart(&self, epoch: u64) {
        *self.written.lock() = Written { next: FramePlace::first(epoch), bytes: 0 };
    }
}

impl Drop for LazyJournal {
    fn drop(&mut self) {
        self.delayed.iter().for_each(|delayed| delayed.end());
    }
}
