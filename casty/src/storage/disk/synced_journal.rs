//! The journal of a node that syncs every write.
//!
//! A transaction of redb writes several pages of a tree, and a frame takes one small write. So entries are acknowledged from a synced
//! frame, and wait in a backlog for the next transaction. All other work gets a synced transaction at once. In particular, no vote is ever
//! only in the journal, so a node whose journal is damaged can still ask the other replicas for what it has lost.
//!
//! A journal with two halves can *turn*: the frames of the next epoch go to the other half, while a transaction takes the backlog.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use redb::StorageBackend;

use super::frames::{self, FramePlace};
use super::journal_layout::{JournalLayout, PAGE_BYTES};
use super::tables::Epoch;
use super::unsynced::Marker;
use super::work::Work;
use crate::base::{GroupId, line};
use crate::storage::LogEntry;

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
    /// The room of an epoch, for readers that must not wait for a sync.
    epoch_bytes: AtomicU64,
}

struct Open {
    file: Box<dyn StorageBackend>,
    layout: JournalLayout,
    /// Where the next frame begins. `None` until the file has recorded that its frames are synced.
    next: Option<FramePlace>,
    /// Where the frames of the epoch before end, between a turn and the next frame.
    continues: Option<u64>,
    marker: Option<Marker>,
    /// The epoch in the stamp.
    stamp: u64,
}

/// The entries that are only in the journal.
#[derive(Clone, Default)]
pub(super) struct Backlog {
    /// The file lacks the entries as long as it has this epoch.
    pub(super) epoch: u64,
    pub(super) appends: Vec<(GroupId, Arc<[LogEntry]>)>,
    /// During a turn: how many of the appends belong to that epoch. The others belong to the next one.
    turned_at: Option<usize>,
}

impl Backlog {
    /// Keeps only the entries that a file of this epoch lacks.
    pub(super) fn advance_to(&mut self, epoch: u64) {
        if epoch == self.epoch {
            return;
        }

        match self.turned_at.take() {
            // The entries after the turn belong to the new epoch.
            Some(turned_at) if epoch == self.epoch + 1 => drop(self.appends.drain(..turned_at)),
            _ => self.appends.clear(),
        }
        self.epoch = epoch;
    }
}

fn zero_frames(file: &dyn StorageBackend, layout: JournalLayout) -> io::Result<()> {
    (0..layout.last_page()).step_by(PAGE_BYTES).try_for_each(|offset| Ok(file.write(offset, &[0; PAGE_BYTES])?))
}

fn write_stamp(file: &dyn StorageBackend, layout: JournalLayout, epoch: u64) -> io::Result<()> {
    let stamp = frames::stamp(epoch);
    file.write(layout.last_page(), &[&[0; PAGE_BYTES][stamp.len()..], &stamp].concat())?;
    Ok(file.sync_data()?)
}

impl SyncedJournal {
    pub(super) fn new(folder: Box<dyn JournalFolder>) -> Self {
        Self {
            folder,
            open: Mutex::default(),
            backlog: Mutex::default(),
            has_failed: AtomicBool::new(false),
            epoch_bytes: AtomicU64::new(0),
        }
    }

