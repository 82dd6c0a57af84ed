//! Finds the first keys of a range in a table whose rows need not have an order.

use std::collections::BTreeSet;

use super::bucket::owns;
use crate::base::Buckets;

/// The first keys with a prefix whose rows are wanted. A store [offers](Self::offer) its rows in any order, and the range shrinks as
/// the result fills.
#[derive(Debug)]
pub struct KeyScan {
    prefix: Vec<u8>,
    from: Vec<u8>,
    /// The first key after the range.
    until: Option<Vec<u8>>,
    is_wanted: fn(&[u8], &[u8]) -> bool,
    buckets: Buckets,
    keys: BTreeSet<Vec<u8>>,
    keys_max: usize,
    bytes: usize,
    bytes_max: usize,
}

impl KeyScan {
    /// Begins a scan at `from`. `is_wanted` gets key and value. The limits always leave room for one key.
    pub fn new(
        prefix: Vec<u8>,
        from: Vec<u8>,
        is_wanted: fn(&[u8], &[u8]) -> bool,
        keys_max: usize,
        bytes_max: usize,
    ) -> Self {
        let from = from.max(prefix.clone());
        Self {
            prefix,
            from,
            until: None,
            is_wanted,
            buckets: Buckets::ALL,
            keys: BTreeSet::new(),
            keys_max,
            bytes: 0,
            bytes_max,
        }
    }

    /// Ignores the rows of other buckets.
    pub(super) fn restrict(&mut self, buckets: Buckets) {
        self.buckets = buckets;
    }

    /// Returns the first key of the range.
    pub fn start(&self) -> &[u8] {
        &self.from
    }

    /// Returns whether the range has only [ordered](super::ordered) keys. No other scan wants any of them.
    pub(super) fn is_ordered(&self) -> bool {
        super::ordered::is_ordered(&self.prefix)
    }

    /// Returns whether a key is in the range.
    pub fn covers(&self, key: &[u8]) -> bool {
        self.until.as_deref().is_none_or(|until| key < until) && key >= &*self.from && key.starts_with(&self.prefix)
    }

    /// Keeps the key of a row, if it is wanted and among the first.
    pub fn offer(&mut self, key: &[u8], value: &[u8]) {
        if self.covers(key) && (self.is_wanted)(key, value) && owns(self.buckets, key) && self.keys.insert(key.to_vec())
        {
            self.bytes += key.len();
            while self.keys.len() > self.keys_max.max(1) || self.keys.len() > 1 && self.bytes > self.bytes_max {
                self.until = self.keys.pop_last().inspect(|last| self.bytes -= last.len());
            }
        }
    }

    /// Ends the range before a key that it covers. It must not be the first key that the store has in the range.
    pub fn end_before(&mut self, key: &[u8]) {
        self.bytes -= self.keys.split_off(key).iter().map(Vec::len).sum::<usize>();
        self.until = Some(key.to_vec());
    }

    /// Returns the keys, and the start of the next scan if more may follow.
    pub fn finish(self) -> (BTreeSet<Vec<u8>>, Option<Vec<u8>>) {
        (self.keys, self.until)
    }
}
