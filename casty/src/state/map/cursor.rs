//! A follower's position in a map, and its text.

use std::fmt;
use std::num::NonZeroU64;
use std::str::FromStr;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A position in a [`Map`](super::Map), from which [`follow`](crate::cluster::Entities::follow) continues.
///
/// It works on every node and client, and does not expire. It also identifies its map, so that a follower notices when
/// the map was cleared or restored. `Display`, `FromStr` and formats such as JSON use a short text that is safe in a
/// URL. A plain number parses as [`Cursor::at`].
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Cursor {
    key: u64,
    /// The identity of the map. Without one, the cursor fits any map.
    pub(super) map: Option<NonZeroU64>,
}

/// The error of a text that is not a [`Cursor`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot parse the cursor: it is malformed; pass the cursor of an earlier entry unchanged, or a key such as 0")]
#[non_exhaustive]
pub struct ParseCursorError;

/// The encoded form. Users' state can contain cursors, so it must not change.
#[derive(Serialize, Deserialize)]
#[serde(rename = "Cursor")]
struct Encoded(u64, u64);

impl Cursor {
    /// The position before the first entry.
    pub const START: Self = Self::at(0);

    /// Returns the position before the entry with this key, in whichever map the entity has when it is first read.
    pub const fn at(key: u64) -> Self {
        Self { key, map: None }
    }

    /// Returns the lowest key that the next entry can have.
    pub const fn key(&self) -> u64 {
        self.key
    }

    pub(super) fn new(key: u64, map: Option<NonZeroU64>) -> Self {
        if key == 0 {
            // A follower at the start has seen nothing that another map could contradict.
            return Self::START;
        }
        Self { key, map }
    }

    /// Returns the position before the entry with this key, in the same map.
    pub(crate) fn before(self, key: u64) -> Self {
        Self::new(key, self.map)
    }

    /// Returns the position behind the entry with this key, in the same map.
    pub(crate) fn behind(self, key: u64) -> Self {
        Self::new(key.saturating_add(1), self.map)
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.map {
            Some(map) => write!(f, "{}-{map:016x}", self.key),
            None => write!(f, "{}", self.key),
        }
    }
}

impl fmt::Debug for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Cursor({self})")
    }
}

impl FromStr for Cursor {
    type Err = ParseCursorError;

    fn from_str(text: &str) -> Result<Self, ParseCursorError> {
        let (key, map) = text.split_once('-').unwrap_or((text, "0"));
        let key = key.parse().map_err(|_| ParseCursorError)?;
        let map = u64::from_str_radix(map, 16).map_err(|_| ParseCursorError)?;
        let cursor = Self::new(key, NonZeroU64::new(map));
        // A truncated cursor would otherwise pass as that of another map.
        if cursor.to_string() == text { Ok(cursor) } else { Err(ParseCursorError) }
    }
}

impl Serialize for Cursor {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            return serializer.collect_str(self);
        }
        Encoded(self.key, self.map.map_or(0, NonZeroU64::get)).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Cursor {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            return String::deserialize(deserializer)?.parse().map_err(D::Error::custom);
        }
        let Encoded(key, map) = Encoded::deserialize(deserializer)?;
        Ok(Self::new(key, NonZeroU64::new(map)))
    }
}

#[cfg(feature = "schemars")]
impl schemars::JsonSchema for Cursor {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Cursor".into()
    }

    fn schema_id() -> std::borrow::Cow<'static, str> {
        "casty::data::Cursor".into()
    }

    fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
        schemars::json_schema!({ "type": "string", "pattern": "^(0|[1-9][0-9]{0,19}(-[0-9a-f]{16})?)$" })
    }
}
