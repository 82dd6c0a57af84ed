//! Counts the rows of a [range](super::RangeScan) without an allocation or a search for each of them.

use std::cmp::Ordering;
use std::mem;

use super::{Direction, Span};

/// The keys that the layers of a scan have offered. Each layer is sorted, so it is merged with the upper ones in one pass.
#[derive(Debug, Default)]
pub(super) struct RowCounter {
    /// All keys, one after the other.
    bytes: Vec<u8>,
    /// The rows of the upper layers, in the direction of the scan.
    upper: Vec<CountedRow>,
    /// How many of them the current layer has passed.
    passed: usize,
    /// The rows of all layers up to the last one that the current layer has offered.
    merged: Vec<CountedRow>,
}

#[derive(Clone, Copy, Debug)]
struct CountedRow {
    /// The place of its key in `bytes`.
    start: usize,
    end: usize,
    /// `false` for a removed row, which hides the rows of lower layers.
    exists: bool,
}

impl RowCounter {
    /// Ends the current layer.
    pub(super) fn end_layer(&mut self) {
        self.merged.extend_from_slice(&self.upper[self.passed..]);
        mem::swap(&mut self.upper, &mut self.merged);
        self.merged.clear();
        self.passed = 0;
    }

    /// Adds the next row of the current layer, unless an upper layer hides it.
    pub(super) fn add(&mut self, key: &[u8], exists: bool, direction: Direction) {
        while self.passed < self.upper.len() {
            let upper = self.upper[self.passed];
            let order = if direction == Direction::Up { self.key(upper).cmp(key) } else { key.cmp(self.key(upper)) };
            if order == Ordering::Greater {
                break;
            }

            self.merged.push(upper);
            self.passed += 1;
            if order == Ordering::Equal {
                return;
            }
        }

        let start = self.bytes.len();
        self.bytes.extend_from_slice(key);
        self.merged.push(CountedRow { start, end: start + key.len(), exists });
    }

    /// Returns the last key that the current layer has offered.
    pub(super) fn last_key(&self) -> Option<&[u8]> {
        self.merged.last().map(|row| self.key(*row))
    }

    /// Returns the number of existing rows in `span`, which starts where the layers have started.
    pub(super) fn count(mut self, span: &Span) -> usize {
        self.end_layer();
        let covered = self.upper.partition_point(|row| span.contains(self.key(*row)));
        self.upper[..covered].iter().filter(|row| row.exists).count()
    }

    fn key(&self, row: CountedRow) -> &[u8] {
        &self.bytes[row.start..row.end]
    }
}
