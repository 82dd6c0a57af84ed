//! Reads the CBOR that [`writer`](super::writer) writes. It reserves no memory, because lists and maps have no length.

use std::cell::RefCell;

use cbor4ii::core::dec::{Decode, Read, Reference};
use cbor4ii::core::error::Never;
use cbor4ii::core::types::{Bytes, Tag};
use serde::de::value::{MapAccessDeserializer, MapDeserializer, StrDeserializer};
use serde::de::{self, Deserialize, DeserializeSeed, Deserializer, Error as _, IgnoredAny, Visitor};
use serde::forward_to_deserialize_any;

use super::writer::{LIST, MAP};
use super::{BREAK, NULL, SOME};
use crate::codec::decoder::ReadError;
use crate::codec::own::encode_into;
use crate::codec::sandbox::{self, Purpose};
use crate::codec::stack::Floor;

type Result<T> = std::result::Result<T, ReadError>;

thread_local! {
    static UNREAD: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// Returns the fields that types have ignored in checks of this thread since the last call, and the lengths of the values.
pub(in crate::codec) fn take_unread() -> Vec<u8> {
    UNREAD.take()
}

fn note_unread(note: impl FnOnce(&mut Vec<u8>)) {
    if sandbox::purpose() == Some(Purpose::Check) {
        UNREAD.with_borrow_mut(note);
    }
}

pub(super) fn read<'de, T: Deserialize<'de>>(bytes: &[u8]) -> Result<T> {
    let mut reader = Reader::new(bytes);
    let value = T::deserialize(&mut reader)?;
    if reader.rest.is_empty() { Ok(value) } else { Err(ReadError::custom("bytes remain after the value")) }
}

struct Reader<'a> {
    rest: &'a [u8],
    floor: Floor,
    /// The bytes from the last key on. `None` inside an ignored field.
    entry: Option<&'a [u8]>,
}

impl<'a> Read<'a> for Reader<'a> {
    type Error = Never;

    fn fill<'short>(&'short mut self, want: usize) -> std::result::Result<Reference<'a, 'short>, Never> {
        Ok(Reference::Long(self.rest).take(want))
    }

    fn advance(&mut self, bytes: usize) {
        self.rest = self.rest.get(bytes..).unwrap_or_default();
    }
}

/// The start of a value.
enum Item<'a> {
    Null,
    Some,
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    LargeUnsigned(u128),
    LargeSigned(i128),
    F32(f32),
    F64(f64),
    Text(&'a str),
    Bytes(&'a [u8]),
    List,
    Map,
}

impl<'a> Reader<'a> {
    fn new(bytes: &'a [u8]) -> Self {
        note_unread(|unread| drop(encode_into(&bytes.len(), unread)));
        Self { rest: bytes, floor: Floor::current(), entry: Some(bytes) }
    }

    /// Skips a value. If it is that of a field, the field counts as unread.
    fn ignore(&mut self) -> Result<()> {
        let entry = self.entry.take();
        self.deserialize_any(IgnoredAny)?;
        if let Some(entry) = entry {
            note_unread(|unread| unread.extend_from_slice(&entry[..entry.len() - self.rest.len()]));
            self.entry = Some(self.rest);
        }
        Ok(())
    }

    fn decode<T: Decode<'a>>(&mut self) -> Result<T> {
        T::decode(self).map_err(ReadError::custom)
    }

    /// Consumes the next byte if it is this one.
    fn skip(&mut self, byte: u8) -> bool {
        self.rest.strip_prefix(&[byte]).map(|rest| self.rest = rest).is_some()
    }

    /// Checks the stack. Called for every value that may contain another value of its own type.
    fn descend(&self) -> Result<()> {
        if self.floor.is_reached() { Err(ReadError::too_deep()) } else { Ok(()) }
    }

    /// Consumes the tag [`SOME`], if it comes next.
    fn skip_some(&mut self) -> bool {
        let before = self.rest;
        let is_some = matches!(Tag::tag(self), Ok(SOME));
        self.rest = if is_some { self.rest } else { before };
        is_some
    }

    fn item(&mut self) -> Result<Item<'a>> {
        self.descend()?;
        // The ranges are the major types of RFC 8949, section 3.1. The tags 2 and 3 precede large numbers.
        Ok(match self.rest.first().copied() {
            Some(0x00..=0x1f) => Item::Unsigned(self.decode()?),
            Some(0xc2) => Item::LargeUnsigned(self.decode()?),
            Some(0x20..=0x3f | 0xc3) => {
                let number: i128 = self.decode()?;
                i64::try_from(number).map_or(Item::LargeSigned(number), Item::Signed)
            }
            Some(0x40..=0x5f) => Item::Bytes(self.decode::<Bytes<&[u8]>>()?.0),
            Some(0x60..=0x7f) => Item::Text(self.decode()?),
            Some(0xf4 | 0xf5) => Item::Bool(self.decode()?),
            Some(0xfa) => Item::F32(self.decode()?),
            Some(0xfb) => Item::F64(self.decode()?),
            _ if self.skip(NULL) => Item::Null,
            _ if self.skip(LIST) => Item::List,
            _ if self.skip(MAP) => Item::Map,
            _ if self.skip_some() => Item::Some,
            Some(byte) => return Err(ReadError::custom(format_args!("byte {byte} does not begin a value"))),
            None => return Err(ReadError::custom("the value ends too early")),
        })
    }

    /// Consumes the end of the list or the map that a visitor has read.
    fn close<T>(&mut self, visited: Result<T>) -> Result<T> {
        let value = visited?;
        if self.skip(BREAK) { Ok(value) } else { Err(ReadError::custom("a list or a map has too many items")) }
    }
}

