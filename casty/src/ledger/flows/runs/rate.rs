//! The `rate` of a flow: the runs of one entity begin with a pause between them.
//!
//! A run that gets its turn waits for its time, and no other run gets a turn meanwhile. The record of its first step
//! ends this wait, and the next pause counts from there. So the rate costs no commit of its own, and runs do not begin
//! in a burst after an outage or an operator's pause.

use serde::{Deserialize, Serialize};

use crate::ledger::flows::RunRow;
use crate::ledger::{CLOCK_TOLERANCE, RunRules};

const DAY: u128 = 86_400_000;

/// From this interval on, in milliseconds, rounding and late timers cost too little of the rate to make up for them.
const STRICT_INTERVAL: u64 = 250;

/// At shorter intervals, a run that begins up to this many milliseconds late does not delay the following ones.
const CATCH_UP: u64 = 50;

/// The wait of a run that has its turn, and may not begin yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pause {
    pub(in crate::ledger) until: u64,
    /// The milliseconds between two beginnings.
    pub(super) interval: u64,
}

/// The part of a queue that keeps its rate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Pace {
    /// The time before which no further run begins.
    pub(super) next: u64,
    /// Whether a run waits for that time.
    pub(super) is_paused: bool,
}

impl Pause {
    /// Returns whether a right clock can have set the time.
    pub(in crate::ledger) fn is_plausible(self, now: u64) -> bool {
        self.until <= now.saturating_add(self.interval) + 2 * CLOCK_TOLERANCE.as_millis() as u64
    }

    pub(super) fn is_over(self, now: u64) -> bool {
        self.until <= now || !self.is_plausible(now)
    }
}

impl Pace {
    /// Takes a run that gets its turn. It gets a pause even if its time has come, because it may fire much later.
    pub(super) fn admit(&mut self, interval: u64, now: u64) -> Pause {
        self.is_paused = true;
        // A deploy may have raised the rate.
        Pause { until: self.next.clamp(now, now.saturating_add(interval)), interval }
    }

    /// Notes that the waiting run begins now, and sets the time of the next one.
    pub(super) fn begin(&mut self, rules: Option<RunRules>, now: u64) {
        self.is_paused = false;
        self.next = match rules {
            Some(RunRules { interval: Some(..STRICT_INTERVAL), runs_per_day: Some(runs), .. }) => {
                let is_on_schedule = now.checked_sub(self.next).is_some_and(|late| late <= CATCH_UP);
                let began = if is_on_schedule { self.next } else { now };
                began + interval_at(began, runs)
            }
            Some(RunRules { interval: Some(interval), .. }) => now.saturating_add(interval),
            // A deploy has removed the rate.
            _ => now,
        };
    }
}

/// Returns the whole milliseconds from a run at this time to the next. They vary, so that their average is exact.
fn interval_at(time: u64, runs_per_day: u64) -> u64 {
    let runs = u128::from(runs_per_day);
    let slot = (u128::from(time) * runs).div_ceil(DAY);
    ((slot + 1) * DAY / runs - slot * DAY / runs) as u64
}

impl RunRow {
    /// Returns the pause of a run that waits for the rate of its flow.
    pub(in crate::ledger) fn pause(&self) -> Option<Pause> {
        let course = self.course()?;
        if course.undoing.is_some() { None } else { course.pause }
    }
}
