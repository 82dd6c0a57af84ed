//! Counts the references to an actor, which drains when the last one is dropped.

use std::sync::atomic::{AtomicUsize, Ordering};

/// Set until the first start has finished. The mailbox stays open meanwhile, so that `on_start` can hand out references.
const STARTING: usize = 1 << (usize::BITS - 1);

/// Set if the actor was told to drain before it lost its last reference.
const TOLD_TO_DRAIN: usize = STARTING >> 1;

/// The bits of the count itself.
const COUNT: usize = TOLD_TO_DRAIN - 1;

/// The number of references that keep an actor running. Those of the system and of the actor's own task are not counted.
///
/// The flags share a word with the count, so that dropping a reference takes one comparison.
pub(super) struct ReferenceCount(AtomicUsize);

impl ReferenceCount {
    pub(super) fn one() -> Self {
        Self(AtomicUsize::new(1))
    }

    #[inline]
    pub(super) fn add(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    /// Adds a reference, unless none is left.
    pub(super) fn try_add(&self) -> bool {
        let more = |word: usize| (word & COUNT > 0).then(|| word + 1);
        self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, more).is_ok()
    }

    /// Removes a reference. Returns whether the mailbox has to be closed.
    #[inline]
    pub(super) fn remove(&self) -> bool {
        self.0.fetch_sub(1, Ordering::AcqRel) == 1
    }

    /// Notes that the caller closes the mailbox, unless the last reference has already done that.
    pub(super) fn note_drain(&self) {
        let told = |word: usize| (word != 0).then_some(word | TOLD_TO_DRAIN);
        let _ = self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, told);
    }

    pub(super) fn was_told_to_drain(&self) -> bool {
        self.0.load(Ordering::Relaxed) & TOLD_TO_DRAIN != 0
    }

    pub(super) fn begin_first_start(&self) {
        self.0.fetch_or(STARTING, Ordering::Relaxed);
    }

    /// Returns whether the mailbox has to be closed, because no reference is left.
    pub(super) fn finish_first_start(&self) -> bool {
        self.0.fetch_and(!STARTING, Ordering::AcqRel) == STARTING
    }
}
