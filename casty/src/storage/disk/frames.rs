//! The format of the journal.
//!
//! The journal is a row of frames, each with the work of one write. When the file is synced, the journal begins again from the start, with
//! the next epoch. The file contains the epoch of the frames that it does not have yet. All other frames are outdated, except in a
//! journal [with two halves](super::journal_layout): there, frames of the next epoch may *continue* those of the file's epoch.

use std::io;

use bytes::Bytes;
use redb::StorageError;
use serde::{Deserialize, Serialize};

use super::changes::kind_of;
use super::journal_layout::JournalLayout;
use super::tables::payload_of;
use super::work::Work;
use crate::base::{GroupId, stable_hash_parts};
use crate::codec::decode;
use crate::codec::own::encode_into;
use crate::storage::{LogEntry, LogPosition, Vote};

/// The name of the journal in the folder of the node.
pub(super) const JOURNAL: &str = "casty.journal";

/// The length of a frame's header: the checksum, the epoch and the length of the content.
const HEADER: usize = 20;

/// Where a frame begins.
#[derive(Clone, Copy)]
pub(super) struct FramePlace {
    pub(super) epoch: u64,
    pub(super) offset: u64,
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
    /// Begins an epoch that did not wait for its transaction. The frames of the epoch before it end at this offset.
    Continues(u64),
}

/// The whole frames of an epoch.
pub(super) struct EpochFrames {
    pub(super) work: Vec<Work>,
    /// The place of the first frame that is not whole.
    pub(super) end: FramePlace,
    /// Where the frames of the epoch before end, if these continue them.
    pub(super) continues: Option<u64>,
}

impl FramePlace {
    pub(super) fn first(epoch: u64) -> Self {
        Self { epoch, offset: 0 }
    }

    /// Returns the frame that has this work. It is empty if a file without the work is complete too. `continues` is where the frames
    /// of the epoch before end, if the file may still lack them.
    pub(super) fn frame<'a>(self, continues: Option<u64>, work: impl Iterator<Item = &'a Work>) -> io::Result<Vec<u8>> {
        let mut changes: Vec<_> = work.filter_map(Change::of).collect();
        changes.extend(continues.map(Change::Continues));
        if changes.is_empty() {
            return Ok(Vec::new());
        }
        let mut frame = vec![0; HEADER];
        encode_into(&changes, &mut frame).map_err(io::Error::other)?;
        let (header, content) = frame.split_at_mut(HEADER);
        let length = u32::try_from(content.len()).map_err(io::Error::other)?;
        header[..8].copy_from_slice(&self.checksum(content).to_le_bytes());
        header[8..16].copy_from_slice(&self.epoch.to_le_bytes());
        header[16..].copy_from_slice(&length.to_le_bytes());
        Ok(frame)
    }

    /// Returns the content of the frame at this place, if it is whole.
    fn content_in(self, journal: &[u8]) -> Option<&[u8]> {
        let (checksum, rest) = journal.get(self.offset as usize..)?.split_first_chunk()?;
        let rest = rest.strip_prefix(&self.epoch.to_le_bytes())?;
        let (length, rest) = rest.split_first_chunk()?;
        let content = rest.get(..u32::from_le_bytes(*length) as usize)?;
        (self.checksum(content) == u64::from_le_bytes(*checksum)).then_some(content)
    }

    fn checksum(self, content: &[u8]) -> u64 {
        stable_hash_parts(&[&self.epoch.to_le_bytes(), &self.offset.to_le_bytes(), content])
    }

    /// Returns whether a whole frame of this epoch begins at any later place.
    pub(super) fn is_followed_in(self, journal: &[u8]) -> bool {
        (self.offset + 1..journal.len() as u64).any(|offset| Self { offset, ..self }.content_in(journal).is_some())
    }
}

/// Reads the frames of an epoch, from the place of its first one.
pub(super) fn read(journal: &[u8], first: FramePlace) -> Result<EpochFrames, StorageError> {
    let mut frames = EpochFrames { work: Vec::new(), end: first, continues: None };
    while let Some(content) = frames.end.content_in(journal) {
        let unknown = |why| StorageError::Corrupted(format!("its journal cannot be decoded: {why}"));
        for change in decode::<Vec<Change>>(content).map_err(unknown)? {
            if let Change::Continues(offset) = change {
                frames.continues = Some(offset);
            }
            frames.work.extend(change.into_work()?);
        }
        frames.end.offset += (HEADER + content.len()) as u64;
    }
    Ok(frames)
}

/// Returns the end of a synced journal that is created in this epoch. It tells the journal from a blank file, and from an earlier one.
pub(super) fn stamp(epoch: u64) -> Vec<u8> {
    [epoch, stable_hash_parts(&[b"stamp", &epoch.to_le_bytes()])].map(u64::to_le_bytes).concat()
}

/// Returns the epoch in the stamp of a journal, if it has one.
pub(super) fn stamp_in(journal: &[u8]) -> Option<u64> {
    let end = journal.last_chunk::<16>()?;
    Some(u64::from_le_bytes(*end.first_chunk()?)).filter(|epoch| stamp(*epoch) == end)
}

/// Returns the place of the first frame of the latest epoch, among the first frames that are whole.
pub(super) fn latest_in(journal: &[u8]) -> Option<FramePlace> {
    let layout = JournalLayout::of_length(journal.len() as u64).unwrap_or(JournalLayout::UNDIVIDED);
    let whole_at = |offset: u64| {
        let epoch = u64::from_le_bytes(*journal.get(offset as usize + 8..)?.first_chunk()?);
        let first = FramePlace { epoch, offset };
        first.content_in(journal).map(|_| first)
    };
    [0, layout.first(1).offset].into_iter().filter_map(whole_at).max_by_key(|first| first.epoch)
}

/// Returns where the frames of the latest epoch end.
#[cfg(feature = "testkit")]
pub(super) fn ends(journal: &[u8]) -> Vec<u64> {
    let Some(mut place) = latest_in(journal) else { return Vec::new() };
    let mut ends = Vec::new();
    while let Some(content) = place.content_in(journal) {
        place.offset += (HEADER + content.len()) as u64;
        ends.push(place.offset);
    }
    ends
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
            Work::Stage(..) | Work::Sweep(_) | Work::Separate(_) => None,
            Work::Forget(_) | Work::Clear | Work::Barrier => None,
        }
    }

    fn into_work(self) -> Result<Option<Work>, StorageError> {
        Ok(Some(match self {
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
            Self::Continues(_) => return Ok(None),
        }))
    }
}
