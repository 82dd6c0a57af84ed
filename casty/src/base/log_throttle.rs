//! Keeps a frequent event from flooding the log.

use std::time::Duration;

use tokio::time::Instant;

const PERIOD: Duration = Duration::from_secs(10);

/// Lets the log show one event of a kind in each [`PERIOD`], and counts the others.
#[derive(Default)]
pub(crate) struct LogThrottle {
    logged: Option<Instant>,
    not_logged: u64,
}

impl LogThrottle {
    /// Takes one or more events. If the first one may be logged, returns how many were left out before it.
    pub(crate) fn admit(&mut self, events: u64) -> Option<u64> {
        self.admit_each(PERIOD, events)
    }

    /// Like [`admit`](Self::admit), with another period.
    pub(crate) fn admit_each(&mut self, period: Duration, events: u64) -> Option<u64> {
        if self.logged.is_some_and(|logged| logged.elapsed() < period) {
            self.not_logged += events;
            return None;
        }
        self.logged = Some(Instant::now());
        Some(std::mem::replace(&mut self.not_logged, events - 1))
    }
}
