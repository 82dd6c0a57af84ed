//! The error with which one attempt to read a section ends. It never quotes a value on its own.

use std::fmt::Display;

use serde::de::{self, Expected, Unexpected};

use super::error::Source;
use super::spelling::one_of;

#[derive(Debug, thiserror::Error)]
#[error("{cause}")]
pub(super) struct Fault {
    pub(super) cause: Cause,
    /// The key and the source of the innermost value that failed.
    pub(super) at: Option<(String, Source)>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum Cause {
    /// The key has no value. It was tried because the name of a variable starts with it.
    #[error("expected a value")]
    Absent,
    /// The table lacks this key.
    #[error("expected the key `{0}`")]
    Missing(&'static str),
    #[error("{0}")]
    Invalid(String),
    /// A message of the program's own type, which may quote the value.
    #[error("{0}")]
    Custom(String),
}

impl Fault {
    pub(super) fn expected(what: impl Display) -> Self {
        Cause::Invalid(format!("cannot read the value: expected {what}")).into()
    }
}

impl From<Cause> for Fault {
    fn from(cause: Cause) -> Self {
        Self { cause, at: None }
    }
}

impl de::Error for Fault {
    fn custom<T: Display>(message: T) -> Self {
        Cause::Custom(message.to_string()).into()
    }

    fn invalid_type(_: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Self::expected(expected)
    }

    fn invalid_value(_: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Self::expected(expected)
    }

    fn unknown_variant(_: &str, expected: &'static [&'static str]) -> Self {
        Self::expected(one_of(expected))
    }

    fn missing_field(field: &'static str) -> Self {
        Cause::Missing(field).into()
    }
}

/// Replaces each word of `message` that is also in one of the `values`.
pub(super) fn without_values(message: &str, values: &[&str]) -> String {
    let is_gap = |char: char| !char.is_alphanumeric();
    let escaped: Vec<_> = values.iter().map(|value| value.escape_debug().to_string()).collect();
    let spellings = values.iter().copied().chain(escaped.iter().map(String::as_str));
    let secret: Vec<_> = spellings.flat_map(|value| value.split(is_gap)).map(str::to_lowercase).collect();
    let hide = |piece: &str| {
        let word = piece.trim_end_matches(is_gap);
        let is_secret = !word.is_empty() && secret.contains(&word.to_lowercase());
        if is_secret { piece.replacen(word, "…", 1) } else { piece.to_owned() }
    };
    message.split_inclusive(is_gap).map(hide).collect()
}
