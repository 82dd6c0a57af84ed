//! Sorts slices with little generic code.

use std::cmp::Ordering;

/// Stable sorts that share one implementation.
///
/// The standard sorts compile about 11 KB for each type and comparison. These compile only the comparison, but they allocate and
/// call it through a pointer. So code on the path of a request, and code that sorts very many items, uses the standard ones.
pub(crate) trait SharedSort<T> {
    /// Sorts like `sort_by`.
    fn shared_sort_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// Sorts like `sort_by_key`.
    fn shared_sort_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.shared_sort_by(|one, other| key(one).cmp(&key(other)));
    }

    /// Sorts like `sort`.
    fn shared_sort(&mut self)
    where
        T: Ord,
    {
        self.shared_sort_by(T::cmp);
    }
}

impl<T> SharedSort<T> for [T] {
    fn shared_sort_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let swaps = sorting_swaps(self.len(), &mut |one, other| compare(&self[one], &self[other]));
        for (position, other) in swaps {
            self.swap(position, other);
        }
    }
}

/// Returns the pairs of positions to swap, in order, so that the items end up sorted.
fn sorting_swaps(count: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<(usize, usize)> {
    // The item at `sources[position]` belongs at `position`.
    let mut sources: Vec<usize> = (0..count).collect();
    sources.sort_by(|one, other| compare(*one, *other));

    // Each swap puts one item into its place, and carries the first item of the cycle one step further.
    let mut swaps = Vec::new();
    for start in 0..count {
        let mut position = start;
        while sources[position] != start {
            let source = sources[position];
            swaps.push((position, source));
            sources[position] = position;
            position = source;
        }
        sources[position] = position;
    }
    swaps
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn it_sorts_like_the_standard_stable_sort() {
        let mut rng = StdRng::seed_from_u64(1);
        for length in 0..200 {
            let mut items: Vec<(u8, usize)> = (0..length).map(|position| (rng.random_range(0..20), position)).collect();
            let mut expected = items.clone();

            items.shared_sort_by_key(|(key, _)| *key);
            expected.sort_by_key(|(key, _)| *key);
            assert_eq!(items, expected);
        }
    }
}
