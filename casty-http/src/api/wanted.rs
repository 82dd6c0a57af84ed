//! Finds out what a type reads from a deserializer. A type may have no schema, or one that differs from its `Deserialize`.

use std::fmt;

use serde::de::{self, DeserializeOwned, Deserializer, Visitor};

/// The most newtypes and options around a value. A type that contains itself has no end of them.
const WRAPPERS_MAX: u8 = 32;

/// The first request of a type to its deserializer. It is the error with which the [`Probe`] ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{self:?}")]
pub(super) enum Wanted {
    /// A text, a number or a boolean.
    Scalar,
    /// A list, a tuple, a struct or a map, also one without parts.
    Parts,
    /// An enum, or whatever the input has.
    Unknown,
}

impl Wanted {
    pub(super) fn by<T: DeserializeOwned>() -> Self {
        T::deserialize(Probe { wrappers: 0 }).err().unwrap_or(Self::Unknown)
    }
}

impl de::Error for Wanted {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Self::Unknown
    }
}

struct Probe {
    wrappers: u8,
}

impl Probe {
    fn inner(self) -> Result<Self, Wanted> {
        if self.wrappers < WRAPPERS_MAX { Ok(Self { wrappers: self.wrappers + 1 }) } else { Err(Wanted::Parts) }
    }
}

macro_rules! wants {
    ($wanted:ident: $($method:ident($($argument:ty),*))*) => {$(
        fn $method<V: Visitor<'de>>(self, $(_: $argument,)* _: V) -> Result<V::Value, Wanted> {
            Err(Wanted::$wanted)
        }
    )*};
}

impl<'de> Deserializer<'de> for Probe {
    type Error = Wanted;

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Wanted> {
        visitor.visit_some(self.inner()?)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, Wanted> {
        visitor.visit_newtype_struct(self.inner()?)
    }

    wants! { Scalar:
        deserialize_bool() deserialize_char() deserialize_str() deserialize_string() deserialize_identifier()
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_i128()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_u128()
        deserialize_f32() deserialize_f64() deserialize_bytes() deserialize_byte_buf()
    }

    wants! { Parts:
        deserialize_unit() deserialize_unit_struct(&'static str) deserialize_seq() deserialize_map()
        deserialize_tuple(usize) deserialize_tuple_struct(&'static str, usize)
        deserialize_struct(&'static str, &'static [&'static str])
    }

    wants! { Unknown: deserialize_any() deserialize_ignored_any() deserialize_enum(&'static str, &'static [&'static str]) }
}
