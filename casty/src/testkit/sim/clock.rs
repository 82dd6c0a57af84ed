//! The clock of a simulation.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

/// Returns the time of day at the start of a run: 2030-01-01, 00:00 UTC.
pub(super) fn start_of_run() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(1_893_456_000)
}

/// How far the clocks of two machines may differ.
pub(super) const CLOCK_AHEAD_MAX: Duration = Duration::from_secs(3_600);

/// The duration of one step. In each step the nodes run one after the other. Their messages arrive in a later step, so a node
/// cannot see what the others do in the same step.
pub(super) const STEP: Duration = Duration::from_millis(1);

/// The simulated time, which all nodes share. In addition, each node has its own clock.
#[derive(Debug, Default)]
pub(super) struct SimClock(AtomicU64);

impl SimClock {
    /// Returns the simulated time since the start of the run.
    pub(super) fn now(&self) -> Duration {
        Duration::from_micros(self.0.load(Ordering::Relaxed))
    }

    /// Advances the time by one step.
    pub(super) fn advance(&self) {
        self.0.fetch_add(STEP.as_micros() as u64, Ordering::Relaxed);
    }
}
