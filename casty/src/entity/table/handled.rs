//! The posts that a group has handled, as ranges of their numbers.

use std::collections::BTreeMap;
use std::ops::Bound;

use serde::{Deserialize, Serialize};

use crate::ledger::{Number, PostRange, Source};

/// Ranges that touch are merged. A gap remains only at a post that waits, and the next post after it closes the gap.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct HandledPosts {
    /// By source and last number: the number after which the range begins.
    ranges: BTreeMap<(Source, Number), Number>,
}

impl HandledPosts {
    pub(super) fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    /// Returns the last number and the start of the first range that ends with `number` or later.
    fn reaching(&self, source: Source, number: Number) -> Option<(Number, Number)> {
        let (&(of, last), &after) = self.ranges.range((Bound::Included((source, number)), Bound::Unbounded)).next()?;
        (of == source).then_some((last, after))
    }

    pub(super) fn has(&self, source: Source, number: Number) -> bool {
        self.reaching(source, number).is_some_and(|(_, after)| after < number)
    }

    /// Returns the highest term in the numbers.
    pub(super) fn highest_term(&self) -> u64 {
        self.ranges.keys().map(|(_, last)| last.term).max().unwrap_or(0)
    }

    pub(super) fn add(&mut self, PostRange { source, mut after, mut number }: PostRange) {
        while let Some((last, start)) = self.reaching(source, after).filter(|(_, start)| *start <= number) {
            self.ranges.remove(&(source, last));
            (after, number) = (after.min(start), number.max(last));
        }
        self.ranges.insert((source, number), after);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn ranges_have_exactly_the_added_numbers_and_merge() {
        let (number, source) =
            (|it: u64| Number { term: it / 10, count: it % 10 }, |bucket| Source { family: 1, bucket });
        for seed in 0..100 {
            let (mut rng, mut handled, mut model) =
                (StdRng::seed_from_u64(seed), HandledPosts::default(), BTreeSet::new());
            for _ in 0..20 {
                let (bucket, after) = (rng.random_range(0..2), rng.random_range(0..40));
                let last = after + rng.random_range(1..5);
                handled.add(PostRange { source: source(bucket), after: number(after), number: number(last) });
                model.extend((after + 1..=last).map(|it| (bucket, it)));
                for (bucket, it) in (0..3).flat_map(|bucket| (0..50).map(move |it| (bucket, it))) {
                    assert_eq!(handled.has(source(bucket), number(it)), model.contains(&(bucket, it)), "seed {seed}");
                }
                let runs = model.iter().filter(|(bucket, it)| !model.contains(&(*bucket, it + 1))).count();
                assert_eq!(handled.ranges.len(), runs, "seed {seed}");
            }
        }
    }
}
