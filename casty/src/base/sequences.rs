//! Values by the sequences of their requests.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Deserializer, Serialize};

/// A queue of this capacity does not shrink.
const KEPT: usize = 64;

/// A sorted map, which is encoded like a `BTreeMap`. Unlike a tree, it is fastest at its ends, where requests begin and end.
#[derive(Clone, Debug, Serialize)]
#[serde(transparent)]
pub(crate) struct BySequence<T>(VecDeque<(u64, T)>);

impl<T> BySequence<T> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Iterates from the lowest sequence to the highest.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, &T)> {
        self.0.iter().map(|(sequence, value)| (*sequence, value))
    }

    pub(crate) fn get(&self, sequence: u64) -> Option<&T> {
        self.position(sequence).ok().map(|at| &self.0[at].1)
    }

    pub(crate) fn get_mut(&mut self, sequence: u64) -> Option<&mut T> {
        self.position(sequence).ok().map(|at| &mut self.0[at].1)
    }

    /// Sets a value, and returns the one before.
    #[inline]
    pub(crate) fn insert(&mut self, sequence: u64, value: T) -> Option<T> {
        match self.position(sequence) {
            Ok(at) => return Some(std::mem::replace(&mut self.0[at].1, value)),
            Err(at) if at == self.0.len() => self.0.push_back((sequence, value)),
            Err(at) => self.0.insert(at, (sequence, value)),
        }
        None
    }

    pub(crate) fn remove(&mut self, sequence: u64) {
        match self.position(sequence) {
            Ok(0) => drop(self.0.pop_front()),
            Ok(at) => drop(self.0.remove(at)),
            Err(_) => {}
        }
        self.shrink();
    }

    /// Removes the values below `floor`, and passes each to `removed`.
    pub(crate) fn remove_below(&mut self, floor: u64, mut removed: impl FnMut(T)) {
        while let Some((_, value)) = self.0.pop_front_if(|(sequence, _)| *sequence < floor) {
            removed(value);
        }
        self.shrink();
    }

    fn shrink(&mut self) {
        if self.0.capacity() > KEPT && self.0.len() < self.0.capacity() / 8 {
            self.0.shrink_to(KEPT.max(4 * self.0.len()));
        }
    }

    /// Returns where a sequence is, or where it belongs.
    #[inline]
    fn position(&self, sequence: u64) -> Result<usize, usize> {
        let Some((last, _)) = self.0.back().filter(|(last, _)| *last >= sequence) else { return Err(self.0.len()) };
        // Mostly, there are no gaps behind the sequence.
        let guess = usize::try_from(last - sequence).ok().and_then(|behind| (self.0.len() - 1).checked_sub(behind));
        match guess.unwrap_or(0) {
            at if self.0[at].0 == sequence => Ok(at),
            _ => self.0.binary_search_by_key(&sequence, |(sequence, _)| *sequence),
        }
    }
}

impl<T> Default for BySequence<T> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for BySequence<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        BTreeMap::deserialize(deserializer).map(|sorted| Self(sorted.into_iter().collect()))
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn it_has_the_content_of_a_tree_and_frees_the_memory_of_a_burst() {
        let (mut rng, mut map, mut tree) = (StdRng::seed_from_u64(1), BySequence::default(), BTreeMap::new());
        for step in 0..5_000_u64 {
            let sequence = step / 4 + rng.random_range(0..300);
            match rng.random_range(0..100) {
                0 => {
                    map.remove_below(step / 4, |value| assert_eq!(tree.pop_first().map(|(_, it)| it), Some(value)));
                    assert!(tree.keys().all(|sequence| *sequence >= step / 4));
                }
                1..40 => {
                    map.remove(sequence);
                    tree.remove(&sequence);
                }
                _ => assert_eq!(map.insert(sequence, step), tree.insert(sequence, step)),
            }
            assert!(map.iter().eq(tree.iter().map(|(sequence, value)| (*sequence, value))), "step {step}");
            assert_eq!(map.get(sequence + 1), tree.get(&(sequence + 1)));
        }
        assert!(map.0.capacity() > KEPT);
        map.remove_below(u64::MAX, drop);
        assert!(map.is_empty() && map.0.capacity() <= KEPT);
    }
}
