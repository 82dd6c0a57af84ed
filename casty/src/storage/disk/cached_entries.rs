//! The part of a log that is in memory: its latest entries, and the sizes and terms of those that only the disk has.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;

use super::memory::Charge;
use crate::storage::{LogBounds, LogEntry, LogPosition};

/// The memory that an entry takes besides its [bytes](LogEntry::bytes).
const ENTRY_OVERHEAD: u64 = 96;

/// Stands for the size of an entry that has not been read since the start.
const UNREAD: u32 = u32::MAX;

pub(super) struct CachedEntries {
    purged: Option<LogPosition>,
    /// The sizes of the evicted entries, which follow `purged`.
    evicted: VecDeque<u32>,
    /// The first evicted entry of each term. The terms of the entries that the start has skipped may be missing.
    terms: Vec<LogPosition>,
    /// No entry from this index on is [`UNREAD`].
    unread_end: u64,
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
    /// Begins with this many entries that are only on the disk. If there are any, the next entry has to be appended.
    pub(super) fn new(purged: Option<LogPosition>, unread: u64, charge: Charge) -> Self {
        Self {
            purged,
            evicted: vec![UNREAD; unread as usize].into(),
            terms: Vec::new(),
            unread_end: purged.map_or(0, |purged| purged.index + 1) + unread,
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

    /// Returns the next entries whose sizes a [read](Self::read) of this range needs, and that have not been read yet.
    pub(super) fn unread(&self, range: &Range<u64>, bytes_max: u64) -> Option<Range<u64>> {
        let range = range.start.max(self.first())..range.end.min(self.unread_end);
        if range.is_empty() {
            return None;
        }

        let mut bytes = 0;
        for (index, size) in range.clone().zip(within(&self.evicted, self.first(), &range)) {
            if *size == UNREAD {
                return Some(index..range.end);
            }
            bytes += u64::from(*size);
            if bytes >= bytes_max {
                break;
            }
        }
        None
    }

    /// Takes the sizes of the entries from `first` on, which were read at the time of a mark.
    pub(super) fn set_sizes(&mut self, first: u64, sizes: &[u32], mark: Mark) {
        if self.still_has(first, mark) {
            let position = (first - self.first()) as usize;
            for (known, size) in self.evicted.range_mut(position..).zip(sizes) {
                *known = *size;
            }
        }
    }

    /// Returns whether the log has this entry, and its term is unknown.
    pub(super) fn lacks_term_of(&self, index: u64) -> bool {
        (self.first()..self.first_cached()).contains(&index) && self.terms.first().is_none_or(|term| index < term.index)
    }

    /// Takes the position of an entry that [lacks its term](Self::lacks_term_of), before the log is truncated after it.
    pub(super) fn set_term(&mut self, last: LogPosition) {
        self.terms.insert(0, last);
    }

    /// Iterates over the sizes of the entries in a range. None of them may be [unread](Self::unread).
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
            self.evicted.push_back(size_of_entry(entry));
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
        self.unread_end = self.unread_end.min(next);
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

pub(super) fn size_of_entry(entry: &LogEntry) -> u32 {
    entry.bytes().min(u64::from(UNREAD - 1)) as u32
}

fn memory_of(entry: &LogEntry) -> u64 {
    entry.bytes() + ENTRY_OVERHEAD
}

/// Iterates over the items whose index is in a range. The first item has the index `first`.
fn within<'a, T>(items: &'a VecDeque<T>, first: u64, range: &Range<u64>) -> impl Iterator<Item = &'a T> + use<'a, T> {
    let position = |index: u64| index.saturating_sub(first).min(items.len() as u64) as usize;
    items.range(position(range.start.min(range.end))..position(range.end))
}
