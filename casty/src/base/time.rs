//! Points in time at the end of durations that users set, and times of day in their stored form.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::time::Instant;

/// Used instead of a longer duration. No wait lasts this long.
const LONGEST: Duration = Duration::from_secs(30 * 365 * 24 * 3_600);

/// The end of the year 9999, in [`millis`]. Later times count as this one.
pub(crate) const LATEST: u64 = 253_402_300_799_999;

/// Returns `start + after`, which overflows for very long durations. Durations of more than 30 years are shortened to 30 years.
pub(crate) fn saturating_add(start: Instant, after: Duration) -> Instant {
    start + after.min(LONGEST)
}

/// Returns the time after this duration, counted from now. Durations of more than 30 years are shortened to 30 years.
pub(crate) fn deadline(after: Duration) -> Instant {
    saturating_add(Instant::now(), after)
}

/// Returns a time as tables and archives have it: the whole milliseconds since 1970.
pub(crate) fn millis(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis().min(LATEST.into()) as u64)
}

pub(crate) fn time_of(millis: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(millis.min(LATEST))
}
