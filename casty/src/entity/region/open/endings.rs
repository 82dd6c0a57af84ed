//! Decides when each cell with an `on_stop` ends, before its group moves, splits or stops.
//!
//! A region can have hundreds of thousands. If all were woken together, consensus and gossip would wait for seconds behind their tasks, and
//! the group would lose its leader before the changes of the `on_stop`s are committed.

use std::collections::VecDeque;

use super::CellKey;

/// The most cells of a region that are ended at the same time.
pub(in crate::entity::region) const ENDING_AT_ONCE_MAX: usize = 1_024;

/// The cells that wait for their turn to end.
#[derive(Default)]
pub(super) struct Endings {
    /// Some of them may have ended for other reasons.
    waiting: VecDeque<CellKey>,
    /// How many of the last ones are left for a later pause.
    spared: usize,
    /// The cells that have begun to end, and are not removed yet.
    under_way: usize,
}

impl Endings {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Lets these cells wait, of which the last ones will stay.
    pub(super) fn thin_out(&mut self, cells: Vec<CellKey>) {
        self.waiting = cells.into();
        self.spared = ENDING_AT_ONCE_MAX;
    }

    /// Lets these cells wait, of which none will stay.
    pub(super) fn end_all(&mut self, cells: Vec<CellKey>) {
        self.waiting = cells.into();
        self.spared = 0;
    }

    /// Adds a new cell while the region thins its cells out. Returns whether it does.
    pub(super) fn join(&mut self, key: CellKey) -> bool {
        let thins_out = self.spared > 0 && !self.is_empty();
        if thins_out {
            self.waiting.push_back(key);
        }
        thins_out
    }

    /// Returns the next cell, if its turn has come. A cell that `is_urgent` does not wait for those that are under way.
    pub(super) fn next(&mut self, is_urgent: bool) -> Option<CellKey> {
        if self.waiting.len() <= self.spared {
            self.clear();
        }
        self.waiting.pop_front_if(|_| is_urgent || self.under_way < ENDING_AT_ONCE_MAX)
    }

    pub(super) fn began(&mut self) {
        self.under_way += 1;
    }

    pub(super) fn ended(&mut self) {
        self.under_way -= 1;
    }

    /// Forgets the cells that wait.
    pub(super) fn clear(&mut self) {
        self.waiting = VecDeque::new();
    }
}
