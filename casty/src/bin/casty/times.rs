//! The parsers of all options that take a duration or a time in the past.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use casty::archive::{At, AtError};
use casty::config::parse::{self, ParseError};

/// Why the value of an option was rejected. clap prints the option and the value.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TimeError {
    #[error(
        "expected a duration such as `2h`, or a time with its zone such as `2026-12-30T14:04Z`; a time needs its date unless it has \
         passed today"
    )]
    NotATime,
    #[error(
        "expected a time with its zone such as `2026-12-30T14:04Z`, the id of a restore point, or `latest`; a time needs its date \
         unless it has passed today"
    )]
    NotAPoint,
    #[error(
        "this command deletes data and takes no duration, because `6m` means minutes and is easily mistaken for \
         months; give a time with its zone such as `2026-12-30T14:04Z`, or the id of a restore point"
    )]
    Relative,
    #[error("expected a whole number of seconds, such as `90s` or `2m`")]
    NotSeconds,
}

/// Parses a duration. A number without a unit means seconds.
pub(crate) fn duration(text: &str) -> Result<Duration, ParseError> {
    text.parse().map(Duration::from_secs).or_else(|_| parse::duration(text))
}

/// Parses a [`duration`] into whole seconds.
pub(crate) fn seconds(text: &str) -> Result<u64, TimeError> {
    match duration(text) {
        Ok(duration) if duration.subsec_nanos() == 0 => Ok(duration.as_secs()),
        _ => Err(TimeError::NotSeconds),
    }
}

/// Parses a time in the past: a duration before now, a time with its zone, or the name of a backup.
pub(crate) fn past(text: &str) -> Result<SystemTime, TimeError> {
    match point(text) {
        Ok(At::Time(time)) => Ok(time),
        _ => Err(TimeError::NotATime),
    }
}

/// Parses a time like [`past`], or a number of seconds before now, for the options that were released with that form.
pub(crate) fn past_or_seconds(text: &str) -> Result<SystemTime, TimeError> {
    duration(text).map(before_now).or_else(|_| past(text))
}

/// Parses a time like [`past`], the id of a restore point, or `latest`.
pub(crate) fn point(text: &str) -> Result<At, AtError> {
    match ago(text) {
        Some(duration) => Ok(At::Time(before_now(duration))),
        None => text.parse(),
    }
}

/// Parses a restore point like [`point`], but rejects a duration.
pub(crate) fn absolute_point(text: &str) -> Result<At, TimeError> {
    if ago(text).is_some() {
        return Err(TimeError::Relative);
    }
    text.parse().map_err(|_| TimeError::NotAPoint)
}

/// Returns a time in milliseconds since 1970, as the admin service expects it.
pub(crate) fn millis(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}

fn ago(text: &str) -> Option<Duration> {
    let text = text.trim();
    let text = text.strip_suffix("ago").unwrap_or(text);
    // A bare number could be a Unix time, or the first half of a restore point's id.
    if !text.contains(char::is_alphabetic) {
        return None;
    }
    parse::duration(text).ok()
}

fn before_now(duration: Duration) -> SystemTime {
    SystemTime::now().checked_sub(duration).unwrap_or(UNIX_EPOCH).max(UNIX_EPOCH)
}