impl<'de> Deserializer<'de> for &mut Reader<'_> {
    type Error = ReadError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.item()? {
            Item::Null => visitor.visit_unit(),
            Item::Some => visitor.visit_some(self),
            Item::Bool(value) => visitor.visit_bool(value),
            Item::Unsigned(value) => visitor.visit_u64(value),
            Item::Signed(value) => visitor.visit_i64(value),
            Item::LargeUnsigned(value) => visitor.visit_u128(value),
            Item::LargeSigned(value) => visitor.visit_i128(value),
            Item::F32(value) => visitor.visit_f32(value),
            Item::F64(value) => visitor.visit_f64(value),
            Item::Text(value) => visitor.visit_str(value),
            Item::Bytes(value) => visitor.visit_bytes(value),
            Item::List => {
                let visited = visitor.visit_seq(&mut *self);
                self.close(visited)
            }
            Item::Map => {
                let visited = visitor.visit_map(&mut *self);
                self.close(visited)
            }
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.descend()?;
        if self.skip(NULL) {
            return visitor.visit_none();
        }
        self.skip_some();
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value> {
        self.descend()?;
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        match self.item()? {
            Item::Text(variant) => visitor.visit_enum(StrDeserializer::new(variant)),
            Item::Map => {
                let visited = visitor.visit_enum(MapAccessDeserializer::new(&mut *self));
                self.close(visited)
            }
            _ => Err(ReadError::custom(format_args!("the value is not a variant of `{name}`"))),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.ignore()?;
        visitor.visit_unit()
    }

    /// Ignores the fields that a later version of the struct has.
    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value> {
        if self.rest.first() == Some(&MAP) {
            self.deserialize_ignored_any(visitor)
        } else {
            self.deserialize_any(visitor)
        }
    }

    /// Also reads an earlier version of the struct that had no fields.
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        if self.skip(NULL) {
            return visitor.visit_map(MapDeserializer::new(std::iter::empty::<((), ())>()));
        }
        self.deserialize_any(visitor)
    }

    forward_to_deserialize_any! {
        bool u8 u16 u32 u64 u128 i8 i16 i32 i64 i128 f32 f64 char str string bytes byte_buf unit seq tuple
        tuple_struct map identifier
    }
}

impl<'de> de::SeqAccess<'de> for Reader<'_> {
    type Error = ReadError;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        if self.rest.first() == Some(&BREAK) { Ok(None) } else { seed.deserialize(self).map(Some) }
    }
}

impl<'de> de::MapAccess<'de> for Reader<'_> {
    type Error = ReadError;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        self.entry = self.entry.and(Some(self.rest));
        de::SeqAccess::next_element_seed(self, seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        seed.deserialize(self)
    }
}
