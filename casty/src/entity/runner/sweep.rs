//! Brings back the retries of reminders that were planned while the time of the cluster was ahead.
//!
//! An agenda would not see such a row before its time. So a sweep reads the keys of all later rows: when the runner starts, and whenever
//! the time goes back.

use std::io;
use std::time::Duration;

use super::turn::{Turn, longest_delay};
use crate::actor::stored::Space;
use crate::entity::table::{RowName, Timing, order_prefix};

/// The pause between two pages.
const PAGE_PERIOD: Duration = Duration::from_millis(20);

/// Clocks that differ by less count as equal.
const TOLERANCE: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Sweep {
    /// The latest time at which the runner seemed to have started, since the last sweep began.
    started_at: Option<u64>,
    /// The first key of the next page, and the uptime at which it is read.
    next: Option<(Vec<u8>, u64)>,
}

impl Sweep {
    /// Reads a page if one is due. Returns the time of the next one.
    pub(super) fn run(&mut self, turn: &mut Turn<'_>) -> io::Result<Option<u64>> {
        let prefix = order_prefix(Space::Reminders);
        let tolerance = TOLERANCE.as_millis() as u64;
        let started_at = turn.now.saturating_sub(turn.uptime);
        // The uptime never jumps, so an earlier start shows that the time of the cluster has gone back.
        if self.started_at.is_none_or(|earlier| started_at + tolerance < earlier) {
            self.started_at = Some(started_at);
            self.next = Some(([&prefix[..], &turn.now.to_be_bytes()].concat(), turn.uptime));
        }
        self.started_at = self.started_at.max(Some(started_at));
        if let Some((from, _)) = self.next.take_if(|(_, at)| *at <= turn.uptime) {
            let (keys, next) = turn.table.keys(&prefix, &from)?;
            self.next = next.map(|next| (next, turn.uptime + PAGE_PERIOD.as_millis() as u64));
            for (name, timing) in keys.iter().filter_map(|key| RowName::of_order_key(Space::Reminders, key)) {
                let latest = turn.now + longest_delay(timing);
                // Only retries are brought back. Any other reminder has the time that its handler has set.
                if (timing.failed > 0 || timing.lost > 0)
                    && timing.due > latest + tolerance
                    && let Some(row) = turn.table.entity_row(&name)?.filter(|row| row.timing == timing)
                {
                    turn.shift(name, row.number, Timing { due: latest, ..timing }, &row.why);
                }
            }
        }
        Ok(self.next.as_ref().map(|(_, at)| turn.time_of(*at)))
    }
}
