//! A bounded set that forgets its oldest items.

use std::collections::VecDeque;

/// How many items a set keeps. Each item belongs to a failed founding, and matters only while its founders may still found that
/// cluster. After this many later items, they no longer can.
pub(super) const LATEST_MAX: usize = 1_024;

/// The latest items, without duplicates, the oldest first.
pub(super) struct Latest<T>(VecDeque<T>);

impl<T: PartialEq> Latest<T> {
    /// Adds an item, and removes the oldest one if there are too many.
    pub(super) fn insert(&mut self, item: T) {
        if self.contains(&item) {
            return;
        }
        if self.0.len() >= LATEST_MAX {
            self.0.pop_front();
        }
        self.0.push_back(item);
    }

    /// Returns whether the set has an item.
    pub(super) fn contains(&self, item: &T) -> bool {
        self.0.contains(item)
    }

    /// Returns all items.
    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.iter()
    }
}

impl<T> Default for Latest<T> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_is_forgotten_first_and_each_counts_once() {
        let mut latest = Latest::default();
        (0..LATEST_MAX).chain(0..LATEST_MAX).for_each(|item| latest.insert(item));
        assert_eq!(latest.iter().count(), LATEST_MAX);
        latest.insert(LATEST_MAX);
        assert_eq!(latest.iter().count(), LATEST_MAX);
        assert!(!latest.contains(&0) && latest.contains(&1) && latest.contains(&LATEST_MAX));
    }
}
