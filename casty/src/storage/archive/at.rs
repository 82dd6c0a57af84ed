//! Points and timelines, and the ways in which an operator names them.

use std::fmt;
use std::str::FromStr;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::base::{label, millis, time_of};

/// The history of one cluster in an archive. A restored cluster begins a new one. Its text has 16 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct TimelineId(pub(crate) u64);

/// The id of a point, such as `4711-9f3c2a7be01d44c8`. No other point of any timeline has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct PointId {
    pub(crate) number: u64,
    /// It is random, so two archivers never write the same object.
    pub(crate) token: u64,
}

/// A restore point: the state of all groups at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Point {
    /// Its id.
    pub id: PointId,
    /// Its moment by the clock of the cluster, in milliseconds since 1970.
    pub time_ms: u64,
}

/// Selects a point. It parses from `latest`, from the id of a point, and from a time with a zone, such as `2026-12-30T14:04Z` or
/// `2026-12-30 15:04:30+01:00`. A time without a date is one of today in its zone, and must have passed. A duration, such as `10m`, means that long ago, and the
/// name of a backup means its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
#[non_exhaustive]
pub enum At {
    /// The newest point.
    Latest,
    /// The last point at or before this time.
    Time(SystemTime),
    /// This point.
    Point(PointId),
}

/// The error of a text that names no time, point or timeline.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot read `{}`: expected {expected}", label(.text))]
pub struct AtError {
    text: String,
    expected: &'static str,
}

impl Point {
    /// Returns its moment.
    pub fn time(&self) -> SystemTime {
        time_of(self.time_ms)
    }
}

/// Writes a time so that [`At`] reads it back.
pub(crate) fn shown_time(time_ms: u64) -> impl fmt::Display {
    humantime::format_rfc3339_millis(time_of(time_ms))
}

pub(super) fn token_in(text: &str) -> Option<u64> {
    u64::from_str_radix(text, 16).ok().filter(|_| text.len() == 16)
}

fn time_in(text: &str, now: SystemTime) -> Option<SystemTime> {
    let text = Some(text.to_ascii_uppercase()).filter(|text| text.is_ascii())?;
    let (local, offset) =
        match text.strip_suffix('Z').or_else(|| text.strip_suffix("UTC")).or_else(|| text.strip_suffix("GMT")) {
            Some(local) => (local, 0),
            None => {
                let (local, zone) = text.split_at(text.rfind(['+', '-'])?);
                (local, offset_in(zone)?)
            }
        };
    let today = shown_time(millis(now).checked_add_signed(offset)?).to_string();
    let local = local.trim_end();
    let text_has_date = local.contains(['T', ' ']);
    let (day, mut clock) = match local.split_once(['T', ' ']) {
        // The name of a backup has hyphens instead of colons.
        Some((day, clock)) if clock.split('-').map(str::len).eq([2; 3]) => (day, clock.replace('-', ":")),
        Some((day, clock)) => (day, clock.to_owned()),
        None => (today.split_once('T')?.0, local.to_owned()),
    };
    if clock.find(':') == Some(1) {
        clock.insert(0, '0');
    }
    // The library would ignore a second zone.
    if !clock.bytes().all(|byte| byte.is_ascii_digit() || b":.".contains(&byte)) {
        return None;
    }
    let seconds = if clock.len() == "14:04".len() { ":00" } else { "" };
    let local = humantime::parse_rfc3339(&format!("{day}T{clock}{seconds}Z")).ok()?;
    let time = time_of(millis(local).checked_add_signed(-offset)?);

    // Shortly after midnight, such a time is meant to be one of yesterday.
    let is_later_today = time > now && !text_has_date;
    (!is_later_today).then_some(time)
}

/// Reads a duration before now, such as `10m` or `1h 30m ago`.
fn ago_in(text: &str, now: SystemTime) -> Option<SystemTime> {
    let text = text.strip_suffix("ago").unwrap_or(text).trim_end();
    if text.is_empty() {
        return None;
    }

    let mut sum_ms = 0_u64;
    // The library would read `1 30s` as 130 seconds, and `10M` as months, and can panic when it adds large terms.
    for term in text.as_bytes().chunk_by(|one, next| !next.is_ascii_digit() || one.is_ascii_digit() || *one == b'.') {
        let term =
            str::from_utf8(term).ok().filter(|term| !term.contains('M') && term.contains(char::is_alphabetic))?;
        sum_ms = sum_ms.checked_add(humantime::parse_duration(term).ok()?.as_millis().try_into().ok()?)?;
    }
    millis(now).checked_sub(sum_ms).map(time_of)
}

/// Returns the milliseconds of an offset such as `+01`, `-0530` or `+01:00`.
fn offset_in(zone: &str) -> Option<i64> {
    let (sign, digits) = zone.split_at(1);
    let (hours, minutes) = digits.split_at_checked(2)?;
    let minutes = if minutes.is_empty() { "00" } else { minutes.strip_prefix(':').unwrap_or(minutes) };
    let hours = hours.parse::<i64>().ok().filter(|hours| *hours < 24)?;
    let minutes = minutes.parse::<i64>().ok().filter(|number| *number < 60 && minutes.len() == 2)?;
    Some((60 * hours + minutes) * if sign == "-" { -60_000 } else { 60_000 })
}

