//! Reads whole numbers as spreadsheets and data frames write them.

/// A text is no whole number.
#[derive(Clone, Copy)]
pub(super) enum NotWhole {
    /// It has a fraction, is too large, or is no number.
    Invalid,
    /// It is one number with a decimal mark, and another one with a separator of thousands: `1.000`.
    Ambiguous,
}

/// Reads `-17`, `−17`, `2013.0`, `2013,0` or `1E+03`. Nothing is rounded, so `1.0000000000000000001` is refused.
pub(super) fn whole(text: &str) -> Result<i64, NotWhole> {
    let text = text.replace('\u{2212}', "-");
    let (mantissa, exponent) = text.split_once(['e', 'E']).map_or((&*text, None), |(left, right)| (left, Some(right)));
    let (sign, unsigned) = mantissa.split_at(usize::from(mantissa.starts_with(['-', '+'])));
    let (before, after) = unsigned.split_once(['.', ',']).unwrap_or((unsigned, ""));
    let digits = [before, after].concat();
    if before.is_empty() || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
        return Err(NotWhole::Invalid);
    }
    if exponent.is_none() && after.len() == 3 && before.len() <= 3 && !before.starts_with('0') {
        return Err(NotWhole::Ambiguous);
    }
    let exponent = exponent.map_or(Ok(0), str::parse::<i16>).map_err(|_| NotWhole::Invalid)?;
    let significant = digits.trim_end_matches('0');
    if significant.is_empty() {
        return Ok(0);
    }
    // The number of zeros after the significant digits. It is negative if some of them are behind the decimal mark.
    let zeros = before.len() as i64 + i64::from(exponent) - significant.len() as i64;
    let scale = u32::try_from(zeros).ok().and_then(|zeros| 10_i64.checked_pow(zeros));
    let value = format!("{sign}{significant}").parse::<i64>().ok();
    value.zip(scale).and_then(|(value, scale)| value.checked_mul(scale)).ok_or(NotWhole::Invalid)
}
