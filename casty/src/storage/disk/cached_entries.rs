//! The part of a log that is in memory: its latest entries, and the sizes and terms of those that only the disk has.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;

use super::memory::Charge;
use crate::storage::{LogBounds, LogEntry, LogPosition};

/// The memory that an entry takes besides its [bytes](LogEntry::bytes).
const ENTRY_OVERHEAD: u64 = 96;

pub(super) struct CachedEntries {
    purged: Option<LogPosition>,
    /// The sizes of the evicted entries, which follow `purged`.
    evicted: VecDeque<u32>,
    /// The first evicted entry of each term.
    terms: Vec<LogPosition>,
    /// The entries after the evicted ones.
    cached: VecDeque<LogEntry>,
    /// The disk has all entries before this index. Only those may be evicted.
    written: u64,
    truncations: u64,
    charge: Charge,
}

/// The end of a log at one moment.
#[derive(Clone, Copy)]
pub(super) struct Mark {
    next: u64,
    truncations: u64,
}

impl CachedEntries {
    pub(super) fn new(purged: Option<LogPosition>, charge: Charge) -> Self {
        Self {
            purged,
            evicted: VecDeque::new(),
            terms: Vec::new(),
            cached: VecDeque::new(),
            written: 0,
            truncations: 0,
            charge,
        }
    }

    /// Returns the memory of the cached entries.
    pub(super) fn bytes(&self) -> u64 {
        self.charge.get()
    }

    fn first(&self) -> u64 {
        self.purged.map_or(0, |purged| purged.index + 1)
    }

    fn first_cached(&self) -> u64 {
        self.first() + self.evicted.len() as u64
    }

    fn next(&self) -> u64 {
        self.first_cached() + self.cached.len() as u64
    }

    pub(super) fn bounds(&self) -> LogBounds {
        let last = match (self.cached.back(), self.terms.last()) {
            (Some(entry), _) => Some(entry.at),
            (None, Some(term)) => Some(LogPosition { index: self.next() - 1, ..*term }),
            (None, None) => self.purged,
        };
        LogBounds { purged: self.purged, last }
    }

    /// Returns whether no entry from this index on is evicted.
    pub(super) fn is_cached_from(&self, index: u64) -> bool {
        self.evicted.is_empty() || index >= self.first_cached()
    }

    pub(super) fn mark(&self) -> Mark {
        Mark { next: self.next(), truncations: self.truncations }
    }

    /// Returns whether the log still has the entries from `first` up to a mark.
    pub(super) fn still_has(&self, first: u64, mark: Mark) -> bool {
        self.truncations == mark.truncations && self.first() <= first
    }

    pub(super) fn append(&mut self, entries: &[LogEntry]) -> io::Result<Mark> {
        for (expected, entry) in (self.next()..).zip(entries) {
            if entry.at.index != expected {
                let why = format!("cannot append entry {} to the log: the next index is {expected}", entry.at.index);
                return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
            }
        }
        self.charge.set(self.bytes() + entries.iter().map(memory_of).sum::<u64>());
        self.cached.extend(entries.iter().cloned());
        Ok(self.mark())
    }

    /// Notes that the disk has the log up to a mark.
    pub(super) fn set_written(&mut self, mark: Mark) {
        // After a truncation, other entries may have these indexes. The next append covers those that have stayed.
        if self.truncations == mark.truncations {
            self.written = mark.next;
        }
    }

    /// Iterates over the sizes of the entries in a range.
    pub(super) fn sizes(&self, range: Range<u64>) -> impl Iterator<Item = u64> {
        let evicted = within(&self.evicted, self.first(), &range).map(|bytes| u64::from(*bytes));
        evicted.chain(within(&self.cached, self.first_cached(), &range).map(LogEntry::bytes))
    }

    /// Reads like [`LogStore::read`](crate::storage::LogStore::read). Returns the indexes of the evicted entries, and the entries after them.
    pub(super) fn read(&self, range: Range<u64>, bytes_max: u64) -> (Range<u64>, Vec<LogEntry>) {
        let start = range.start.max(self.first());
        let mut end = start;
        let mut bytes = 0;
        for size in self.sizes(range) {
            end += 1;
            bytes += size;
            if bytes >= bytes_max {
                break;
            }
        }
        let cached = within(&self.cached, self.first_cached(), &(start..end)).cloned().collect();
        (start..end.min(self.first_cached()), cached)
    }

    /// Evicts the oldest entries that the disk has, until at most this much memory is in use.
    pub(super) fn evict_to(&mut self, bytes_max: u64) {
        let mut bytes = self.bytes();
        let mut count = 0;
        for entry in &self.cached {
            if bytes <= bytes_max || entry.at.index >= self.written {
                break;
            }
            if self.terms.last().is_none_or(|last| last.term != entry.at.term) {
                self.terms.push(entry.at);
            }
            self.evicted.push_back(u32::try_from(entry.bytes()).unwrap_or(u32::MAX));
            bytes -= memory_of(entry);
            count += 1;
        }
        self.remove_cached(0..count);
    }

    pub(super) fn truncate_after(&mut self, index: Option<u64>) {
        let next = index.map_or(0, |index| index + 1).clamp(self.first(), self.next());
        self.remove_cached(next.saturating_sub(self.first_cached()) as usize..self.cached.len());
        self.evicted.truncate((next - self.first()) as usize);
        self.written = self.written.min(next);
        self.truncations += 1;
        self.trim_terms();
    }

    /// Returns `false` if the log is purged that far already.
    pub(super) fn purge(&mut self, through: LogPosition) -> bool {
        if through.index < self.first() {
            return false;
        }
        let next = self.next().min(through.index + 1);
        self.remove_cached(0..next.saturating_sub(self.first_cached()) as usize);
        self.evicted.drain(..(next.min(self.first_cached()) - self.first()) as usize);
        self.evicted.shrink_to_fit();
        self.purged = Some(through);
        self.trim_terms();
        true
    }

    fn remove_cached(&mut self, positions: Range<usize>) {
        let freed: u64 = self.cached.drain(positions).map(|entry| memory_of(&entry)).sum();
        self.charge.set(self.bytes() - freed);
        // Otherwise each group would keep the places from its busiest time.
        if self.cached.capacity() > 4 * self.cached.len() {
            self.cached.shrink_to(2 * self.cached.len());
        }
    }

    /// Removes the terms that no evicted entry has any more.
    fn trim_terms(&mut self) {
        let evicted = self.first()..self.first_cached();
        self.terms.retain(|term| !evicted.is_empty() && term.index < evicted.end);
        let begun = self.terms.partition_point(|term| term.index <= evicted.start);
        self.terms.drain(..begun.saturating_sub(1));
    }
}

fn memory_of(entry: &LogEntry) -> u64 {
    entry.bytes() + ENTRY_OVERHEAD
}

/// Iterates over the items whose index is in a range. The first item has the index `first`.
fn within<'a, T>(items: &'a VecDeque<T>, first: u64, range: &Range<u64>) -> impl Iterator<Item = &'a T> + use<'a, T> {
    let position = |index: u64| index.saturating_sub(first).min(items.len() as u64) as usize;
    items.range(position(range.start.min(range.end))..position(range.end))
}
