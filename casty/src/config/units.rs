//! Reads durations, sizes, numbers and switches in their usual spellings.

use std::time::Duration;

use humantime::{DurationError, parse_duration};
use serde::{Deserialize, Deserializer, de};

use crate::base::label;

/// A number of bytes in a [section](super::Settings::section): `4096`, `"4KiB"` or `"1.5 MB"`. A `kB` has 1,000 bytes, and a `KiB`
/// has 1,024.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Size(pub u64);

impl<'de> Deserialize<'de> for Size {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = size(&String::deserialize(deserializer)?);
        bytes
            .map(Self)
            .ok_or_else(|| de::Error::invalid_value(de::Unexpected::Unit, &"a size, such as `4KiB` or `1.5MB`"))
    }
}

pub(super) fn size(text: &str) -> Option<u64> {
    let text = text.trim().to_lowercase().replace('_', "").replace("bytes", "b").replace("byte", "b");
    if !text.contains(char::is_alphabetic) && text.contains('.') {
        // The dot of `4.096` probably separates thousands, and the library would read 4 bytes.
        return None;
    }

    // The library returns the largest number for all larger ones.
    text.parse::<bytesize::ByteSize>().ok().map(|size| size.0).filter(|bytes| *bytes < u64::MAX)
}

/// The spellings that the errors about a duration suggest.
#[derive(Clone, Copy)]
struct Advice {
    unit: &'static str,
    instead_of_m: &'static str,
    examples: &'static str,
}

pub(super) fn duration(text: &str) -> Result<Duration, String> {
    duration_with(text, Advice { unit: "s", instead_of_m: "`min`", examples: "`250ms`, `1.5s`, `10m` or `1h 30m`" })
}

/// Reads how long something is kept. Somebody who followed the usual advice would delete a history.
pub(super) fn retention(text: &str) -> Result<Duration, String> {
    duration_with(text, Advice { unit: "d", instead_of_m: "days, such as `90d`", examples: "`7d` or `90d`" })
}

fn duration_with(text: &str, Advice { unit, instead_of_m, examples }: Advice) -> Result<Duration, String> {
    let text = text.trim();
    let failed = |advice: &str| format!("cannot read `{}` as a duration; {advice}", label(&text));
    if text.split(|char: char| !char.is_alphabetic()).any(|unit| unit == "M") {
        return Err(failed(&format!("`M` can mean minutes or months, so write {instead_of_m}")));
    }
    let mut usual = text.to_lowercase().replace('_', "").replace('μ', "µ");
    for (long, short) in [("millisecond", "ms"), ("microsecond", "us"), ("nanosecond", "ns"), ("msec", "ms")] {
        usual = usual.replace(&format!("{long}s"), short).replace(long, short);
    }
    // Each term is parsed alone. The library would read `1 30s` as 130 seconds, and can panic when it adds large terms.
    let mut terms =
        usual.as_bytes().chunk_by(|one, next| !next.is_ascii_digit() || one.is_ascii_digit() || *one == b'.');
    let sum = terms.try_fold(Duration::ZERO, |sum, term| {
        sum.checked_add(parse_duration(&String::from_utf8_lossy(term))?).ok_or(DurationError::NumberOverflow)
    });
    match sum {
        Ok(duration) if !usual.is_empty() => Ok(duration),
        Err(DurationError::NumberOverflow) => Err(failed("it is too long, or finer than a nanosecond")),
        _ if text.starts_with(|char: char| char.is_ascii_digit()) && usual.parse::<f64>().is_ok() => {
            Err(failed(&format!("add a unit, such as `{}{unit}`", label(&text))))
        }
        _ => Err(failed(&format!("write a number and a unit, such as {examples}"))),
    }
}

/// Returns the digits and the radix of an integer in the notation of TOML.
pub(super) fn digits(text: &str) -> (String, u32) {
    let text = text.trim().replace('_', "");
    let prefixed = [("0x", 16), ("0o", 8), ("0b", 2)];
    let digits = prefixed.iter().find_map(|(prefix, radix)| Some((text.strip_prefix(prefix)?.to_owned(), *radix)));
    digits.unwrap_or((text, 10))
}

pub(super) fn switch(text: &str) -> Option<bool> {
    match text.trim().to_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Some(true),
        "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}
