//! Passes firings on between runners when a group has lost its leader without a handover. See [`Leftovers`].

use std::io;

use super::{Firing, Phase, Reminders};
use crate::base::StableMap;
use crate::entity::orders::{Mark, SurvivedTry};
use crate::entity::runner::carrier::Progress;
use crate::entity::runner::leftovers::{KeptCall, Leftovers};
use crate::entity::runner::turn::{Completion, Turn};
use crate::entity::table::{EntityRow, RowName, Timing};
use crate::ledger::{Kind, RunRow};

impl Reminders {
    /// Gives up the calls that no carrier has, and lists the marks that this runner could not take back.
    pub(in crate::entity::runner) fn leave(&mut self, leftovers: &mut Leftovers) {
        for (row, mut firing) in self.firings.drain() {
            let Firing { number, marked, unmarked, is_step, .. } = firing;
            if firing.handover.is_none()
                && let Some(progress) = firing.take_progress()
            {
                leftovers.calls.push(KeptCall { row, number, marked, unmarked, is_step, progress });
            } else if let Some(unmarked) = unmarked {
                leftovers.add_try(row, number, marked, unmarked);
            }
        }
    }

    /// Continues with a call of the previous runner of this node, if its row still waits for it.
    pub(in crate::entity::runner) fn resume(&mut self, kept: KeptCall, turn: &mut Turn<'_>) -> io::Result<()> {
        let KeptCall { row, number, marked, unmarked, is_step, progress } = kept;
        let Some(stored) = turn.table.entity_row(&row)? else { return Ok(()) };
        // Another leader may have come between the two runners.
        if stored.number != number || stored.timing.is_held() || Mark::of(&stored.why).is_some() {
            return Ok(());
        }

        let lane = self.lane(row.entity_type);
        lane.has_steps |= is_step;
        lane.has_called |= !is_step;
        let firing = Firing { marked, unmarked, is_step, ..Firing::new(number) };

        match progress {
            Progress::Running(mut call) => {
                turn.completions.push(Completion { row: row.clone(), number, task: call.follow() });
                self.add_running(row.clone(), Firing { phase: Phase::Running(call), ..firing });
                if let Some(run) = RunRow::watched(&stored.content) {
                    self.signal(&row, &run, turn);
                }
                Ok(())
            }
            Progress::Ended(end) => {
                self.add_running(row.clone(), Firing { phase: Phase::Completing, ..firing });
                self.take_end(&row, number, end, turn)
            }
        }
    }

    /// Takes back the mark of an earlier runner.
    pub(in crate::entity::runner) fn survived(
        &mut self,
        row: RowName,
        survived: &SurvivedTry,
        turn: &mut Turn<'_>,
    ) -> io::Result<()> {
        if let Some(firing) = self.firings.get_mut(&row) {
            // The row is tried again already, and only that try still counts.
            if firing.unmarked == Some(survived.marked) {
                firing.unmarked = Some(survived.unmarked);
            }
            return Ok(());
        }

        let stored = turn.table.entity_row(&row)?;
        if stored.is_some_and(|stored| stored.number == survived.number && stored.timing == survived.marked) {
            turn.unmark(row, survived.number, survived.unmarked);
        }
        Ok(())
    }

    /// Delays the undos of a run while a former leader may still keep a try of it running. That try could otherwise take effect after
    /// its undo. Returns whether the row has to wait.
    pub(super) fn holds_undo_back(
        &mut self,
        row: &RowName,
        stored: &EntityRow,
        was_tried: bool,
        turn: &mut Turn<'_>,
    ) -> bool {
        if turn.uptime >= self.overlap_ends {
            self.overlapped = StableMap::default();
            return false;
        }

        let is_overlapped = self.overlapped.contains_key(row);
        if !is_overlapped && !was_tried {
            return false;
        }
        let Ok(Some(run)) = RunRow::of(&stored.content) else { return false };
        if run.undoing().is_none() {
            if run.waits_for() == Some(Kind::Attempt) {
                self.overlapped.insert(row.clone(), ());
            }
            return false;
        }

        if is_overlapped {
            // The next leader keeps the delay too, if the row counts a lost try.
            let timing =
                Timing { due: turn.time_of(self.overlap_ends), lost: stored.timing.lost.max(1), ..stored.timing };
            turn.shift(row.clone(), stored.number, timing, "a try may still be running on the previous leader");
            self.offers.remove(row);
        }
        is_overlapped
    }

    /// Ends the delay that lost tries have given to a run which is now cancelled. It keeps their count, so a crash of the undo
    /// delays it again.
    pub(in crate::entity::runner) fn hurry_cancelled(&mut self, row: &RowName, turn: &mut Turn<'_>) -> io::Result<()> {
        // In the other phases, a move of the row may be under way.
        if self.firings.get(row).is_some_and(|firing| !matches!(firing.phase, Phase::Running(_))) {
            return Ok(());
        }
        let Some(stored) = turn.table.entity_row(row)? else { return Ok(()) };
        if stored.timing.lost > 0 && stored.timing.due > turn.now {
            turn.shift(row.clone(), stored.number, Timing { due: turn.now, ..stored.timing }, &stored.why);
        }
        Ok(())
    }
}
