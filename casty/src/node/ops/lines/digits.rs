//! Notices numbers that a tool has rounded.
//!
//! Many tools for JSON keep each number in a double, and some write only ten decimal places. So a line with a number that such a tool would
//! change has the member `exact`, with a known number of that kind. A line without it is compared with the stored numbers.

use std::collections::BTreeSet;

use serde::Deserialize;
use serde_json::value::RawValue;

use super::error::LineError;
use crate::state::Value;
use crate::state::json::{EXACT_IN_DOUBLE, numbers};

/// The first integer that a double lacks.
const INTEGER: u64 = EXACT_IN_DOUBLE + 1;

/// A float that needs all its digits.
const FLOAT: f64 = 0.123_456_789_012_345_66;

/// The decimal places that pandas writes by default.
const USUAL_DECIMALS: usize = 10;

/// Returns the size of an integer that is too large for a double to be sure of it.
fn large_integer(number: &str) -> Option<u128> {
    number.trim_start_matches('-').parse().ok().filter(|size| *size >= u128::from(EXACT_IN_DOUBLE))
}

pub(super) fn has_large_integer(json: &str) -> bool {
    numbers(json).any(|number| large_integer(number).is_some())
}

fn is_long_float(number: &str) -> bool {
    let decimals = |float: f64| float.to_string().split_once('.').map_or(0, |(_, decimals)| decimals.len());
    number.contains(['.', 'e']) && number.parse().is_ok_and(|float| decimals(float) > USUAL_DECIMALS)
}

/// Returns the member `exact` for the other members of a line, with its comma. It is empty if they need none.
pub(super) fn exact_member(members: &str) -> String {
    let mut samples = Vec::new();
    if has_large_integer(members) {
        samples.push(format!(r#""integer":{INTEGER}"#));
    }
    if numbers(members).any(is_long_float) {
        samples.push(format!(r#""float":{FLOAT}"#));
    }
    if samples.is_empty() { String::new() } else { format!(r#","exact":{{{}}}"#, samples.join(",")) }
}

/// Checks the JSON of the member `exact`. Returns whether it shows that large integers have kept their digits.
pub(super) fn check_exact(json: &str) -> Result<bool, LineError> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Exact<'a> {
        #[serde(borrow)]
        integer: Option<&'a RawValue>,
        float: Option<f64>,
    }

    let Exact { integer, float } = serde_json::from_str(json).map_err(|_| LineError::EditedExact)?;
    if integer.is_some_and(|integer| integer.get() != INTEGER.to_string()) {
        return Err(LineError::RoundedIntegers);
    }
    if float.is_some_and(|float| float != FLOAT) {
        return Err(LineError::RoundedFloats);
    }
    Ok(integer.is_some())
}

/// The large integers in the values that an import replaces, and in those that replace them.
#[derive(Default)]
pub(super) struct Replaced {
    old: BTreeSet<u128>,
    /// Each with its line.
    new: BTreeSet<(u128, u64)>,
}

impl Replaced {
    pub(super) fn add_old(&mut self, value: &Value) {
        each_large_integer(value, &mut |size| _ = self.old.insert(size));
    }

    pub(super) fn add_new(&mut self, value: &Value, line: u64) {
        each_large_integer(value, &mut |size| _ = self.new.insert((size, line)));
    }

    /// Returns a new integer that is an old one after a way through a double, and its line.
    pub(super) fn rounded(&self) -> Option<(u128, u64)> {
        let is_kept = |old: u128| self.new.range((old, 0)..=(old, u64::MAX)).next().is_some();
        let lost: BTreeSet<_> =
            self.old.iter().filter(|old| !is_kept(**old)).map(|old| (*old as f64).to_bits()).collect();
        self.new.iter().copied().find(|(new, _)| {
            let double = *new as f64;
            // A tool writes the exact value of a double, or its shortest digits and then zeros.
            let is_a_double = double as u128 == *new || double.to_string() == new.to_string();
            is_a_double && lost.contains(&double.to_bits())
        })
    }
}

fn each_large_integer(value: &Value, take: &mut dyn FnMut(u128)) {
    value.walk(&mut |part| {
        if let Value::Literal(number) = part
            && let Some(size) = large_integer(number)
        {
            take(size);
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lines_whose_numbers_a_tool_would_change_get_the_member() {
        assert_eq!(exact_member(r#"{"a":9007199254740991,"b":0.1234567891,"c":"9007199254740993"}"#), "");
        let member = exact_member("[-9007199254740993,1e-12]");
        assert_eq!(member, r#","exact":{"integer":9007199254740993,"float":0.12345678901234566}"#);
        let json = member.strip_prefix(r#","exact":"#).unwrap();
        assert_eq!(check_exact(json).ok(), Some(true));
        assert!(check_exact(&json.replace("993", "992")).is_err());
        assert!(check_exact(&json.replace("01234566", "")).is_err());
        assert_eq!(check_exact(r#"{"integer":null,"float":0.12345678901234566}"#).ok(), Some(false));
    }

    #[test]
    fn a_new_integer_counts_as_rounded_only_if_a_double_gives_it() {
        let is_rounded = |new: u64| {
            let mut replaced = Replaced::default();
            replaced.add_old(&Value::of(&1_234_567_890_123_456_789_u64).unwrap());
            replaced.add_new(&Value::of(&new).unwrap(), 1);
            replaced.rounded().is_some()
        };
        assert!(is_rounded(1_234_567_890_123_456_800) && is_rounded(1_234_567_890_123_456_768));
        assert!(!is_rounded(1_234_567_890_123_456_790) && !is_rounded(1_234_567_890_123_456_789));
        assert!(!is_rounded(2_000_000_000_000_000_000));
    }
}