    /// Prepares the file of the journal, while the store's file has this epoch and needs no frame. If that fails, each write gets a
    /// transaction.
    pub(super) fn begin(&self, epoch: Epoch, layout: JournalLayout) {
        // A journal that grows is open already, and has locked its file.
        drop(self.open.lock().take());
        self.epoch_bytes.store(layout.epoch_bytes(), Ordering::Relaxed);
        match self.create(epoch, layout) {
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
    fn create(&self, epoch: Epoch, layout: JournalLayout) -> io::Result<Open> {
        let file = self.folder.open()?;
        // The journal always ends with a stamp that the store's file accepts, so a loss of power meanwhile leaves no doubt.
        if epoch.is_synced
            && let Some(earlier) = epoch.stamp
            && file.len()? != layout.bytes()
        {
            write_stamp(&*file, layout, earlier)?;
        }

        file.set_len(layout.bytes())?;
        zero_frames(&*file, layout)?;
        write_stamp(&*file, layout, epoch.number)?;
        Ok(Open { file, layout, next: None, continues: None, marker: self.folder.mark()?, stamp: epoch.number })
    }

    /// Returns whether the file could not be created.
    pub(super) fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }

    /// Returns the layout, if the journal has begun.
    pub(super) fn layout(&self) -> Option<JournalLayout> {
        self.open.lock().as_ref().map(|open| open.layout)
    }

    /// Returns the room of an epoch, without waiting for a sync.
    pub(super) fn epoch_bytes(&self) -> u64 {
        self.epoch_bytes.load(Ordering::Relaxed)
    }

    /// Returns the size of the present epoch's frames, if the journal can [turn](Self::turn).
    pub(super) fn bytes_to_turn(&self) -> Option<u64> {
        let open = self.open.lock();
        let open = open.as_ref().filter(|open| open.layout.has_halves())?;
        let next = open.next?;
        Some(next.offset - open.layout.first(next.epoch).offset)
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
        let Some(open) = &mut *open else { return Ok(false) };
        let Some(place) = open.next else { return Ok(false) };
        let fits = |bytes: u64| place.offset + bytes <= open.layout.end(place.epoch);
        let belongs = |work: &Work| matches!(work, Work::Append(..)) && !work.is_promise();
        if !work.clone().all(belongs) || !fits(work.clone().map(Work::bytes).sum()) {
            return Ok(false);
        }
        let Some(frame) = place.frame(open.continues, work.clone()).ok().filter(|frame| fits(frame.len() as u64))
        else {
            return Ok(false);
        };

        // After an error, no frame follows in this epoch. A sync that has failed may have dropped data that a later one would not write.
        open.next = None;
        open.continues = None;
        open.file.write(place.offset, &frame)?;
        open.file.sync_data()?;
        open.next = Some(FramePlace { offset: place.offset + frame.len() as u64, ..place });

        let mut backlog = self.backlog.lock();
        for work in work {
            if let Work::Append(group, entries) = work {
                backlog.appends.push((*group, entries.as_slice().into()));
            }
        }
        Ok(true)
    }

    /// Returns the entries that the file lacks.
    pub(super) fn backlog(&self) -> Backlog {
        self.backlog.lock().clone()
    }

    /// Lets further frames go to the other half, in the next epoch. Returns the backlog that the transaction of that epoch has to take,
    /// or `None` if the journal cannot turn.
    pub(super) fn turn(&self) -> Option<Backlog> {
        let mut open = self.open.lock();
        let open = open.as_mut().filter(|open| open.layout.has_halves())?;
        let end = open.next?;
        open.next = Some(open.layout.first(end.epoch + 1));
        open.continues = Some(end.offset);

        let mut backlog = self.backlog.lock();
        debug_assert!(backlog.epoch == end.epoch && backlog.turned_at.is_none(), "the file needs the other half");
        backlog.turned_at = Some(backlog.appends.len());
        Some(backlog.clone())
    }

    /// Ends a turn, because the file has reached this epoch.
    pub(super) fn end_turn(&self, epoch: u64) {
        self.backlog.lock().advance_to(epoch);
    }

    /// Begins again from the start, because the file has the backlog, and expects synced frames of this epoch.
    pub(super) fn restart(&self, epoch: u64) {
        *self.backlog.lock() = Backlog { epoch, ..Backlog::default() };
        if let Some(open) = &mut *self.open.lock() {
            open.next = Some(open.layout.first(epoch));
            // This transaction may have a vote, so a file without it must not pass for complete.
            open.continues = None;
        }
    }

    /// Overwrites all frames. The present epoch must have none.
    pub(super) fn wipe(&self) -> io::Result<()> {
        let mut open = self.open.lock();
        // An earlier process may have left a file.
        let Some(Open { file, layout, next, .. }) = &mut *open else { return self.folder.remove() };
        // As in `add`, no frame follows an error in this epoch.
        let first = next.take();
        let is_first = |place: FramePlace| place.offset == layout.first(place.epoch).offset;
        debug_assert!(first.is_some_and(is_first), "the store's file lacks some frames");
        zero_frames(&**file, *layout)?;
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
