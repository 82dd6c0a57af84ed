//! Results that wait until this node is known to lead: replies of reads, and changes in external stores.

use super::Completion;

/// The reads of an open region.
///
/// A reply waits until the writes that its handler saw are committed, and until a majority has confirmed the leadership
/// after the handler has run. That takes a read index which starts after the handler, or the commit of a batch which is
/// proposed after it, whichever ends first. Reads share a read index, but never join one that has already started.
#[derive(Default)]
pub(super) struct Reads {
    /// Reads that only wait for the commit of the batch that they saw.
    behind: Vec<Read>,
    /// Reads that wait for the next read index.
    ready: Vec<Read>,
    /// Reads that wait for the running read index.
    confirming: Vec<Read>,
    /// Whether a read index runs. A commit may have released all its reads.
    is_confirming: bool,
}

struct Read {
    completion: Completion,
    /// The last batch with a write that its handler saw.
    seen: u64,
    /// The first batch that is proposed after its handler.
    next: u64,
}

impl Reads {
    /// Adds the result of a handler that saw the writes up to the batch `seen`. `proposed` is the last proposed batch.
    pub(super) fn push(&mut self, completion: Completion, seen: u64, proposed: u64) {
        let read = Read { completion, seen, next: proposed + 1 };
        if read.seen >= read.next {
            // The commit for which it has to wait anyway confirms the leadership too.
            self.behind.push(read);
        } else {
            self.ready.push(read);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.behind.is_empty() && self.ready.is_empty() && self.confirming.is_empty()
    }

    /// Handles the commit of a batch, and returns the reads that are safe now.
    pub(super) fn committed(&mut self, committed: u64) -> Vec<Completion> {
        let behind = self.behind.extract_if(.., |read| read.seen <= committed);
        let confirming = self.confirming.extract_if(.., |read| read.next <= committed);
        let ready = self.ready.extract_if(.., |read| read.next <= committed);
        behind.chain(confirming).chain(ready).map(|read| read.completion).collect()
    }

    /// Returns whether reads wait, and no read index is running.
    pub(super) fn can_begin(&self) -> bool {
        !self.is_confirming && !self.ready.is_empty()
    }

    /// Returns whether a read index has to start now.
    pub(super) fn begin(&mut self) -> bool {
        let begins = self.can_begin();
        if begins {
            debug_assert!(self.confirming.is_empty(), "reads wait for a read index that has ended");
            std::mem::swap(&mut self.confirming, &mut self.ready);
            self.is_confirming = true;
        }
        begins
    }

    /// Returns the number of reads that wait for the running read index.
    pub(super) fn confirming(&self) -> usize {
        self.confirming.len()
    }

    /// Handles the end of the read index, and returns the reads that are safe now. After a failure, they wait for the next one.
    pub(super) fn ended(&mut self, leads: bool, committed: u64) -> impl Iterator<Item = Completion> + use<> {
        self.is_confirming = false;
        if !leads {
            self.ready.append(&mut self.confirming);
        }

        self.behind.extend(self.confirming.extract_if(.., |read| read.seen > committed));
        std::mem::take(&mut self.confirming).into_iter().map(|read| read.completion)
    }

    #[cfg(any(test, feature = "sim-core"))]
    pub(super) fn completions(&self) -> impl Iterator<Item = &Completion> {
        self.behind.iter().chain(&self.ready).chain(&self.confirming).map(|read| &read.completion)
    }
}
