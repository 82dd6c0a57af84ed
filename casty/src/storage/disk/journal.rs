//! The journal of a file that is not synced at every commit.
//!
//! redb keeps a transaction in memory until the file is synced. Until then, its work is also in the journal. So a killed process loses
//! nothing, because the operating system has the journal. After a power failure, the file has all that was synced last, and the
//! journal adds what has reached the disk.
//!
//! When the journal is full, the file is synced, and the journal begins again from the start, with the next epoch. The file contains the
//! epoch of the frames that it does not have yet. All other frames are outdated.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use redb::{Durability, StorageBackend, StorageError, WriteTransaction};
use serde::{Deserialize, Serialize};

use super::StoreError;
use super::changes::{Tables, kind_of};
use super::delayed_sync::DelayedSync;
use super::file::StoreFile;
use super::tables::{self, payload_of};
use super::work::Work;
use crate::base::{GroupId, stable_hash_parts};
use crate::codec::{decode, encode_into};
use crate::storage::{LogEntry, LogPosition, Vote};

/// The name of the journal in the folder of the node.
pub(super) const JOURNAL: &str = "casty.journal";

/// The size of the work, in bytes, after which the file is synced and the journal begins again.
pub(super) const JOURNAL_BYTES: u64 = 8 << 20;

/// The length of a frame's header: the checksum, the epoch and the length of the content.
const HEADER: usize = 20;

/// The journal of an open file.
pub(super) struct Journal {
    file: Box<dyn StorageBackend>,
    place: Mutex<Place>,
    /// Syncs the journal after each write, with a delay.
    delayed: Option<Arc<DelayedSync>>,
}

/// Where the next frame begins.
#[derive(Clone, Copy)]
struct Place {
    epoch: u64,
    offset: u64,
    /// The size of all work in this epoch, also of the work that needs no frame. It stays in memory until the file is synced.
    unsynced: u64,
}

/// A change in the journal.
#[derive(Serialize, Deserialize)]
enum Change {
    /// The term, index, kind and payload of each entry.
    Append(u16, Vec<(u64, u64, u8, Bytes)>),
    Truncate(u16, Option<u64>),
    /// The term and node of a vote, and whether a quorum gave the same vote.
    Vote(u16, u64, u64, bool),
    Record(Bytes),
    SetLevel(u16, String),
    /// The term and the index of a forgotten entry.
    Forgotten(u16, u64, u64),
}

impl Journal {
    /// Begins a journal. `delayed` syncs it after each write.
    pub(super) fn new(file: Box<dyn StorageBackend>, epoch: u64, delayed: Option<Arc<DelayedSync>>) -> Self {
        Self { file, place: Mutex::new(Place::first(epoch)), delayed }
    }

    /// Adds work to the journal. Returns `false` if the file has to be synced instead, because the work does not belong into the
    /// journal, or because the journal is full or cannot be written.
    pub(super) fn add<'a>(&self, work: impl Iterator<Item = &'a Work> + Clone) -> bool {
        let mut place = self.place.lock();
        let bytes: u64 = work.clone().map(Work::bytes).sum();
        if place.offset.max(place.unsynced) + bytes > JOURNAL_BYTES || work.clone().any(Work::needs_sync) {
            return false;
        }
        place.unsynced += bytes;
        let changes: Vec<_> = work.clone().filter_map(Change::of).collect();
        if changes.is_empty() {
            return true;
        }
        let Ok(frame) = place.frame(&changes) else { return false };
        let is_promise = work.into_iter().any(Work::is_promise);
        let synced = || match &self.delayed {
            _ if is_promise => self.file.sync_data(),
            Some(delayed) => delayed.request(),
            None => Ok(()),
        };
        let written = self.file.write(place.offset, &frame).and_then(|()| synced());
        place.offset += frame.len() as u64;
        written.is_ok()
    }

    /// Returns the epoch that begins when the file is synced next.
    fn next_epoch(&self) -> u64 {
        self.place.lock().epoch + 1
    }

    /// Begins again from the start, because the file is synced.
    fn restart(&self) {
        let mut place = self.place.lock();
        *place = Place::first(place.epoch + 1);
    }
}

impl Drop for Journal {
    fn drop(&mut self) {
        self.delayed.iter().for_each(|delayed| delayed.end());
    }
}

impl Place {
    fn first(epoch: u64) -> Self {
        Self { epoch, offset: 0, unsynced: 0 }
    }

    fn frame(self, changes: &[Change]) -> io::Result<Vec<u8>> {
        let mut frame = vec![0; HEADER];
        encode_into(changes, &mut frame).map_err(io::Error::other)?;
        let (header, content) = frame.split_at_mut(HEADER);
        let length = u32::try_from(content.len()).map_err(io::Error::other)?;
        header.copy_from_slice(&self.header(content, length));
        Ok(frame)
    }

    fn header(self, content: &[u8], length: u32) -> [u8; HEADER] {
        let checksum = stable_hash_parts(&[&self.epoch.to_le_bytes(), &self.offset.to_le_bytes(), content]);
        let mut header = [0; HEADER];
        header[..8].copy_from_slice(&checksum.to_le_bytes());
        header[8..16].copy_from_slice(&self.epoch.to_le_bytes());
        header[16..].copy_from_slice(&length.to_le_bytes());
        header
    }
}

