//! Limits the memory of the chunks of snapshots that are under way.
//!
//! A distant follower needs many at a time, or the link would be idle for most of each round trip. On a narrow link, a transfer
//! waits for the link after each chunk, and so takes little of this room.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::raft::RaftSettings;
use crate::storage::MemoryBudget;

/// The most chunks that a node has under way in addition to the first one of each transfer.
const EXTRA_CHUNKS_MAX: usize = 15;

/// These chunks take at most `1 / EXTRA_CHUNKS_SHARE` of the memory budget.
const EXTRA_CHUNKS_SHARE: u64 = 16;

/// The room for additional chunks, which all transfers of a node share.
#[derive(Clone)]
pub(super) struct ExtraChunks(Arc<Semaphore>);

/// The part of that room that one transfer has.
pub(super) struct ChunkRoom {
    /// `None` if the follower takes only one chunk at a time.
    shared: Option<ExtraChunks>,
    extra: Vec<OwnedSemaphorePermit>,
    chunk_bytes: usize,
}

impl ExtraChunks {
    pub(super) fn new(settings: &RaftSettings, budget: MemoryBudget) -> Self {
        let fitting = budget.total() / EXTRA_CHUNKS_SHARE / settings.snapshot_chunk_bytes.max(1) as u64;
        Self(Arc::new(Semaphore::new(fitting.min(EXTRA_CHUNKS_MAX as u64) as usize)))
    }
}

impl ChunkRoom {
    pub(super) fn new(shared: Option<ExtraChunks>, settings: &RaftSettings) -> Self {
        Self { shared, extra: Vec::new(), chunk_bytes: settings.snapshot_chunk_bytes.max(1) }
    }

    /// Takes the room for a chunk behind this many, which have `bytes` together, and frees the rest. Returns whether there is
    /// enough. A large row counts as several chunks.
    pub(super) fn reserve_behind(&mut self, chunks: usize, bytes: usize) -> bool {
        let needed = chunks.max(bytes / self.chunk_bytes);
        self.extra.truncate(needed);
        while self.extra.len() < needed {
            let permit = self.shared.as_ref().and_then(|shared| shared.0.clone().try_acquire_owned().ok());
            let Some(permit) = permit else { return false };
            self.extra.push(permit);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHUNK: usize = 512 << 10;

    /// Returns how many chunks a transfer can have under way.
    fn fill(room: &mut ChunkRoom) -> usize {
        (0..).find(|chunks| !room.reserve_behind(*chunks, chunks * CHUNK)).unwrap()
    }

    fn room(budget: u64) -> ChunkRoom {
        let settings = RaftSettings::default();
        ChunkRoom::new(Some(ExtraChunks::new(&settings, MemoryBudget::of(budget))), &settings)
    }

    #[test]
    fn a_large_row_takes_the_room_of_several_chunks() {
        let mut room = room(128 << 20);
        assert_eq!(fill(&mut room), 16);
        assert!(room.reserve_behind(1, 15 * CHUNK) && !room.reserve_behind(1, 16 * CHUNK));
    }

    #[test]
    fn an_earlier_release_gets_one_chunk_at_a_time() {
        assert_eq!(fill(&mut ChunkRoom::new(None, &RaftSettings::default())), 1);
    }

    #[test]
    fn the_transfers_of_a_node_share_a_part_of_its_budget() {
        let mut first = room(32 << 20);
        let mut second = ChunkRoom::new(first.shared.clone(), &RaftSettings::default());
        assert!(first.reserve_behind(3, 3 * CHUNK));
        assert_eq!(fill(&mut second), 2);

        assert!(first.reserve_behind(0, 0));
        assert_eq!(fill(&mut second), 5);
    }
}
