//! The times of cron patterns.

use croner::parser::{CronParser, FixedTimeRule};
use jiff::Timestamp;
use jiff::tz::TimeZoneDatabase;

use crate::base::{label, line};

/// Why [`When::cron`](super::When::cron) has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CronError {
    /// The pattern cannot be parsed.
    #[error("cannot parse the cron pattern `{}`: {}; write it like `0 9 * * 1-5`", label(.pattern), line(.reason))]
    Pattern {
        /// The pattern.
        pattern: String,
        /// The cause.
        reason: String,
    },
    /// The program does not know the time zone.
    #[error("cannot find the time zone `{}`; use a name like `Europe/Berlin` or `UTC`", label(.zone))]
    Zone {
        /// The name of the zone.
        zone: String,
    },
    /// No time in the future matches the pattern.
    #[error("the cron pattern `{}` never matches again; check its day and month", label(.pattern))]
    NoTime {
        /// The pattern.
        pattern: String,
    },
}

/// Returns the first time of a pattern after `after`. Times are in milliseconds since 1970.
pub(super) fn next(pattern: &str, zone: &str, after: u64) -> Result<u64, CronError> {
    // With the default rule, `30 2,14 * * *` would lose a run in spring, and have one twice in autumn.
    let parser = CronParser::builder().fixed_time_rule(FixedTimeRule::NoWildcard).build();
    let malformed = |error: croner::errors::CronError| CronError::Pattern {
        pattern: pattern.to_owned(),
        reason: error.to_string(),
    };
    let cron = parser.parse(pattern).map_err(malformed)?;
    // The zones of the program are the same on all nodes, unlike those of their machines.
    let zone = TimeZoneDatabase::bundled().get(zone).map_err(|_| CronError::Zone { zone: zone.to_owned() })?;
    let after = i64::try_from(after / 1_000).ok().and_then(|second| Timestamp::from_second(second).ok());
    let next = after.and_then(|after| cron.find_next_occurrence(&after.to_zoned_datetime(zone), false).ok());
    let next = next.and_then(|next| u64::try_from(next.timestamp().as_millisecond()).ok());
    next.ok_or_else(|| CronError::NoTime { pattern: pattern.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the times after `from` in UTC, as `MM-DD hh:mm`.
    fn times<const COUNT: usize>(pattern: &str, from: &str) -> [String; COUNT] {
        let mut time = from.parse::<Timestamp>().unwrap().as_millisecond() as u64;
        std::array::from_fn(|_| {
            time = next(pattern, "Europe/Berlin", time).unwrap();
            Timestamp::from_millisecond(time as i64).unwrap().strftime("%m-%d %H:%M").to_string()
        })
    }

    #[test]
    fn a_fixed_time_fires_once_on_the_days_on_which_clocks_change() {
        assert_eq!(times("30 2,14 * * *", "2030-03-30T20:00Z"), ["03-31 01:00", "03-31 12:30", "04-01 00:30"]);
        assert_eq!(times("30 2,14 * * *", "2030-10-26T20:00Z"), ["10-27 00:30", "10-27 13:30", "10-28 01:30"]);
        assert_eq!(times("30 2 * * *", "2030-10-27T01:10Z"), ["10-28 01:30"], "a late firing in the repeated hour");
        assert_eq!(times("0 * * * *", "2030-10-26T23:30Z"), ["10-27 00:00", "10-27 01:00", "10-27 02:00"]);
        assert_eq!(times("0 9 * * 1-5", "2030-01-04T08:00:00.5Z"), ["01-07 08:00"]);
    }

    #[test]
    fn errors_name_the_pattern_or_the_zone() {
        assert!(matches!(next("0 25 * * *", "UTC", 0), Err(CronError::Pattern { .. })));
        assert!(matches!(next("0 9 * * *", "Europe/Atlantis", 0), Err(CronError::Zone { .. })));
        assert!(matches!(next("0 9 30 2 *", "UTC", 0), Err(CronError::NoTime { .. })));
    }
}
