//! The rows that a table keeps in the order of their keys, so that a [scan](super::KeyScan) visits only those that it covers.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use super::KeyScan;
use super::bucket::owns;
use crate::base::{Buckets, RangeScan};

/// The prefix of the ordered keys. No UTF-8 has its last byte, so the key of an entity's state never begins with it.
pub(crate) const ORDERED: [u8; 5] = [0xff, 0xff, 0xff, 0xff, 0xfd];

/// A part with more rows is divided.
const PART_ROWS: usize = 2_048;

type Part = BTreeMap<Box<[u8]>, Box<[u8]>>;

#[inline]
pub(super) fn is_ordered(key: &[u8]) -> bool {
    key.starts_with(&ORDERED)
}

/// Returns the range of a map from a key on.
pub(super) fn from(key: &[u8]) -> (Bound<&[u8]>, Bound<&[u8]>) {
    (Bound::Included(key), Bound::Unbounded)
}

/// Ordered rows in memory. Clones share the parts, and a change copies one part at most.
#[derive(Clone, Debug, Default)]
pub(super) struct OrderedRows {
    /// Each part has the keys from its bound to that of the next one. The first part also has all lower keys. No part is empty.
    parts: Vec<(Arc<[u8]>, Arc<Part>)>,
    buckets: Buckets,
    /// After a split, the parts from this key on may have rows of other buckets. Each change and each read of a range cleans one part.
    unclean: Option<Arc<[u8]>>,
}

impl OrderedRows {
    fn place_of(&self, key: &[u8]) -> usize {
        self.parts.get(1..).map_or(0, |later| later.partition_point(|(bound, _)| **bound <= *key))
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&[u8]> {
        self.parts.get(self.place_of(key))?.1.get(key).filter(|_| owns(self.buckets, key)).map(|value| &**value)
    }

    pub(super) fn get_mut(&mut self, key: &[u8]) -> Option<&mut Box<[u8]>> {
        if !owns(self.buckets, key) {
            return None;
        }
        let place = self.place_of(key);
        Arc::make_mut(&mut self.parts.get_mut(place)?.1).get_mut(key)
    }

    /// Gives up the rows of other buckets.
    pub(super) fn restrict(&mut self, buckets: Buckets) {
        (self.buckets, self.unclean) = (buckets, Some(Arc::default()));
    }

    /// Returns whether reads may have to skip rows of other buckets.
    pub(super) fn is_unclean(&self) -> bool {
        self.unclean.is_some()
    }

    pub(super) fn clean_a_part(&mut self) {
        let Some(place) = self.unclean.take().map(|key| self.place_of(&key)) else { return };
        self.unclean = self.parts.get(place + 1).map(|(bound, _)| bound.clone());
        let Some((_, part)) = self.parts.get_mut(place) else { return };
        Arc::make_mut(part).retain(|key, _| owns(self.buckets, key));
        if part.is_empty() {
            self.parts.remove(place);
        }
    }

    /// Returns the length of the value that it has replaced.
    pub(super) fn put(&mut self, key: &[u8], value: &[u8]) -> Option<usize> {
        self.clean_a_part();
        if self.parts.is_empty() {
            self.parts.push(Default::default());
        }
        let place = self.place_of(key);
        let part = Arc::make_mut(&mut self.parts[place].1);
        let old = part.insert(key.into(), value.into());
        if part.len() > PART_ROWS
            && let Some(middle) = part.keys().nth(PART_ROWS / 2).map(|key| Arc::<[u8]>::from(&**key))
        {
            let upper = Arc::new(part.split_off(&*middle));
            self.parts.insert(place + 1, (middle, upper));
        }
        old.filter(|_| owns(self.buckets, key)).map(|old| old.len())
    }

    /// Returns the length of the value that it has removed.
    pub(super) fn delete(&mut self, key: &[u8]) -> Option<usize> {
        self.clean_a_part();
        let place = self.place_of(key);
        let (_, part) = self.parts.get_mut(place)?;
        let old = Arc::make_mut(part).remove(key);
        if part.is_empty() {
            self.parts.remove(place);
        }
        old.filter(|_| owns(self.buckets, key)).map(|old| old.len())
    }

    /// Iterates over the rows from a key on.
    pub(super) fn from<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
        let parts = self.parts.iter().skip(self.place_of(key));
        let rows = parts.flat_map(move |(_, part)| part.range::<[u8], _>(from(key)));
        rows.filter(|(key, _)| owns(self.buckets, key)).map(|(key, value)| (&**key, &**value))
    }

    pub(super) fn range(&self, scan: &mut RangeScan) {
        let span = scan.next_layer();
        let last = span.until.as_deref().map_or(self.parts.len(), |until| self.place_of(until) + 1);
        let parts = self.parts.get(self.place_of(&span.from)..last.min(self.parts.len())).unwrap_or_default();
        let rows = parts.iter().flat_map(|(_, part)| part.range::<[u8], _>(span.bounds()));
        scan.offer_all(rows.map(|(key, value)| (&**key, owns(self.buckets, key).then_some(&**value))));
    }

    pub(super) fn scan(&self, scan: &mut KeyScan) {
        let start = scan.start().to_vec();
        for (key, value) in self.from(&start) {
            if !scan.covers(key) {
                break;
            }
            scan.offer(key, value);
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn the_parts_behave_like_one_map_and_a_clone_keeps_its_rows() {
        let (mut rng, mut rows, mut model) = (StdRng::seed_from_u64(1), OrderedRows::default(), Part::new());
        let mut clones = Vec::new();
        for step in 0..60_000_u32 {
            // The rows first grow, and then their lower keys are removed, like reminders that fire.
            let (key, puts) = match step < 20_000 {
                true => (rng.random_range(0..9_000_u16), rng.random_ratio(9, 10)),
                false => (rng.random_range(0..4_000), rng.random_ratio(1, 5_000)),
            };
            let (key, value) = (key.to_be_bytes(), step.to_be_bytes());
            if puts {
                rows.put(&key, &value);
                model.insert(key.into(), value.into());
            } else {
                rows.delete(&key);
                model.remove(&key[..]);
            }
            assert_eq!(rows.get(&key), model.get(&key[..]).map(|value| &**value));
            clones.extend((step % 5_000 == 4_999).then(|| (rows.clone(), model.clone(), key)));
        }
        assert!(clones.iter().any(|(rows, ..)| rows.parts.len() > 3));
        for (rows, model, key) in &clones {
            assert!(rows.from(key).eq(model.range::<[u8], _>(from(key)).map(|(key, value)| (&**key, &**value))));
        }
    }
}
