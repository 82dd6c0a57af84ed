//! The name of a batch.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::SinkError;

/// Names one batch of one cluster. A checked sink stores its text, from `to_string`, and gets it back with `parse`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Position {
    pub(crate) cluster: u64,
    pub(crate) number: u64,
    /// It is random, because a group that has lost writes could use a number again.
    pub(crate) token: u64,
}

impl Position {
    /// Returns a number that grows with each batch of a part. It is at least the time of the cluster in microseconds, so it also grows
    /// after a restore.
    pub fn number(&self) -> u64 {
        self.number
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{:x}-{:x}", self.cluster, self.number, self.token)
    }
}

impl FromStr for Position {
    type Err = SinkError;

    fn from_str(text: &str) -> Result<Self, SinkError> {
        let numbers: Result<Vec<_>, _> = text.split('-').map(|part| u64::from_str_radix(part, 16)).collect();
        match numbers.as_deref() {
            Ok(&[cluster, number, token]) => Ok(Self { cluster, number, token }),
            _ => Err(SinkError::unavailable("cannot parse a stored position; delete all positions to get a new copy")),
        }
    }
}
