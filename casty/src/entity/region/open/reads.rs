//! Results that wait for a read index: replies of reads, and changes in external stores.

use super::Completion;

/// The reads of an open region.
///
/// A reply waits until the writes that its handler saw are committed, and then for a read index that starts after the
/// handler has run. Reads share a read index, but never join one that has already started.
#[derive(Default)]
pub(super) struct Reads {
    /// Reads that wait for the commit of a batch.
    behind: Vec<(u64, Completion)>,
    /// Reads that wait for the next read index.
    ready: Vec<Completion>,
    /// Reads that wait for the running read index.
    confirming: Vec<Completion>,
}

impl Reads {
    /// Adds the result of a handler. The handler saw the writes up to batch `after`, and batches up to `committed` are
    /// committed.
    pub(super) fn push(&mut self, read: Completion, after: u64, committed: u64) {
        if after > committed { self.behind.push((after, read)) } else { self.ready.push(read) }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.behind.is_empty() && self.ready.is_empty() && self.confirming.is_empty()
    }

    /// Handles the commit of a batch.
    pub(super) fn committed(&mut self, committed: u64) {
        self.ready.extend(self.behind.extract_if(.., |(after, _)| *after <= committed).map(|(_, read)| read));
    }

    /// Returns whether reads wait, and no read index is running.
    pub(super) fn can_begin(&self) -> bool {
        self.confirming.is_empty() && !self.ready.is_empty()
    }

    /// Returns whether a read index has to start now.
    pub(super) fn begin(&mut self) -> bool {
        let begins = self.can_begin();
        if begins {
            std::mem::swap(&mut self.confirming, &mut self.ready);
        }
        begins
    }

    /// Returns the number of reads that wait for the running read index.
    pub(super) fn confirming(&self) -> usize {
        self.confirming.len()
    }

    /// Handles the end of the read index, and returns the confirmed reads. After a failure, they wait for the next one.
    pub(super) fn ended(&mut self, leads: bool) -> Vec<Completion> {
        if !leads {
            self.ready.append(&mut self.confirming);
        }
        std::mem::take(&mut self.confirming)
    }

    #[cfg(any(test, feature = "sim-core"))]
    pub(super) fn completions(&self) -> impl Iterator<Item = &Completion> {
        self.behind.iter().map(|(_, read)| read).chain(&self.ready).chain(&self.confirming)
    }
}
