//! Shares a limited number of places among entity types.

use crate::base::StableMap;

/// A type may take a place while it has fewer than are free. So one type gets half of them, two get a third each, and some are left for
/// the next type, however slow the others are.
pub(super) struct Places {
    free: usize,
    by_type: StableMap<u32, usize>,
}

impl Places {
    pub(super) fn new(places: usize) -> Self {
        Self { free: places, by_type: StableMap::default() }
    }

    /// Returns how many places a type has.
    pub(super) fn of(&self, entity_type: u32) -> usize {
        self.by_type.get(&entity_type).copied().unwrap_or(0)
    }

    /// Returns how many more places a type may take.
    pub(super) fn room(&self, entity_type: u32) -> usize {
        self.free.saturating_sub(self.of(entity_type)).div_ceil(2)
    }

    pub(super) fn take(&mut self, entity_type: u32, places: usize) {
        debug_assert!(places <= self.room(entity_type));
        self.free -= places;
        *self.by_type.entry(entity_type).or_default() += places;
    }

    pub(super) fn give_back(&mut self, entity_type: u32, places: usize) {
        self.free += places;
        *self.by_type.entry(entity_type).or_default() -= places;
    }
}
