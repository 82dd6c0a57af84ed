//! Fields with `#[added]`: a struct gains them, and programs without them still read it.
//!
//! The *body* of a value has only the ordinary fields, so its bytes are those that the earlier program writes. The added fields that
//! differ from their default follow in a [`tail`]. The [`reader`] hands them to their structs, and collects those that the type lacks.
//! An earlier program that changes a stored value [carries these over](unknown), or is refused.
//!
//! serde sees an added field as a newtype whose name is a [`Mark`]. Readable formats see only its content.

pub(super) mod reader;
pub(super) mod tail;
mod unknown;

use std::cell::Cell;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub(crate) use self::unknown::{ProtectedField, UnknownFields};
use super::{Format, Use};

/// The start of each [`Mark`].
const PREFIX: &str = "$casty::added:";

/// Stands in the place of the mark if the default of the field doesn't encode as zeros.
pub(super) const OTHER_DEFAULT: &str = "$casty::added:other_default";

thread_local! {
    /// Whether this thread has passed an added field to a binary format.
    static HAS_WRITTEN: Cell<bool> = const { Cell::new(false) };
}

/// The name of the newtype around an added field, such as `$casty::added:protected:0:note` or `$casty::added:may_drop:1:tags`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Mark {
    pub(super) may_drop: bool,
    /// The position among the added fields of the struct.
    pub(super) position: u32,
    pub(super) name: &'static str,
}

impl Mark {
    /// Returns whether a newtype with this name wraps an added field.
    #[inline]
    pub(super) fn is_mark(name: &str) -> bool {
        name.starts_with(PREFIX)
    }

    pub(super) fn parse(mark: &'static str) -> Option<Self> {
        let (rule, rest) = mark.strip_prefix(PREFIX)?.split_once(':')?;
        let (position, name) = rest.split_once(':')?;
        Some(Self { may_drop: rule == "may_drop", position: position.parse().ok()?, name })
    }
}

/// One field with `#[added]` and the type `T`. Generated code has a static for each.
#[derive(Debug)]
pub struct AddedField<T> {
    mark: &'static str,
    default: fn() -> T,
    has_zero_default: AtomicBool,
}

impl<T> AddedField<T> {
    /// Creates the field with this mark.
    pub const fn new(mark: &'static str, default: fn() -> T) -> Self {
        Self { mark, default, has_zero_default: AtomicBool::new(false) }
    }

    /// Returns the value that the field has if it is missing.
    pub fn default_value(&self) -> T {
        (self.default)()
    }

    /// Serializes the field, whose value `content` writes.
    pub fn serialize<S: Serializer>(&self, content: &impl Serialize, serializer: S) -> Result<S::Ok, S::Error>
    where
        T: Serialize,
    {
        if serializer.is_human_readable() {
            return content.serialize(serializer);
        }
        HAS_WRITTEN.set(true);
        serializer.serialize_newtype_struct(if self.has_zero_default() { self.mark } else { OTHER_DEFAULT }, content)
    }

    /// A value of zeros is left out, and a missing one is read as the default. So the two must be the same, in every later program too.
    fn has_zero_default(&self) -> bool
    where
        T: Serialize,
    {
        if self.has_zero_default.load(Ordering::Relaxed) {
            return true;
        }
        let mut bytes = Vec::new();
        let written = Format::unchecked().write(&self.default_value(), Use::Other, &mut bytes);

        // A failure is checked again, because a hidden part of the default is a text while an operator looks at the value.
        let has_zero_default = written.is_ok() && is_zero(&bytes);
        self.has_zero_default.fetch_or(has_zero_default, Ordering::Relaxed);
        has_zero_default
    }

    /// Deserializes the field.
    pub fn deserialize<'de, D: Deserializer<'de>>(&self, deserializer: D) -> Result<T, D::Error>
    where
        T: Deserialize<'de>,
    {
        if deserializer.is_human_readable() {
            return T::deserialize(deserializer);
        }
        deserializer.deserialize_newtype_struct(self.mark, ContentOrDefault(self.default))
    }
}

pub(super) fn is_zero(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}

/// Runs `write`, and also returns whether it has met an added field.
pub(super) fn watch<T>(write: impl FnOnce() -> T) -> (T, bool) {
    let outer = HAS_WRITTEN.replace(false);
    let written = write();
    (written, HAS_WRITTEN.replace(outer))
}

struct ContentOrDefault<T>(fn() -> T);

impl<'de, T: Deserialize<'de>> Visitor<'de> for ContentOrDefault<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an added field")
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, deserializer: D) -> Result<T, D::Error> {
        T::deserialize(deserializer)
    }

    /// The decoder calls this if the tail lacks the field.
    fn visit_unit<E: de::Error>(self) -> Result<T, E> {
        Ok(self.0())
    }
}
