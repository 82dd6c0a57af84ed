//! Decides when each cell with an `on_stop` ends, before its group moves, splits or stops.
//!
//! A region can have hundreds of thousands. If all were woken together, consensus and gossip would wait for seconds behind their tasks, and
//! the group would lose its leader before the changes of the `on_stop`s are committed.

use std::collections::VecDeque;

use tokio::time::Instant;

use super::pace::{ENDING_AT_ONCE_MIN, Pace};
use super::{CellKey, Ready};

/// How many cells are left for the pause. They can end at once even if some earlier ones are stuck in a handler.
const SPARED: usize = ENDING_AT_ONCE_MIN / 4 * 3;

/// The cells that wait for their turn to end.
#[derive(Default)]
pub(super) struct Endings {
    /// Some of them may have ended for other reasons.
    waiting: VecDeque<CellKey>,
    /// How many of the last ones are left for a later pause.
    spared: usize,
    /// The cells that have begun to end, and are not removed yet.
    under_way: usize,
    pace: Pace,
    /// The newest cell that has had its turn.
    newest: CellKey,
    /// The cells under way that have had a turn, unlike those that started during the pause.
    in_turn: usize,
    has_progressed: bool,
}

impl Endings {
    /// Returns whether it is time for the pause, in a region that has this many cells with an `on_stop`.
    pub(super) fn is_thinned_out(&self, cells: usize) -> bool {
        // If requests start the entities again, waiting for those under way would leave more for the pause, not fewer.
        let is_refilling = cells > self.under_way + ENDING_AT_ONCE_MIN;
        self.waiting.is_empty() && (cells <= self.pace.window() || is_refilling)
    }

    /// Lets these cells wait, of which the last ones will stay. All stay if a pause can end them at once.
    pub(super) fn thin_out(&mut self, cells: Vec<CellKey>) {
        if cells.len() > ENDING_AT_ONCE_MIN {
            self.end_all(cells);
            self.spared = SPARED;
        }
    }

    /// Lets these cells wait, of which none will stay.
    pub(super) fn end_all(&mut self, cells: Vec<CellKey>) {
        if self.under_way == 0 {
            // The durations of an earlier attempt may be outdated.
            self.pace = Pace::default();
        }
        self.waiting = cells.into();
        self.spared = 0;
    }

    /// Adds a new cell while the region thins its cells out. Returns whether it does.
    pub(super) fn join(&mut self, key: CellKey) -> bool {
        let thins_out = self.spared > 0 && !self.waiting.is_empty();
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
        let key = self.waiting.pop_front_if(|_| is_urgent || self.pace.has_room(self.under_way))?;
        self.newest = self.newest.max(key);
        Some(key)
    }

    pub(super) fn began(&mut self, key: CellKey, now: Instant) {
        self.pace.began(key, self.under_way, now);
        self.under_way += 1;
        self.in_turn += usize::from(key <= self.newest);
    }

    /// Returns whether a cell from before the pause is still ending.
    pub(super) fn has_earlier_cells(&self) -> bool {
        self.in_turn > 0
    }

    /// Notes that a cell has come closer to its end.
    pub(super) fn progressed(&mut self, key: CellKey) {
        // Cells that started during the pause do not count, because hooks may start each other's entities forever.
        self.has_progressed |= key <= self.newest;
    }

    pub(super) fn ended(&mut self, key: CellKey, now: Instant) {
        self.under_way -= 1;
        // A cell that started during one pause may end during the next.
        self.in_turn = self.in_turn.saturating_sub(usize::from(key <= self.newest));
        self.pace.ended(key, now);
        self.progressed(key);
    }

    pub(super) fn next_period(&mut self) {
        self.pace.next_period();
    }

    /// Tells the task of the region what has happened in a turn.
    pub(super) fn end_turn(&mut self, ready: &mut Ready) {
        ready.endings_progressed |= std::mem::take(&mut self.has_progressed);
        ready.ends_more |= !self.waiting.is_empty() && self.pace.needs_timer();
    }

    /// Forgets the cells that wait.
    pub(super) fn clear(&mut self) {
        self.waiting = VecDeque::new();
    }
}
