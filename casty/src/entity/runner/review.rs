//! Finds the runs that must not wait for their planned time: those that a clock which was ahead has planned for its "now", and those that
//! this program cannot continue. A review makes them due, and [`Ahead`] then decides again.
//!
//! Only its content tells such a row from the others. So a review reads all reminders of a type, a page at a time: when the runner starts,
//! and whenever the time goes back. Each later commit is judged too: it may have been under way then, or it may carry over a time that an
//! earlier leader has stored.

use std::io;

use super::sweep::{PAGE_PERIOD, TOLERANCE};
use super::turn::Turn;
use crate::base::{SmallMap, Span, small_map_of};
use crate::entity::table::{EntityRow, RowName, Timing};
use crate::ledger::{Ahead, RunRow, Space};

/// How many rows a page has.
const PAGE_ROWS: usize = 1_024;

/// The same while the disk is slow, because reminders and posts wait for the end of the turn.
pub(super) const SLOW_PAGE_ROWS: usize = 64;

#[derive(Default)]
pub(super) struct Review {
    /// The keys that are left of each entity type.
    left: SmallMap<u32, Span>,
    /// The uptime at which the next page is read.
    next_at: u64,
}

impl Review {
    /// Begins again with the first reminder of each of these types.
    pub(super) fn begin(&mut self, types: impl Iterator<Item = u32>) {
        self.left = small_map_of(types.map(|entity_type| (entity_type, Span::default())));
    }

    /// Reads a page if one is due. Returns the time of the next one.
    pub(super) fn run(&mut self, turn: &mut Turn<'_>) -> io::Result<Option<u64>> {
        if self.next_at <= turn.uptime
            && let Some(entity_type) = self.next_type(turn)
            && let Some(span) = self.left.remove(&entity_type)
        {
            let rows_max = if turn.table.reads_slowly() { SLOW_PAGE_ROWS } else { PAGE_ROWS };
            let (rows, rest) = turn.table.rows_of_type(Space::Reminders, entity_type, span, rows_max)?;
            for (name, row) in rows {
                judge(&name, &row, turn);
            }
            if let Some(rest) = rest {
                self.left.insert(entity_type, rest);
                self.next_at = turn.uptime + PAGE_PERIOD.as_millis() as u64;
            }
        }
        Ok(self.next_type(turn).map(|_| turn.time_of(self.next_at)))
    }

    /// Returns the first type that is left, of those that this node runs. It may start the others later.
    fn next_type(&self, turn: &Turn<'_>) -> Option<u32> {
        self.left.keys().copied().find(|entity_type| (turn.flows)(*entity_type).is_some())
    }
}

/// Takes the commit of a move.
pub(super) fn judge_move(name: &RowName, timing: Timing, turn: &mut Turn<'_>) -> io::Result<()> {
    if is_planned_ahead(timing, turn.now)
        && let Some(row) = turn.table.entity_row(name)?
    {
        judge(name, &row, turn);
    }
    Ok(())
}

/// Makes a row due if it must not wait for its time.
pub(super) fn judge(name: &RowName, row: &EntityRow, turn: &mut Turn<'_>) {
    if !is_planned_ahead(row.timing, turn.now) {
        return;
    }
    let flows = (turn.flows)(name.entity_type);
    // Most reminders belong to types without flows, and need not be decoded.
    let may_be_of_flow = RunRow::is_in(&row.content) || flows.is_some_and(|flows| !flows.is_empty());
    if may_be_of_flow && Ahead::of(&row.content, flows, turn.now) != Ahead::Waits {
        turn.shift(name.clone(), row.number, Timing { due: turn.now, ..Timing::default() }, "");
    }
}

/// Returns whether a row waits for its first attempt. The sweep brings back the rows that have failed.
fn is_planned_ahead(timing: Timing, now: u64) -> bool {
    timing.due > now + TOLERANCE.as_millis() as u64 && timing.failed == 0 && timing.lost == 0
}
