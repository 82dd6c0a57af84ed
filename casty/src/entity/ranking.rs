//! Finds the entities with the highest figures, in bounded memory.

use std::cmp::Reverse;

use crate::base::{EntityId, SharedSort, StableMap};

/// The most entities that a ranking holds.
const RANKED_MAX: usize = 128;

/// Entities with a longer id are not ranked, so that a ranking fits into a frame.
pub(crate) const RANKED_ID_BYTES_MAX: usize = 1_024;

/// The most entities in a list of the first ones.
pub(crate) const TOP_ENTITIES_MAX: usize = 20;

/// An entity, as the tag of its type and its id, and its figure.
pub(crate) type Ranked = ((u32, EntityId), u64);

/// The entities with the highest figures. Its figures are either all sums or all peaks.
#[derive(Debug, Default)]
pub(crate) struct Ranking(StableMap<(u32, EntityId), u64>);

impl Ranking {
    /// Adds to the sum of an entity. A sum is never too high, and too low by less than 2 % of all sums (Misra and Gries, 1982).
    pub(crate) fn add(&mut self, entity_type: u32, id: &EntityId, amount: u64) {
        if id.as_str().len() > RANKED_ID_BYTES_MAX {
            return;
        }
        let sum = self.0.entry((entity_type, id.clone())).or_default();
        *sum = sum.saturating_add(amount);
        if let Some(dropped) = self.make_room() {
            // Otherwise the entities that were busy first would keep all places.
            for sum in self.0.values_mut() {
                *sum -= dropped;
            }
        }
    }

    /// Raises the peak of an entity.
    pub(crate) fn raise(&mut self, entity_type: u32, id: &EntityId, value: u64) {
        if id.as_str().len() > RANKED_ID_BYTES_MAX {
            return;
        }
        let peak = self.0.entry((entity_type, id.clone())).or_default();
        *peak = value.max(*peak);
        if self.0.len() >= RANKED_MAX {
            self.0 = std::mem::take(self).top().into_iter().collect();
        }
    }

    /// Drops the lower half of a full ranking, and returns its highest figure.
    fn make_room(&mut self) -> Option<u64> {
        if self.0.len() < RANKED_MAX {
            return None;
        }
        let mut figures: Vec<_> = self.0.values().copied().collect();
        let median = *figures.select_nth_unstable(RANKED_MAX / 2).1;
        self.0.retain(|_, figure| *figure > median);
        Some(median)
    }

    /// Returns the first entities, the highest figure first.
    pub(crate) fn top(self) -> Vec<Ranked> {
        let mut all: Vec<_> = self.0.into_iter().collect();
        all.shared_sort_by(|one, other| (Reverse(one.1), &one.0).cmp(&(Reverse(other.1), &other.0)));
        all.truncate(TOP_ENTITIES_MAX);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entity_that_gets_busy_late_is_found_among_many_in_bounded_memory() {
        let mut ranking = Ranking::default();
        for number in 0..100_000_u64 {
            ranking.add(1, &number.to_string().into(), if number < 1_000 { 20 } else { 1 });
            if number >= 50_000 && number % 10 == 0 {
                ranking.add(1, &"busy".into(), 1);
            }
            assert!(ranking.0.len() < RANKED_MAX);
        }
        let ((_, id), sum) = ranking.top().remove(0);
        assert_eq!(id.as_str(), "busy");
        assert!((2_500..=5_000).contains(&sum), "{sum}");
    }

    #[test]
    fn the_highest_peaks_stay_also_if_many_are_equal() {
        let mut ranking = Ranking::default();
        ranking.raise(1, &"first".into(), 8);
        for number in 0..1_000 {
            ranking.raise(1, &number.to_string().into(), 7);
        }
        ranking.raise(1, &"first".into(), 2);
        ranking.raise(1, &"x".repeat(RANKED_ID_BYTES_MAX + 1).into(), 9);
        let top = ranking.top();
        assert_eq!((top.len(), &top[0]), (TOP_ENTITIES_MAX, &((1, "first".into()), 8)));
    }
}
