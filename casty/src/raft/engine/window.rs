//! Decides how many chunks of a snapshot are under way to a follower.
//!
//! A distant follower needs many, or the link would be idle for most of each round trip. But chunks that queue on a
//! narrow link delay the heartbeats of all groups. So the window only grows while chunks are confirmed without delay.

use std::sync::Arc;
use std::time::Duration;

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

/// The window of one transfer.
pub(super) struct Window {
    /// `None` if the follower takes only one chunk at a time.
    room: Option<ExtraChunks>,
    extra: Vec<OwnedSemaphorePermit>,
    chunk_bytes: usize,
    /// The shortest time in which a chunk was confirmed.
    fastest: Duration,
    /// A chunk that takes this much longer has waited in a queue.
    delay_max: Duration,
    round_trip_max: Duration,
}

impl ExtraChunks {
    pub(super) fn new(settings: &RaftSettings, budget: MemoryBudget) -> Self {
        let fitting = budget.total() / EXTRA_CHUNKS_SHARE / settings.snapshot_chunk_bytes.max(1) as u64;
        Self(Arc::new(Semaphore::new(fitting.min(EXTRA_CHUNKS_MAX as u64) as usize)))
    }
}

impl Window {
    pub(super) fn new(room: Option<ExtraChunks>, settings: &RaftSettings) -> Self {
        Self {
            room,
            extra: Vec::new(),
            chunk_bytes: settings.snapshot_chunk_bytes,
            fastest: Duration::MAX,
            delay_max: settings.heartbeat / 4,
            round_trip_max: settings.round_trip_max(),
        }
    }

    /// Returns whether another chunk may follow this many, which have `bytes` together. A large row counts as several chunks.
    pub(super) fn has_room(&self, chunks: usize, bytes: usize) -> bool {
        let size = 1 + self.extra.len();
        chunks == 0 || chunks < size && bytes < size * self.chunk_bytes
    }

    /// Takes the time in which the follower has confirmed a chunk of this size.
    pub(super) fn confirmed(&mut self, bytes: usize, took: Duration) {
        // A small chunk says nothing about the bandwidth.
        if bytes < self.chunk_bytes / 2 {
            return;
        }
        self.fastest = self.fastest.min(took);

        // A link is narrow if even a lone chunk takes as long as a heartbeat may.
        if took > self.round_trip_max.min(self.fastest + self.delay_max) {
            self.extra.pop();
        } else if let Some(room) = &self.room {
            self.extra.extend(room.0.clone().try_acquire_owned().ok());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHUNK: usize = 512 << 10;

    /// Confirms chunks after these milliseconds, and returns the size of the window.
    fn size_after(window: &mut Window, millis: &[u64]) -> usize {
        for millis in millis {
            window.confirmed(CHUNK, Duration::from_millis(*millis));
        }
        (0..).find(|chunks| !window.has_room(*chunks, chunks * CHUNK)).unwrap()
    }

    fn window(budget: u64) -> Window {
        let settings = RaftSettings::default();
        Window::new(Some(ExtraChunks::new(&settings, MemoryBudget::of(budget))), &settings)
    }

    #[test]
    fn the_window_grows_until_chunks_queue() {
        let mut window = window(128 << 20);
        assert_eq!(size_after(&mut window, &[]), 1);
        assert_eq!(size_after(&mut window, &[84, 84, 100]), 4);
        assert!(!window.has_room(1, 4 * CHUNK), "a large row fills the window");
        assert_eq!(size_after(&mut window, &[120, 130]), 2);
        assert_eq!(size_after(&mut window, &[84; 100]), 16);
    }

    #[test]
    fn a_narrow_link_and_an_earlier_release_get_one_chunk_at_a_time() {
        let mut narrow = window(128 << 20);
        narrow.confirmed(100, Duration::from_millis(2));
        assert_eq!(size_after(&mut narrow, &[420]), 1);
        assert_eq!(size_after(&mut Window::new(None, &RaftSettings::default()), &[2; 10]), 1);
    }

    #[test]
    fn the_transfers_of_a_node_share_a_part_of_its_budget() {
        let mut first = window(32 << 20);
        let mut second = Window::new(first.room.clone(), &RaftSettings::default());
        assert_eq!((size_after(&mut first, &[2; 3]), size_after(&mut second, &[2; 10])), (4, 2));
        drop(first);
        assert_eq!(size_after(&mut second, &[2; 10]), 5);
    }
}
