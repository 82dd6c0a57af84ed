//! Times of day, as tables have them.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// A node uses its own clock while it is this close to the time of the cluster.
pub(crate) const CLOCK_TOLERANCE: Duration = Duration::from_millis(50);

/// The end of the year 9999, in [`millis`]. Later times count as this one.
pub(super) const LATEST: u64 = 253_402_300_799_999;

/// Returns a time as tables have it: the whole milliseconds since 1970.
pub(crate) fn millis(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis().min(LATEST.into()) as u64)
}

pub(crate) fn time_of(millis: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(millis.min(LATEST))
}
