//! The id of a run.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::marker::PhantomData;
use std::str::FromStr;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::ledger::RunKey;

/// The id of one run of the [`#[flow]`](crate::flow) whose message is `M`. That message replies with it.
///
/// It names a run together with the id of its entity. `Display` and `FromStr` use 32 hexadecimal digits, and so do formats such as JSON.
/// The ids of the runs that a flow has at one time are ordered by their beginning.
pub struct RunId<M> {
    pub(crate) key: RunKey,
    flow: PhantomData<fn() -> M>,
}

/// The error of a text that is no [`RunId`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot parse the id of a run: it has 32 hexadecimal digits in lower case")]
#[non_exhaustive]
pub struct ParseRunIdError;

/// The encoded form. Users' state can contain ids, so the fingerprint of its type contains the serde name.
#[derive(Serialize, Deserialize)]
#[serde(rename = "RunId")]
struct Encoded(u32, u64, u32);

impl<M> RunId<M> {
    pub(crate) fn new(key: RunKey) -> Self {
        Self { key, flow: PhantomData }
    }
}

impl<M> Serialize for RunId<M> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            return serializer.collect_str(&self.key);
        }
        let RunKey(flow, time, salt) = self.key;
        Encoded(flow, time, salt).serialize(serializer)
    }
}

impl<'de, M> Deserialize<'de> for RunId<M> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            return String::deserialize(deserializer)?.parse().map_err(D::Error::custom);
        }
        let Encoded(flow, time, salt) = Encoded::deserialize(deserializer)?;
        Ok(Self::new(RunKey(flow, time, salt)))
    }
}

#[cfg(feature = "schemars")]
impl<M> schemars::JsonSchema for RunId<M> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> std::borrow::Cow<'static, str> {
        "RunId".into()
    }

    fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
        schemars::json_schema!({ "type": "string", "pattern": "^[0-9a-f]{32}$" })
    }
}

impl<M> FromStr for RunId<M> {
    type Err = ParseRunIdError;

    fn from_str(text: &str) -> Result<Self, ParseRunIdError> {
        RunKey::parse(text).map(Self::new).ok_or(ParseRunIdError)
    }
}

impl<M> fmt::Display for RunId<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.key.fmt(f)
    }
}

impl<M> fmt::Debug for RunId<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RunId({})", self.key)
    }
}

// A derive would ask the same of `M`.
impl<M> Clone for RunId<M> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<M> Copy for RunId<M> {}

impl<M> PartialEq for RunId<M> {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key
    }
}

impl<M> Eq for RunId<M> {}

impl<M> PartialOrd for RunId<M> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<M> Ord for RunId<M> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.key.cmp(&other.key)
    }
}

impl<M> Hash for RunId<M> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.key.hash(state);
    }
}
