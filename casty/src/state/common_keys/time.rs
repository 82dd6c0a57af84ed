//! The sort keys of `time`.

use time::{Date, Duration, OffsetDateTime, PrimitiveDateTime, Time, UtcDateTime, UtcOffset};

stored_as!(Date, "TimeDate", i32, Self::to_julian_day, |day| Self::from_julian_day(day).ok());

stored_as!(Time, "TimeTime", (u8, u8, u8, u32), Self::as_hms_nano, |(hour, minute, second, nanos)| {
    Self::from_hms_nano(hour, minute, second, nanos).ok()
});

stored_as!(PrimitiveDateTime, "TimeDateTime", (Date, Time), |at| (at.date(), at.time()), |(date, time)| {
    Some(Self::new(date, time))
});

stored_as!(UtcDateTime, "TimeUtc", i128, Self::unix_timestamp_nanos, |nanos| {
    Self::from_unix_timestamp_nanos(nanos).ok()
});

// Equal instants are one key, so the offset is not stored.
stored_as!(OffsetDateTime, "TimeInstant", i128, Self::unix_timestamp_nanos, instant);

stored_as!(
    Duration,
    "TimeDuration",
    (i64, i32),
    |duration| (duration.whole_seconds(), duration.subsec_nanoseconds()),
    |(seconds, nanos)| Self::seconds(seconds).checked_add(Self::nanoseconds(nanos.into()))
);

fn instant(nanos: i128) -> Option<OffsetDateTime> {
    if let Ok(at) = OffsetDateTime::from_unix_timestamp_nanos(nanos) {
        return Some(at);
    }
    // The first and the last hours of the calendar exist only with an offset. The largest offset reaches all of them.
    let largest = UtcOffset::from_hms(25, 59, 59).ok()?;
    let offset = if nanos < 0 { largest } else { -largest };
    let local = nanos + i128::from(offset.whole_seconds()) * 1_000_000_000;
    Some(OffsetDateTime::from_unix_timestamp_nanos(local).ok()?.replace_offset(offset))
}
