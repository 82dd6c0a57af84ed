//! Counts the entities in the memory of a node.

use std::sync::atomic::{AtomicUsize, Ordering};

/// The number of running entities on a node, over all of its regions.
pub(crate) struct LiveEntities {
    count: AtomicUsize,
    max: usize,
}

impl LiveEntities {
    /// Creates the counter. If there are more than `max` entities, idle ones are asked to end.
    pub(crate) fn new(max: usize) -> Self {
        Self { count: AtomicUsize::new(0), max }
    }

    pub(super) fn add(&self) {
        self.count.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn sub(&self, ended: usize) {
        self.count.fetch_sub(ended, Ordering::Relaxed);
    }

    pub(super) fn is_full(&self) -> bool {
        self.count.load(Ordering::Relaxed) >= self.max
    }

    /// Returns whether the node has more than a quarter of the entities that it may have.
    pub(crate) fn is_crowded(&self) -> bool {
        self.count.load(Ordering::Relaxed) > self.max / 4
    }

    /// Returns how many of the `ours` cells of one region should end, if all regions reduce theirs by the same
    /// fraction.
    pub(super) fn excess(&self, ours: usize) -> usize {
        let count = self.count.load(Ordering::Relaxed);
        let excess = count.saturating_sub(self.max);
        excess.saturating_mul(ours).div_ceil(count.max(1))
    }
}