/// Returns the work in the frames of this epoch, up to the first frame that is incomplete.
fn read(journal: &[u8], epoch: u64) -> Result<Vec<Work>, StorageError> {
    let (mut work, mut place) = (Vec::new(), Place::first(epoch));
    while let Some((header, rest)) = journal.get(place.offset as usize..).and_then(|rest| rest.split_first_chunk()) {
        let header: &[u8; HEADER] = header;
        let length = u32::from_le_bytes([header[16], header[17], header[18], header[19]]);
        let Some(content) = rest.get(..length as usize).filter(|content| place.header(content, length) == *header)
        else {
            break;
        };
        let unknown = |why| StorageError::Corrupted(format!("its journal cannot be decoded: {why}"));
        for change in decode::<Vec<Change>>(content).map_err(unknown)? {
            work.push(change.into_work()?);
        }
        place.offset += (HEADER + content.len()) as u64;
    }
    Ok(work)
}

impl Change {
    /// Returns the change that work makes. `None` if a file without it is complete too.
    fn of(work: &Work) -> Option<Self> {
        match work {
            Work::Append(group, entries) => {
                let entry = |entry: &LogEntry| {
                    let (kind, payload) = kind_of(&entry.payload);
                    (entry.at.term, entry.at.index, kind, payload)
                };
                Some(Self::Append(group.0, entries.iter().map(entry).collect()))
            }
            Work::Truncate(group, last) => Some(Self::Truncate(group.0, *last)),
            Work::Vote(group, vote) => Some(Self::Vote(group.0, vote.term, vote.node, vote.committed)),
            Work::Record(record) => Some(Self::Record(record.clone())),
            Work::SetLevel(level, release) => Some(Self::SetLevel(*level, release.clone())),
            Work::Forgotten(group, end) => Some(Self::Forgotten(group.0, end.term, end.index)),
            // Without the last snapshot of a log, the file has an earlier one and the entries since then.
            Work::Purge(..) | Work::Checkpoint(_) => None,
            // No snapshot uses these rows.
            Work::Stage(..) | Work::Sweep(_) => None,
            Work::Forget(_) | Work::Clear | Work::Barrier => None,
        }
    }

    fn into_work(self) -> Result<Work, StorageError> {
        Ok(match self {
            Self::Append(group, entries) => {
                let entry = |(term, index, kind, payload): (u64, u64, u8, Bytes)| {
                    Ok(LogEntry { at: LogPosition { term, index }, payload: payload_of(kind, &payload)? })
                };
                Work::Append(GroupId(group), entries.into_iter().map(entry).collect::<Result<_, StorageError>>()?)
            }
            Self::Truncate(group, last) => Work::Truncate(GroupId(group), last),
            Self::Vote(group, term, node, committed) => Work::Vote(GroupId(group), Vote { term, node, committed }),
            Self::Record(record) => Work::Record(record),
            Self::SetLevel(level, release) => Work::SetLevel(level, release),
            Self::Forgotten(group, term, index) => Work::Forgotten(GroupId(group), LogPosition { term, index }),
        })
    }
}

impl StoreFile {
    /// Applies the journal of the last process, and returns the next epoch. If the machine has `stopped` since, this records that each
    /// group may lack entries that the node has acknowledged.
    pub(super) fn resume(&self, journal: &[u8], stopped: bool) -> Result<u64, StoreError> {
        let epoch = self.read(tables::read_epoch)?;
        self.guarded(|database| {
            let write = database.begin_write()?;
            let mut tables = Tables::open(&write, self.moments())?;
            for work in read(journal, epoch)? {
                tables.apply(&work)?;
            }
            if stopped {
                tables.doubt_logs()?;
            }
            tables.set_epoch(epoch + 1)?;
            drop(tables);
            Ok(write.commit()?)
        })?;
        Ok(epoch + 1)
    }

    /// Syncs the file, so that it needs no journal. Does nothing if it has none.
    pub(super) fn finish(&self) -> Result<(), StoreError> {
        let Some(journal) = &self.journal else { return Ok(()) };
        self.guarded(|database| {
            let write = database.begin_write()?;
            Tables::open(&write, self.moments())?.set_epoch(journal.next_epoch())?;
            Ok(write.commit()?)
        })?;
        journal.restart();
        self.marker.iter().for_each(super::unsynced::Marker::set_synced);
        Ok(())
    }

    /// Commits a transaction. Its work is then on the disk, or, if this `may_wait`, at least in the journal.
    pub(super) fn commit(&self, mut write: WriteTransaction, may_wait: bool) -> Result<(), redb::Error> {
        let Some(journal) = &self.journal else { return Ok(self.full_disk.while_committing(|| write.commit())?) };
        if may_wait {
            write.set_durability(Durability::None)?;
            return Ok(write.commit()?);
        }
        Tables::open(&write, self.moments())?.set_epoch(journal.next_epoch())?;
        self.full_disk.while_committing(|| write.commit())?;
        journal.restart();
        Ok(())
    }
}
