//! Values in a format that describes itself. In casty's format, such a value is a byte string that contains CBOR (RFC 8949).
//!
//! The crate `cbor4ii` encodes and decodes the items. [`writer`] and [`reader`] map serde's data model to them, because the serde
//! adapters of the CBOR crates change values:
//!
//! - They select the compact form of a type, but serde always reads the readable form inside `tag`, `untagged` and `flatten`. So an
//!   `IpAddr` or a UUID could not be read there. Here, every type has the form that it has in JSON.
//! - They write `Some(None)` and `Some(Value::Null)` like `None`. Here, [`SOME`] tells them apart.

mod reader;
mod writer;

use std::fmt;
use std::marker::PhantomData;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer, ser};

pub(super) use self::reader::take_unread;
use super::fields::Raw;

/// The name of the newtype around the bytes. The tracer and the encoder recognise a self-describing value by it.
pub(super) const MARK: &str = "$casty::SelfDescribing";

/// The CBOR tag before the content of a `Some`, if the content is null or has this tag itself.
const SOME: u64 = 0xca57;

/// The first byte of null, and of the end of a list or a map.
const NULL: u8 = 0xf6;
const BREAK: u8 = 0xff;

/// A value that casty stores and sends in a format that describes itself.
///
/// In JSON and other readable formats, it has the form of `T`. The attribute `#[self_describing]` has the same effect and the same
/// bytes. Use this type where no attribute fits: in a migration, in the commands of a state machine, or in the arguments of `spawn_on`.
/// [The guide](crate::guide::state#types) lists the types that need it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SelfDescribing<T>(pub T);

impl<T: Serialize> Serialize for SelfDescribing<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serialize(&self.0, serializer)
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for SelfDescribing<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserialize(deserializer).map(Self)
    }
}

/// Serializes a value like [`SelfDescribing`].
pub fn serialize<T: Serialize + ?Sized, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
    if serializer.is_human_readable() {
        return value.serialize(serializer);
    }
    let bytes = writer::write(value).map_err(ser::Error::custom)?;
    serializer.serialize_newtype_struct(MARK, &Raw(&bytes))
}

/// Deserializes a value like [`SelfDescribing`].
pub fn deserialize<'de, T: Deserialize<'de>, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    if deserializer.is_human_readable() {
        return T::deserialize(deserializer);
    }
    deserializer.deserialize_newtype_struct(MARK, Content(PhantomData))
}

struct Content<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for Content<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a self-describing value")
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, deserializer: D) -> Result<T, D::Error> {
        // The tracer asks for the content itself.
        if deserializer.is_human_readable() {
            T::deserialize(deserializer)
        } else {
            deserializer.deserialize_bytes(self)
        }
    }

    fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<T, E> {
        reader::read(bytes).map_err(E::custom)
    }
}
