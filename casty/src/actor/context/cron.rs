//! The constructor of [`When`] that reads the clock, which the ledger never does.

use std::time::SystemTime;

use crate::ledger::{CronError, When};

impl When {
    /// Fires at the times of a cron pattern in an IANA time zone, for example `"0 9 * * 1-5"` in `"Europe/Berlin"`. If several times have
    /// passed, the reminder fires once for them.
    ///
    /// Requires the feature `cron`.
    ///
    /// A pattern has five fields, from the minute to the day of the week. With six, the first one is the second. When the clocks of
    /// the zone change, a fixed time that is left out fires at the end of the gap, and one that is repeated fires once.
    ///
    /// # Errors
    ///
    /// Fails if the pattern is malformed or never matches again, or if the zone is unknown.
    pub fn cron(pattern: &str, zone: &str) -> Result<Self, CronError> {
        Self::of_cron(pattern, zone, SystemTime::now())
    }
}
