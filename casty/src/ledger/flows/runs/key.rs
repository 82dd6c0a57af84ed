//! The key of a run, which names its rows.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Begins the name of a run's row, and tells it from the name of a reminder.
const PREFIX: &str = "\0";

/// The number of hexadecimal digits in a key.
const DIGITS: usize = 32;

const HEX: &[u8; 16] = b"0123456789abcdef";

/// Tells a run from all others of its entity. The keys of one flow rise in the order in which their runs have begun.
///
/// A key has the time of its beginning, so no run after a restore gets the key of a lost one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct RunKey(
    /// The [tag](crate::codec::tag) of the flow's wire name. All versions of the flow have it.
    pub(crate) u32,
    /// The time in milliseconds, followed by a counter of 16 bits.
    pub(crate) u64,
    /// A hash of the request that has begun the run, because the time can go back.
    pub(crate) u32,
);

impl RunKey {
    /// Returns the key that precedes all keys of a flow. It names the row of the flow's [queue](super::queue).
    pub(crate) fn of_queue(flow: u32) -> Self {
        Self(flow, 0, 0)
    }

    pub(crate) fn flow(self) -> u32 {
        self.0
    }

    /// Returns its time in milliseconds. The run has begun then, or earlier if the time had gone back.
    pub(crate) fn time(self) -> u64 {
        self.1 >> 16
    }

    /// Returns the key of the next run of the same flow.
    pub(super) fn next(self, now: u64, salt: u32) -> Self {
        Self(self.0, (now << 16).max(self.1 + 1), salt)
    }

    /// Returns the name of the run's row in each space.
    pub(crate) fn name(self) -> String {
        // Each record of a run needs several names, and `format!` writes its padding one character at a time.
        let bits = u128::from(self.0) << 96 | u128::from(self.1) << 32 | u128::from(self.2);
        let mut name = String::with_capacity(PREFIX.len() + DIGITS);
        name.push_str(PREFIX);
        for byte in bits.to_be_bytes() {
            name.push(char::from(HEX[usize::from(byte >> 4)]));
            name.push(char::from(HEX[usize::from(byte & 15)]));
        }
        name
    }

    /// Returns the key in the name of a row, if that is the row of a run.
    pub(crate) fn of_name(name: &[u8]) -> Option<Self> {
        let key = Self::parse(str::from_utf8(name.strip_prefix(PREFIX.as_bytes())?).ok()?)?;
        (key != Self::of_queue(key.flow())).then_some(key)
    }

    /// Reads the text that `Display` writes.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        if text.len() != DIGITS || !text.bytes().all(is_digit) {
            return None;
        }
        let bits = u128::from_str_radix(text, 16).ok()?;
        Some(Self((bits >> 96) as u32, (bits >> 32) as u64, bits as u32))
    }

    /// Returns the name by which an operator knows the run with this row: its key, or the name of its reminder.
    pub(crate) fn shown(name: &[u8]) -> String {
        Self::of_name(name).map_or_else(|| String::from_utf8_lossy(name).into_owned(), |key| key.to_string())
    }

    /// Returns the name of the row of the run that is [shown](Self::shown) like this.
    pub(crate) fn name_of_shown(shown: &str) -> String {
        Self::parse(shown).map_or_else(|| shown.to_owned(), Self::name)
    }
}

impl fmt::Display for RunKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}{:016x}{:08x}", self.0, self.1, self.2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_of_a_flows_runs_rise_also_if_the_time_goes_back() {
        let queue = RunKey::of_queue(7);
        let first = queue.next(5_000, 9);
        let second = first.next(1_000, 2);
        assert_eq!(first.name(), "\u{0}00000007000000001388000000000009");
        assert_eq!(RunKey(u32::MAX, 0xabc, 1).name(), format!("\0{}", RunKey(u32::MAX, 0xabc, 1)));
        assert!(queue.name() < first.name() && first.name() < second.name());
        assert_eq!(RunKey::of_name(second.name().as_bytes()), Some(second));
        for other in [queue.name(), first.to_string(), format!("\0+{}", &first.to_string()[1..]), "\0".to_owned()] {
            assert_eq!(RunKey::of_name(other.as_bytes()), None, "{other:?}");
        }
    }
}
