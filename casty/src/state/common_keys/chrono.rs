//! The sort keys of `chrono`.

use chrono::{DateTime, Datelike, FixedOffset, NaiveDate, NaiveDateTime, NaiveTime, TimeDelta, Timelike, Utc};

stored_as!(NaiveDate, "ChronoDate", i32, |date| date.num_days_from_ce(), Self::from_num_days_from_ce_opt);

// A leap second has more than a billion nanoseconds. Only `with_nanosecond` accepts that after any second.
stored_as!(NaiveTime, "ChronoTime", (u32, u32), |time| (time.num_seconds_from_midnight(), time.nanosecond()), |(
    seconds,
    nanos,
)| {
    Self::from_num_seconds_from_midnight_opt(seconds, 0)?.with_nanosecond(nanos)
});

stored_as!(NaiveDateTime, "ChronoDateTime", (NaiveDate, NaiveTime), |at| (at.date(), at.time()), |(date, time)| {
    Some(date.and_time(time))
});

stored_as!(DateTime<Utc>, "ChronoInstant", NaiveDateTime, |at| at.naive_utc(), |at| Some(at.and_utc()));

// Equal instants are one key, so the offset is not stored.
stored_as!(DateTime<FixedOffset>, "ChronoInstant", DateTime<Utc>, |at| at.to_utc(), |at| Some(at.fixed_offset()));

stored_as!(TimeDelta, "ChronoDuration", (i64, i32), |delta| (delta.num_seconds(), delta.subsec_nanos()), |(
    seconds,
    nanos,
)| {
    Self::try_seconds(seconds)?.checked_add(&Self::nanoseconds(nanos.into()))
});
