//! The `rate` of a flow: the runs of one entity begin with a pause between them.
//!
//! A run that gets its turn too early waits for its time, and no other run gets a turn meanwhile. The next pause counts from the record
//! that ends this wait. So the runs do not begin in a burst after an outage.

use serde::{Deserialize, Serialize};

use crate::ledger::CLOCK_TOLERANCE;
use crate::ledger::flows::RunRow;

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
    /// Takes a run that gets its turn. Returns its pause, unless it may begin now.
    pub(super) fn admit(&mut self, interval: u64, now: u64) -> Option<Pause> {
        if self.next <= now {
            self.begin(interval, now);
            return None;
        }
        self.is_paused = true;
        // A deploy may have raised the rate.
        Some(Pause { until: self.next.min(now.saturating_add(interval)), interval })
    }

    pub(super) fn begin(&mut self, interval: u64, now: u64) {
        *self = Self { next: now.saturating_add(interval), is_paused: false };
    }
}

impl RunRow {
    /// Returns the pause of a run that waits for the rate of its flow.
    pub(in crate::ledger) fn pause(&self) -> Option<Pause> {
        let course = self.course()?;
        if course.undoing.is_some() { None } else { course.pause }
    }
}
