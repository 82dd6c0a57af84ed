//! The times at which a reminder fires.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

/// The shortest period of a reminder.
const PERIOD_MIN: Duration = Duration::from_secs(1);

/// The end of the year 9999, in [`millis`]. Later times count as this one.
const LATEST: u64 = 253_402_300_799_999;

/// When a [reminder](crate::Ctx::remind) fires. Times are rounded up to milliseconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct When(Rule);

/// Numbers are in milliseconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Rule {
    At(u64),
    After(u64),
    Every(u64),
    Cron { pattern: String, zone: String },
}

impl When {
    /// Fires once, as soon as the current handler is committed.
    pub fn now() -> Self {
        Self(Rule::After(0))
    }

    /// Fires once, when [`Ctx::now`](crate::Ctx::now) has reached this time.
    pub fn at(time: SystemTime) -> Self {
        Self(Rule::At(rounded_up(time.duration_since(UNIX_EPOCH).unwrap_or_default())))
    }

    /// Fires once, this long after the reminder is set.
    pub fn after(delay: Duration) -> Self {
        Self(Rule::After(rounded_up(delay)))
    }

    /// Fires with this period, the first time after one period. A handler that sets a period below one second is undone.
    ///
    /// The times do not drift. If several have passed, for example while all nodes were down, the reminder fires once for them.
    pub fn every(period: Duration) -> Self {
        Self(Rule::Every(rounded_up(period)))
    }

    /// Fires at the times of a cron pattern in an IANA time zone, for example `"0 9 * * 1-5"` in `"Europe/Berlin"`. If several times have
    /// passed, the reminder fires once for them.
    ///
    /// A pattern has five fields, from the minute to the day of the week. With six, the first one is the second. When the clocks of
    /// the zone change, a fixed time that is left out fires at the end of the gap, and one that is repeated fires once.
    ///
    /// # Errors
    ///
    /// Fails if the pattern is malformed or never matches again, or if the zone is unknown.
    #[cfg(feature = "cron")]
    pub fn cron(pattern: &str, zone: &str) -> Result<Self, super::CronError> {
        super::cron::next(pattern, zone, millis(SystemTime::now()))?;
        Ok(Self(Rule::Cron { pattern: pattern.to_owned(), zone: zone.to_owned() }))
    }

    /// Returns whether the reminder fires more than once.
    pub(crate) fn repeats(&self) -> bool {
        matches!(self.0, Rule::Every(_) | Rule::Cron { .. })
    }

    /// Returns the first time of a reminder that is set `now`, in [`millis`].
    pub(crate) fn first(&self, now: SystemTime) -> Result<u64, String> {
        let from = rounded_up(now.duration_since(UNIX_EPOCH).unwrap_or_default());
        match self.0 {
            Rule::At(time) => Ok(time.min(LATEST)),
            Rule::After(0) => Ok(millis(now)),
            Rule::Every(period) if period < rounded_up(PERIOD_MIN) => Err(format!(
                "cannot set a reminder: its period is {period} ms, and the shortest is {PERIOD_MIN:?}; use `ctx.every` for short periods"
            )),
            Rule::After(delay) | Rule::Every(delay) => Ok(from.saturating_add(delay).min(LATEST)),
            Rule::Cron { .. } => self
                .next(0, millis(now))?
                .ok_or_else(|| "cannot set a reminder: its cron pattern never matches again".to_owned()),
        }
    }

    /// Returns the first regular time after both the `planned` one and `now`, if there is one.
    pub(crate) fn next(&self, planned: u64, now: u64) -> Result<Option<u64>, String> {
        match &self.0 {
            Rule::At(_) | Rule::After(_) => Ok(None),
            Rule::Every(period) => {
                let periods = now.saturating_sub(planned).checked_div(*period).map(|passed| passed + 1);
                Ok(periods.map(|periods| planned.saturating_add(periods * period)).filter(|next| *next <= LATEST))
            }
            #[cfg(feature = "cron")]
            Rule::Cron { pattern, zone } => match super::cron::next(pattern, zone, planned.max(now)) {
                Ok(next) => Ok(Some(next)),
                Err(super::CronError::NoTime { .. }) => Ok(None),
                Err(error) => Err(error.to_string()),
            },
            #[cfg(not(feature = "cron"))]
            Rule::Cron { .. } => Err("the program lacks the feature `cron` of casty".to_owned()),
        }
    }
}

/// Returns a time as tables have it: the whole milliseconds since 1970.
pub(crate) fn millis(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis().min(LATEST.into()) as u64)
}

pub(crate) fn time_of(millis: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(millis.min(LATEST))
}

fn rounded_up(time: Duration) -> u64 {
    time.as_nanos().div_ceil(1_000_000).min(LATEST.into()) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_does_not_drift_and_missed_times_count_once() {
        let every = When::every(Duration::from_secs(10));
        assert_eq!(every.first(time_of(5_000)), Ok(15_000));
        let next = [14_000, 15_000, 15_300, 25_000, 99_000].map(|now| every.next(15_000, now).unwrap().unwrap());
        assert_eq!(next, [25_000, 25_000, 25_000, 35_000, 105_000]);
        assert!(When::every(Duration::from_millis(999)).first(UNIX_EPOCH).is_err());
    }

    #[test]
    fn no_time_is_rounded_down_or_overflows() {
        let now = time_of(5_000) + Duration::from_nanos(1);
        assert_eq!(When::at(now).first(now), Ok(5_001));
        assert_eq!(When::after(Duration::from_nanos(1)).first(now), Ok(5_002));
        assert_eq!(When::at(UNIX_EPOCH - Duration::from_secs(1)).first(now), Ok(0));
        assert_eq!(When::after(Duration::MAX).first(now), Ok(LATEST));
        assert_eq!(When::every(Duration::MAX).next(LATEST, LATEST), Ok(None));
    }
}
