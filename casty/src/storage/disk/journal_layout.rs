//! The size of a synced journal, and where the frames of an epoch stand in it.

use super::frames::FramePlace;

/// The room for the frames of one epoch beside a small file, in bytes.
pub(super) const SYNCED_JOURNAL_BYTES: u64 = 1 << 20;

/// The most room for the frames of one epoch, in bytes. A vote waits for the transaction that takes them all.
const HALF_BYTES_MAX: u64 = 64 << 20;

/// Each transaction stores the list of free pages, which has about 1/8,000 of the file's size. With this share of that size for
/// each epoch, the list is a small part of the transaction.
const FILE_SHARE: u64 = 1_024;

/// The size of the writes that fill a new journal. After larger ones, Linux caches the file in larger pieces, and each sync of a frame
/// handles a whole piece.
pub(super) const PAGE_BYTES: usize = 4_096;

/// The layout of a synced journal, which its length tells. Epochs either share the whole journal, or take turns in its two halves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct JournalLayout {
    bytes: u64,
}

impl JournalLayout {
    /// The only layout that releases before level 5 read.
    pub(super) const UNDIVIDED: Self = Self { bytes: SYNCED_JOURNAL_BYTES };

    /// Returns the layout with two halves that suits a file. The entries of both halves may be in memory together, so both fit into
    /// `memory_bytes`, unless that is less than the smallest halves.
    pub(super) fn beside_file(file_bytes: u64, memory_bytes: u64) -> Self {
        let wanted = (file_bytes / FILE_SHARE).next_power_of_two();
        let allowed = 1 << (memory_bytes / 2).max(1).ilog2();
        Self { bytes: 2 * wanted.min(allowed).clamp(SYNCED_JOURNAL_BYTES, HALF_BYTES_MAX) }
    }

    /// Returns the layout of a journal with this length, or `None` if no journal is created with it.
    pub(super) fn of_length(bytes: u64) -> Option<Self> {
        (bytes.is_power_of_two() && bytes >= SYNCED_JOURNAL_BYTES).then_some(Self { bytes })
    }

    pub(super) fn bytes(self) -> u64 {
        self.bytes
    }

    pub(super) fn has_halves(self) -> bool {
        self != Self::UNDIVIDED
    }

    /// Returns the room of one epoch.
    pub(super) fn epoch_bytes(self) -> u64 {
        if self.has_halves() { self.bytes / 2 } else { self.bytes }
    }

    /// Returns where the frames of an epoch begin.
    pub(super) fn first(self, epoch: u64) -> FramePlace {
        let offset = if self.has_halves() { epoch % 2 * self.epoch_bytes() } else { 0 };
        FramePlace { epoch, offset }
    }

    /// Returns where the frames of an epoch end at the latest.
    pub(super) fn end(self, epoch: u64) -> u64 {
        self.first(epoch).offset + self.epoch_bytes() - PAGE_BYTES as u64
    }

    /// Returns where the last page begins. It has the stamp, so no write of a frame touches it.
    pub(super) fn last_page(self) -> u64 {
        self.bytes - PAGE_BYTES as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_halves_grow_with_the_file_within_the_memory() {
        let half = |file: u64, memory: u64| JournalLayout::beside_file(file << 20, memory << 20).epoch_bytes() >> 20;
        assert_eq!([0, 100, 1_024, 1_025, 10_000, 100_000].map(|file| half(file, 32)), [1, 1, 1, 2, 16, 16]);
        assert_eq!([0, 1, 5, 48, 1 << 20].map(|memory| half(1 << 20, memory)), [1, 1, 2, 16, 64]);
    }
}