impl FromStr for TimelineId {
    type Err = AtError;

    fn from_str(text: &str) -> Result<Self, AtError> {
        let expected = "the 16 digits of a timeline, which `casty archive list` shows";
        token_in(text.trim()).map(Self).ok_or_else(|| AtError { text: text.to_owned(), expected })
    }
}

impl FromStr for PointId {
    type Err = AtError;

    fn from_str(text: &str) -> Result<Self, AtError> {
        let id = |(number, token): (&str, &str)| Some(Self { number: number.parse().ok()?, token: token_in(token)? });
        let expected = "the id of a point, such as `4711-9f3c2a7be01d44c8`";
        text.trim().split_once('-').and_then(id).ok_or_else(|| AtError { text: text.to_owned(), expected })
    }
}

impl FromStr for At {
    type Err = AtError;

    fn from_str(text: &str) -> Result<Self, AtError> {
        let text = text.trim();
        if text.eq_ignore_ascii_case("latest") {
            return Ok(Self::Latest);
        }
        if let Ok(id) = text.parse() {
            return Ok(Self::Point(id));
        }
        let expected = "a time with its zone, such as `2026-12-30T14:04Z` or, if it has passed today, `15:04+01:00`, a duration such as `10m`, the id of a point, or `latest`";
        let now = SystemTime::now();
        time_in(text, now)
            .or_else(|| ago_in(text, now))
            .map(Self::Time)
            .ok_or_else(|| AtError { text: text.to_owned(), expected })
    }
}

impl fmt::Display for TimelineId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Display for PointId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:016x}", self.number, self.token)
    }
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", self.id, shown_time(self.time_ms))
    }
}

impl fmt::Display for At {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Latest => f.write_str("latest"),
            Self::Time(time) => write!(f, "{}", shown_time(millis(*time))),
            Self::Point(id) => write!(f, "{id}"),
        }
    }
}

impl From<Point> for At {
    fn from(point: Point) -> Self {
        Self::Point(point.id)
    }
}

/// Lets serde use the texts. Many readers of JSON would round the numbers.
macro_rules! as_text {
    ($($type:ty),*) => {$(
        impl From<$type> for String {
            fn from(value: $type) -> Self {
                value.to_string()
            }
        }

        impl TryFrom<String> for $type {
            type Error = AtError;

            fn try_from(text: String) -> Result<Self, AtError> {
                text.parse()
            }
        }
    )*};
}

as_text!(TimelineId, PointId, At);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_needs_a_zone_and_may_lack_its_date_and_its_seconds() {
        let now = humantime::parse_rfc3339("2026-12-30T23:30:00Z").unwrap();
        let read = |text| time_in(text, now).map(|time| At::Time(time).to_string());
        for text in ["2026-12-30T14:04Z", "2026-12-30 15:04:00+01:00", "14:04z", "08:34-0530", "14:04:00.000 UTC"] {
            assert_eq!(read(text).as_deref(), Some("2026-12-30T14:04:00.000Z"), "{text}");
        }
        for text in ["9:04-05", "2026-12-30 9:04:00-05:00", "14:04 GMT", "2026-12-30T14-04-00Z"] {
            assert_eq!(read(text).as_deref(), Some("2026-12-30T14:04:00.000Z"), "{text}");
        }
        assert_eq!(read("00:10+01").as_deref(), Some("2026-12-30T23:10:00.000Z"));
        for text in
            ["14:04", "2026-12-30T14:04", "2026-12-10", "2026-02-30T14:04Z", "14:04+1", "14:04+01:00Z", "é-", ""]
        {
            assert_eq!(read(text), None, "{text}");
        }
    }

    #[test]
    fn a_time_without_a_date_must_have_passed() {
        let now = humantime::parse_rfc3339("2026-12-31T00:10:00Z").unwrap();
        let is_read = |text| time_in(text, now).is_some();
        assert_eq!(["23:50Z", "00:11 UTC", "01:11+01"].map(is_read), [false; 3]);
        assert_eq!(["00:10Z", "23:05-01", "2026-12-31T23:50Z"].map(is_read), [true; 3]);
    }

    #[test]
    fn a_duration_means_that_long_ago() {
        let now = humantime::parse_rfc3339("2026-12-30T15:34:00Z").unwrap();
        let read = |text| ago_in(text, now).map(|time| At::Time(time).to_string());
        for text in ["90m", "1h 30m", "1.5h ago", "90 minutes ago"] {
            assert_eq!(read(text).as_deref(), Some("2026-12-30T14:04:00.000Z"), "{text}");
        }
        for text in ["10", "0", "10M", "1 30s", "ago", "", "99y", "-5m", "14:04"] {
            assert_eq!(read(text), None, "{text}");
        }
    }
}
