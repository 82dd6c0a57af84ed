//! The posts that a group has handled, as ranges of their numbers.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::base::CollectTree;
use crate::ledger::{Number, PostRange, Source};

/// Ranges that touch are merged. A gap remains only at a post that waits, and the next post after it closes the gap.
#[derive(Debug, Default)]
pub(super) struct HandledPosts {
    /// By source and the number after which the range begins: its last number. So a range grows without another key.
    ranges: BTreeMap<(Source, Number), Number>,
}

impl HandledPosts {
    pub(super) fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    pub(super) fn has(&self, source: Source, number: Number) -> bool {
        let before = self.ranges.range(..(source, number)).next_back();
        before.is_some_and(|((of, _), last)| *of == source && number <= *last)
    }

    /// Returns the highest term in the numbers.
    pub(super) fn highest_term(&self) -> u64 {
        self.ranges.values().map(|last| last.term).max().unwrap_or(0)
    }

    pub(super) fn add(&mut self, PostRange { source, after, mut number }: PostRange) {
        // The ranges that touch the new one are visited from the last to the first.
        while let Some((&(of, start), last)) = self.ranges.range_mut(..=(source, number)).next_back()
            && of == source
            && *last >= after
        {
            number = number.max(*last);
            if start <= after {
                *last = number;
                return;
            }
            self.ranges.remove(&(source, start));
        }
        self.ranges.insert((source, after), number);
    }
}

/// A snapshot has each range under its last number.
impl Serialize for HandledPosts {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        turned(&self.ranges).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for HandledPosts {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self { ranges: turned(&BTreeMap::deserialize(deserializer)?) })
    }
}

/// Returns the same ranges under their other ends.
fn turned(ranges: &BTreeMap<(Source, Number), Number>) -> BTreeMap<(Source, Number), Number> {
    ranges.iter().map(|(&(source, one), &other)| ((source, other), one)).collect_tree()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn a_range_is_stored_with_its_last_number_first() {
        let stored = [1, 7, 8, 1, 5, 1, 3];
        let handled: HandledPosts = crate::codec::decode(&stored).unwrap();
        let has = |count| handled.has(Source { family: 7, bucket: 8 }, Number { term: 1, count });
        assert_eq!([3, 4, 5, 6].map(has), [false, true, true, false]);
        assert_eq!(crate::codec::encode(&handled).unwrap(), stored);
    }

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
