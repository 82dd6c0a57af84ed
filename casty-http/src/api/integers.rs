//! JSON Schema counts `5.0` and `5e2` as integers, and some languages write them so. serde reads them only as floats.

/// The digits of the largest `u128`.
const INTEGER_DIGITS: usize = 39;

/// Returns the JSON with each whole number written as an integer, or `None` if that changes nothing. It works on the text, and so rounds
/// no number.
pub(super) fn respell(json: &[u8]) -> Option<Vec<u8>> {
    let (mut out, mut rest) = (Vec::with_capacity(json.len()), json);
    while let Some(first) = rest.first() {
        let length = match first {
            b'"' => string_length(rest)?,
            b'-' | b'0'..=b'9' => rest.iter().take_while(|byte| b"0123456789+-.eE".contains(byte)).count(),
            _ => 1,
        };
        let (token, after) = rest.split_at(length);
        let integer = (first.is_ascii_digit() || *first == b'-').then(|| integer(token)).flatten();
        out.extend_from_slice(integer.as_ref().map_or(token, String::as_bytes));
        rest = after;
    }
    (out != json).then_some(out)
}

/// Returns the length of the string at the start, with its quotes.
fn string_length(json: &[u8]) -> Option<usize> {
    let mut at = 1;
    loop {
        match json.get(at)? {
            b'"' => return Some(at + 1),
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
}

/// Returns the usual spelling of a valid number that is an integer.
fn integer(number: &[u8]) -> Option<String> {
    serde_json::from_slice::<serde::de::IgnoredAny>(number).ok()?;
    let number = str::from_utf8(number).ok()?;
    let (sign, number) = number.split_at(usize::from(number.starts_with('-')));
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = [whole, fraction].concat();
    let significant = digits.trim_matches('0');
    if significant.is_empty() {
        return Some("0".to_owned());
    }
    let trailing_zeros = digits.len() - digits.trim_end_matches('0').len();
    let zeros = trailing_zeros.checked_add_signed(exponent.parse().ok()?)?.checked_sub(fraction.len())?;
    (zeros.saturating_add(significant.len()) <= INTEGER_DIGITS)
        .then(|| [sign, significant, &"0".repeat(zeros)].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_numbers_are_respelled() {
        let sent = r#"[5.0, -0.0, -12.500e2, 1E+3, 1500e-2, 0.07e2, 18446744073709551615.0, {"\"1.0\\": 2.0}, true]"#;
        let read = r#"[5, 0, -1250, 1000, 15, 7, 18446744073709551615, {"\"1.0\\": 2}, true]"#;
        assert_eq!(respell(sent.as_bytes()).unwrap(), read.as_bytes());
        for same in [
            "100",
            "5.5",
            "15e-1",
            "1.00000000000000000001",
            "1e39",
            "1e99999999999999999999",
            "05.0",
            "5.",
            "-",
            "\"5.0\\",
        ] {
            assert_eq!(respell(same.as_bytes()), None, "{same}");
        }
    }
}
