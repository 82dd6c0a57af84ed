//! The journal of a node that syncs every write.
//!
//! A transaction of redb writes several pages of a tree, and a frame takes one small write. So entries are acknowledged from a synced
//! frame, and wait in a backlog for the next transaction. All other work gets a synced transaction at once. In particular, no vote is ever
//! only in the journal, so a node whose journal is damaged can still ask the other replicas for what it has lost.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use redb::StorageBackend;

use super::frames::{self, FramePlace};
use super::unsynced::Marker;
use super::work::Work;
use crate::base::{GroupId, line};
use crate::storage::LogEntry;

/// The size of the journal in bytes. Writes wait for the transaction that takes a whole backlog, so it is small.
pub(super) const SYNCED_JOURNAL_BYTES: u64 = 1 << 20;

/// The size of the writes that fill a new journal. After larger ones, Linux caches the file in larger pieces, and each sync of a frame
/// handles a whole piece.
const PAGE_BYTES: usize = 4_096;

/// Where the frames end. The last page has the stamp, so that no write of a frame touches it.
const FRAMES_END: u64 = SYNCED_JOURNAL_BYTES - PAGE_BYTES as u64;

/// The file of the journal, or the lack of one.
pub(super) trait JournalFolder: Send + Sync {
    /// Opens the file, or creates it.
    fn open(&self) -> io::Result<Box<dyn StorageBackend>>;

    /// Tells later starts to read the file.
    fn mark(&self) -> io::Result<Option<Marker>> {
        Ok(None)
    }

    /// Removes the file and its marker.
    fn remove(&self) -> io::Result<()> {
        Ok(())
    }
}

/// A journal whose frames are synced before they count as stored. It takes none before it has [begun](Self::begin).
pub(super) struct SyncedJournal {
    folder: Box<dyn JournalFolder>,
    /// Only the writer takes this lock, so it may be held during a sync.
    open: Mutex<Option<Open>>,
    backlog: Mutex<Backlog>,
    /// Whether the file could not be created.
    has_failed: AtomicBool,
}

struct Open {
    file: Box<dyn StorageBackend>,
    /// Where the next frame begins. `None` until the file has recorded that its frames are synced.
    next: Option<FramePlace>,
    marker: Option<Marker>,
    /// The epoch in the stamp.
    stamp: u64,
}

/// The entries that are only in the journal.
#[derive(Clone, Default)]
pub(super) struct Backlog {
    /// The file lacks the entries as long as it has this epoch.
    pub(super) epoch: u64,
    pub(super) appends: Vec<(GroupId, Vec<LogEntry>)>,
}

fn zero_frames(file: &dyn StorageBackend) -> io::Result<()> {
    (0..FRAMES_END).step_by(PAGE_BYTES).try_for_each(|offset| file.write(offset, &[0; PAGE_BYTES]))
}

impl SyncedJournal {
    pub(super) fn new(folder: Box<dyn JournalFolder>) -> Self {
        Self { folder, open: Mutex::default(), backlog: Mutex::default(), has_failed: AtomicBool::new(false) }
    }

    /// Prepares the file of the journal, while the store's file has this epoch. If that fails, each write goes on getting a transaction.
    pub(super) fn begin(&self, epoch: u64) {
        match self.create(epoch) {
            Ok(open) => *self.open.lock() = Some(open),
            Err(error) => {
                tracing::warn!(
                    target: "casty::storage::disk::synced_journal",
                    error = %line(&error),
                    "cannot create the journal of the store; writes are slower until the next start"
                );
                self.has_failed.store(true, Ordering::Relaxed);
                // A part of the file may take the last space. If it cannot be removed, it only wastes that space.
                let _ = self.folder.remove();
            }
        }
    }

    /// Writes the whole file once. Later syncs then need neither space nor a change of the file's length.
    fn create(&self, epoch: u64) -> io::Result<Open> {
        let file = self.folder.open()?;
        file.set_len(SYNCED_JOURNAL_BYTES)?;
        zero_frames(&*file)?;
        // An earlier stamp stays until this write, so a loss of power meanwhile leaves no doubt.
        let stamp = frames::stamp(epoch);
        file.write(FRAMES_END, &[&[0; PAGE_BYTES][stamp.len()..], &stamp].concat())?;
        file.sync_data()?;
        Ok(Open { file, next: None, marker: self.folder.mark()?, stamp: epoch })
    }

    pub(super) fn may_begin(&self) -> bool {
        !self.has_begun() && !self.has_failed.load(Ordering::Relaxed)
    }

    pub(super) fn has_begun(&self) -> bool {
        self.open.lock().is_some()
    }

    /// Returns the epoch in the stamp, if the journal has begun.
    pub(super) fn stamp(&self) -> Option<u64> {
        self.open.lock().as_ref().map(|open| open.stamp)
    }

    /// Makes work durable. Returns `false` if it needs a transaction instead, because it does not belong into the journal, or because the
    /// journal is full. It needs one after an error too.
    pub(super) fn add<'a>(&self, work: impl Iterator<Item = &'a Work> + Clone) -> io::Result<bool> {
        let mut open = self.open.lock();
        let Some(Open { file, next, .. }) = &mut *open else { return Ok(false) };
        // After any refusal, no frame follows in this epoch. A sync that has failed may have dropped data that a later one would not write.
        let Some(place) = next.take() else { return Ok(false) };
        let fits = |bytes: u64| place.offset + bytes <= FRAMES_END;
        let belongs = |work: &Work| matches!(work, Work::Append(..)) && !work.is_promise();
        if !work.clone().all(belongs) || !fits(work.clone().map(Work::bytes).sum()) {
            return Ok(false);
        }
        let Some(frame) = place.frame(work.clone()).ok().filter(|frame| fits(frame.len() as u64)) else {
            return Ok(false);
        };
        file.write(place.offset, &frame)?;
        file.sync_data()?;
        *next = Some(FramePlace { offset: place.offset + frame.len() as u64, ..place });
        let mut backlog = self.backlog.lock();
        for work in work {
            if let Work::Append(group, entries) = work {
                backlog.appends.push((*group, entries.clone()));
            }
        }
        Ok(true)
    }

    /// Returns the entries that the file lacks.
    pub(super) fn backlog(&self) -> Backlog {
        self.backlog.lock().clone()
    }

    /// Begins again from the start, because the file has the backlog, and expects synced frames of this epoch.
    pub(super) fn restart(&self, epoch: u64) {
        *self.backlog.lock() = Backlog { epoch, appends: Vec::new() };
        if let Some(open) = &mut *self.open.lock() {
            open.next = Some(FramePlace::first(epoch));
        }
    }

    /// Overwrites all frames. The present epoch must have none.
    pub(super) fn wipe(&self) -> io::Result<()> {
        let mut open = self.open.lock();
        // An earlier process may have left a file.
        let Some(Open { file, next, .. }) = &mut *open else { return self.folder.remove() };
        // As in `add`, no frame follows an error in this epoch.
        let first = next.take();
        debug_assert!(first.is_some_and(|place| place.offset == 0), "the store's file lacks some frames");
        zero_frames(&**file)?;
        file.sync_data()?;
        *next = first;
        Ok(())
    }

    /// Removes the file of the journal, because the store's file has the backlog, and expects no frames.
    pub(super) fn end(&self) {
        *self.backlog.lock() = Backlog::default();
        if let Some(Open { marker: Some(marker), .. }) = self.open.lock().take() {
            marker.set_synced();
        }
    }
}
