//! The sort keys of `jiff`.

use jiff::civil::{Date, DateTime, Time};
use jiff::{SignedDuration, Timestamp};

stored_as!(Date, "JiffDate", (i16, i8, i8), |date| (date.year(), date.month(), date.day()), |(year, month, day)| {
    Self::new(year, month, day).ok()
});

stored_as!(
    Time,
    "JiffTime",
    (i8, i8, i8, i32),
    |time| (time.hour(), time.minute(), time.second(), time.subsec_nanosecond()),
    |(hour, minute, second, nanos)| Self::new(hour, minute, second, nanos).ok()
);

stored_as!(DateTime, "JiffDateTime", (Date, Time), |at| (at.date(), at.time()), |(date, time)| {
    Some(Self::from_parts(date, time))
});

stored_as!(Timestamp, "JiffInstant", i128, |at| at.as_nanosecond(), |nanos| Self::from_nanosecond(nanos).ok());

stored_as!(SignedDuration, "JiffDuration", (i64, i32), |duration| (duration.as_secs(), duration.subsec_nanos()), |(
    seconds,
    nanos,
)| {
    Self::from_secs(seconds).checked_add(Self::new(0, nanos))
});
