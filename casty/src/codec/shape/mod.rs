//! The shape of a type: its [`Schema`], and the text and the fingerprint that the releases up to cf606ee have instead.
//!
//! The modules here find that text by decoding sample values. (The idea is from the crate `serde-reflection`.) It misses what follows
//! a type that rejects the samples, confuses the `#[message]` types of a module, and takes aliases for fields. Clusters and contracts
//! have stored its fingerprints, so it must stay as it is.

mod deserializer;
mod nodes;
mod parts;
mod text;
mod tracer;

use std::fmt;

use serde::Serialize;
use serde::de::DeserializeOwned;

use self::tracer::Tracer;
use super::checked::{self, ReadBack};
use super::{Fit, Schema};
use crate::base::stable_hash;

/// The shape of a type. Types with equal shapes are decoded from the same bytes, as far as their `Deserialize` implementations are
/// derived.
///
/// `Display` shows a summary, which may lack parts of the type: `Account{owner:text,limits:seq<u64>}`.
#[derive(Clone)]
pub struct Shape(Parts);

#[derive(Clone)]
struct Parts {
    schema: Schema,
    summary: fn() -> Tracer,
    read_back: ReadBack,
}

impl Shape {
    /// Returns the shape of `T`. Runs its `Deserialize`.
    pub fn of<T: DeserializeOwned>() -> Self {
        Self(Parts { schema: Schema::of::<T>(), summary: Tracer::trace::<T>, read_back: checked::read::<T> })
    }

    /// Returns the shape of `T`, with which casty can also check that a decoded value is the one that was written.
    pub fn of_written<T: Serialize + DeserializeOwned>() -> Self {
        Self(Parts { schema: Schema::of::<T>(), summary: Tracer::trace::<T>, read_back: checked::read_and_write::<T> })
    }

    /// Returns the shape of a type whose reader is not known.
    pub(super) fn unknown() -> Self {
        let read_back: ReadBack = |decoder, _| {
            decoder.skip_rest();
            Ok(false)
        };
        Self(Parts { schema: Schema::unknown(), summary: Tracer::trace::<()>, read_back })
    }

    /// Returns a short identifier of the summary. It is the same in every process and build.
    pub fn fingerprint(&self) -> u64 {
        stable_hash(self.to_string().as_bytes())
    }

    pub(crate) fn schema(&self) -> &Schema {
        &self.0.schema
    }

    pub(super) fn read_back(&self) -> ReadBack {
        self.0.read_back
    }
}

impl PartialEq for Shape {
    fn eq(&self, other: &Self) -> bool {
        Fit::Same.holds(&self.0.schema.to_string(), &other.0.schema.to_string())
    }
}

impl Eq for Shape {}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&text::of(&(self.0.summary)().nodes))
    }
}

impl fmt::Debug for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Shape({})", self.0.schema)
    }
}

#[cfg(test)]
mod tests;
