//! Passes the running attempts of flows to the node's [carrier](crate::entity::runner::carrier), and adopts those that a
//! node carries. That lets a group move or split without waiting for them, and without repeating them.
//!
//! The row of a carried attempt has a [`Mark`]. No runner starts the attempt again before it has removed that mark.

use std::io;

use tokio::sync::oneshot;

use super::{Firing, Phase, Reminders};
use crate::base::stable_hash_parts;
use crate::entity::orders::{Advice, CallEnd, CallReport, Mark};
use crate::entity::runner::carrier::{Carried, Progress};
use crate::entity::runner::turn::Turn;
use crate::entity::table::{EntityRow, RowName};
use crate::ledger::RunRow;

/// A mark is stored as the cause in its row: this text, followed by its number.
const MARKED: &str = "a try is still running on the previous leader, after handover ";

/// The part that a firing has in a handover.
pub(super) enum Handover {
    /// An earlier runner has marked the row.
    Adopted,
    /// This runner has passed the attempt on. The carrier waits until the sender is dropped.
    Marking {
        mark: Mark,
        _marked: oneshot::Sender<()>,
    },
    Marked,
}

impl Mark {
    /// Returns the mark in the cause of a row.
    pub(in crate::entity) fn of(why: &str) -> Option<Self> {
        u64::from_str_radix(why.strip_prefix(MARKED)?, 16).ok().map(Self)
    }

    fn cause(self) -> String {
        format!("{MARKED}{:x}", self.0)
    }
}

impl CallReport {
    /// Returns the answer to this report, given the committed row of its run.
    pub(in crate::entity::runner) fn advice(&self, stored: Option<&EntityRow>) -> Advice {
        let Some(stored) = stored.filter(|stored| self.is_awaited_by(stored)) else { return Advice::Drop };
        match RunRow::watched(&stored.content) {
            // The call has known the deadline of its run from its start.
            Some(run) if run.cut_at() == Some(0) => Advice::Cancel,
            Some(run) if run.is_interrupted() => Advice::Interrupt,
            _ => Advice::Continue,
        }
    }

    fn is_awaited_by(&self, stored: &EntityRow) -> bool {
        stored.number == self.number && Mark::of(&stored.why) == Some(self.mark)
    }
}

impl Firing {
    /// Takes the future of a call, or a copy of its result.
    pub(super) fn take_progress(&mut self) -> Option<Progress> {
        if !self.is_calling() {
            return None;
        }
        // The entity still gets the result, but the region may close before that is committed.
        if let Some(result) = &self.result {
            return Some(Progress::Ended(CallEnd::Answered(result.clone())));
        }
        match std::mem::replace(&mut self.phase, Phase::Carried { until: None }) {
            Phase::Running(call) => Some(Progress::Running(call)),
            other => {
                self.phase = other;
                None
            }
        }
    }
}

impl Reminders {
    /// Passes the attempts that run here to the node, and marks their rows.
    pub(in crate::entity::runner) fn hand_over(&mut self, turn: &mut Turn<'_>) -> io::Result<()> {
        for (row, firing) in &mut self.firings {
            // Only steps are carried, and this node's carrier may have this one already.
            if !firing.is_step || !matches!(firing.handover, None | Some(Handover::Adopted)) {
                continue;
            }
            let Some(progress) = firing.take_progress() else { continue };
            // Otherwise the run has moved on, and the firing is about to end.
            let Some(stored) = turn.table.entity_row(row)?.filter(|it| it.number == firing.number) else { continue };

            self.last_mark = stable_hash_parts(&[&self.last_mark.to_le_bytes()]);
            let mark = Mark(self.last_mark);
            let (sender, marked) = oneshot::channel();
            firing.handover = Some(Handover::Marking { mark, _marked: sender });

            // A handover is no crash, so the attempt must not count as lost.
            let timing = firing.unmarked.take().unwrap_or(stored.timing);
            turn.shift(row.clone(), firing.number, timing, &mark.cause());
            turn.carried.push(Carried { row: row.clone(), number: firing.number, mark, marked, progress });
        }
        Ok(())
    }

    /// Takes the commit of a mark. The carrier reports from now on, to this runner too if the group stays here.
    pub(super) fn marked(&mut self, row: &RowName, committed: Mark, turn: &Turn<'_>) {
        let Some(firing) = self.firings.get_mut(row) else { return };
        if !matches!(firing.handover, Some(Handover::Marking { mark, .. }) if mark == committed) {
            return;
        }
        firing.handover = Some(Handover::Marked);
        if let Phase::Carried { until } = &mut firing.phase {
            let until = *until.insert(turn.uptime + self.lease);
            self.waiting.insert((until, row.key()));
        }
    }

    /// Waits for the carrier of a marked row. The attempt is running already, so no pause or limit applies.
    pub(super) fn adopt(&mut self, row: RowName, stored: &EntityRow, turn: &Turn<'_>) {
        let until = turn.uptime + self.lease;
        self.waiting.insert((until, row.key()));
        self.lane(row.entity_type).has_steps = true;

        let firing = Firing {
            phase: Phase::Carried { until: Some(until) },
            is_step: true,
            handover: Some(Handover::Adopted),
            ..Firing::new(stored.number)
        };
        self.add_running(row, firing);
    }

    /// Adds a firing that has begun under another runner. It takes a place if one is free.
    pub(super) fn add_running(&mut self, row: RowName, mut firing: Firing) {
        firing.has_place = self.open.room(row.entity_type) > 0;
        if firing.has_place {
            self.open.take(row.entity_type, 1);
        }
        self.firings.insert(row, firing);
    }

    /// Takes the report of a carrier.
    pub(in crate::entity::runner) fn reported(
        &mut self,
        row: &RowName,
        report: CallReport,
        turn: &mut Turn<'_>,
    ) -> io::Result<()> {
        let Some(stored) = turn.table.entity_row(row)?.filter(|it| report.is_awaited_by(it)) else { return Ok(()) };
        if !self.firings.contains_key(row) {
            self.adopt(row.clone(), &stored, turn);
        }
        // In any other phase, this runner has the end already.
        let Some(Firing { phase: Phase::Carried { until }, .. }) = self.firings.get_mut(row) else { return Ok(()) };
        *until = Some(turn.uptime + self.lease);

        match report.end {
            Some(end) => self.take_end(row, stored.number, end, turn),
            None => Ok(()),
        }
    }

    /// Ends a firing whose future is gone, without counting a failure. If its row has a mark, that is removed first.
    pub(super) fn release(&mut self, row: &RowName, turn: &mut Turn<'_>) -> io::Result<()> {
        let Some(firing) = self.firings.get_mut(row) else { return Ok(()) };
        match turn.table.entity_row(row)? {
            Some(stored) if stored.number == firing.number && Mark::of(&stored.why).is_some() => {
                turn.unmark(row.clone(), stored.number, stored.timing);
                firing.phase = Phase::Moving(stored.timing);
            }
            other => self.end(row, other.as_ref()),
        }
        Ok(())
    }
}
