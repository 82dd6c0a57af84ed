//! Notices when the writer hardly keeps up with the changed rows of all groups.
//!
//! Only checkpoints count. Entries can occupy the writer at any load, because those that arrive during one sync share the next.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

/// The writer is busy if this many of the last 32 samples have met a checkpoint.
const BUSY_SAMPLES: u32 = 24;

/// How often checkpoints have lately waited for the writer, or were being written.
#[derive(Default)]
pub(super) struct WriterLoad {
    /// Each unfinished checkpoint has a clone.
    unfinished: Arc<()>,
    /// One bit for each sample, the newest in the lowest place.
    samples: AtomicU32,
}

impl WriterLoad {
    /// Counts a checkpoint as unfinished until the result is dropped.
    pub(super) fn start_checkpoint(&self) -> Arc<()> {
        self.unfinished.clone()
    }

    /// Takes a sample. The node does this once a second.
    pub(super) fn sample(&self) {
        let has_checkpoint = Arc::strong_count(&self.unfinished) > 1;
        let earlier = self.samples.load(Ordering::Relaxed);
        self.samples.store((earlier << 1) | u32::from(has_checkpoint), Ordering::Relaxed);
    }

    pub(super) fn is_busy(&self) -> bool {
        self.samples.load(Ordering::Relaxed).count_ones() >= BUSY_SAMPLES
    }
}
