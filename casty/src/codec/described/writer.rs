//! Writes serde values as CBOR. Lists and maps have no length, and end with a break. Structs are maps, and variants are their name,
//! or a map from their name to their content.

use cbor4ii::core::enc::Encode;
use cbor4ii::core::types::{Bytes, Nothing, Null, Tag};
use cbor4ii::core::utils::BufWriter;
use serde::Serialize;
use serde::ser::{self, Serializer};

use super::{BREAK, NULL, SOME};
use crate::codec::stack::Floor;
use crate::codec::write_error::WriteError;

type Result<T = ()> = std::result::Result<T, WriteError>;

/// The first byte of a list, and of a map, without a length.
pub(super) const LIST: u8 = 0x9f;
pub(super) const MAP: u8 = 0xbf;

/// The first byte of the tag [`SOME`].
const SOME_BYTE: u8 = 0xd9;

pub(super) fn write<T: Serialize + ?Sized>(value: &T) -> Result<Vec<u8>> {
    let mut writer = Writer { out: Vec::new(), floor: Floor::current() };
    value.serialize(&mut writer)?;
    Ok(writer.out)
}

struct Writer {
    out: Vec<u8>,
    floor: Floor,
}

impl Writer {
    fn item(&mut self, item: impl Encode) -> Result {
        let mut out = BufWriter::new(std::mem::take(&mut self.out));
        let written = item.encode(&mut out);
        self.out = out.into_inner();
        written.map_err(ser::Error::custom)
    }

    /// Checks the stack. Called for every value that may contain another value of its own type.
    fn descend(&self) -> Result {
        if self.floor.is_reached() { Err(WriteError::too_deep()) } else { Ok(()) }
    }

    /// Starts a list or a map, which is the content of `variant` if that is given.
    fn open(&mut self, variant: Option<&str>, first: u8) -> Result<Open<'_>> {
        self.descend()?;
        if let Some(variant) = variant {
            self.out.push(MAP);
            self.item(variant)?;
        }
        self.out.push(first);
        Ok(Open { writer: self, is_variant: variant.is_some() })
    }

    /// Marks the content of a `Some`, which begins at `begin`, if a reader could take it for another option.
    fn mark_some(&mut self, begin: usize) -> Result {
        if !matches!(self.out.get(begin), Some(&(NULL | SOME_BYTE))) {
            return Ok(());
        }
        let content = self.out.split_off(begin);
        self.item(Tag(SOME, Nothing))?;
        self.out.extend_from_slice(&content);
        Ok(())
    }
}

macro_rules! items {
    ($($method:ident $type:ty),*) => {$(
        fn $method(self, value: $type) -> Result {
            self.item(value)
        }
    )*};
}

impl<'a> Serializer for &'a mut Writer {
    type Ok = ();
    type Error = WriteError;
    type SerializeSeq = Open<'a>;
    type SerializeTuple = Open<'a>;
    type SerializeTupleStruct = Open<'a>;
    type SerializeTupleVariant = Open<'a>;
    type SerializeMap = Open<'a>;
    type SerializeStruct = Open<'a>;
    type SerializeStructVariant = Open<'a>;

    items! {
        serialize_u8 u8, serialize_u16 u16, serialize_u32 u32, serialize_u64 u64, serialize_u128 u128,
        serialize_i8 i8, serialize_i16 i16, serialize_i32 i32, serialize_i64 i64, serialize_i128 i128,
        serialize_f32 f32, serialize_f64 f64, serialize_bool bool, serialize_str &str
    }

    fn serialize_char(self, value: char) -> Result {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    fn serialize_bytes(self, value: &[u8]) -> Result {
        self.item(Bytes(value))
    }

    fn serialize_none(self) -> Result {
        self.item(Null)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result {
        self.descend()?;
        let begin = self.out.len();
        value.serialize(&mut *self)?;
        self.mark_some(begin)
    }

    fn serialize_unit(self) -> Result {
        self.item(Null)
    }

    fn serialize_unit_struct(self, _: &'static str) -> Result {
        self.item(Null)
    }

    fn serialize_unit_variant(self, _: &'static str, _: u32, variant: &'static str) -> Result {
        self.item(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> Result {
        self.descend()?;
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Result {
        let mut map = self.open(None, MAP)?;
        map.field(variant, value)?;
        map.close()
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Open<'a>> {
        self.open(None, LIST)
    }

    fn serialize_tuple(self, _: usize) -> Result<Open<'a>> {
        self.open(None, LIST)
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Open<'a>> {
        self.open(None, LIST)
    }

    fn serialize_tuple_variant(self, _: &'static str, _: u32, variant: &'static str, _: usize) -> Result<Open<'a>> {
        self.open(Some(variant), LIST)
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Open<'a>> {
        self.open(None, MAP)
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Open<'a>> {
        self.open(None, MAP)
    }

    fn serialize_struct_variant(self, _: &'static str, _: u32, variant: &'static str, _: usize) -> Result<Open<'a>> {
        self.open(Some(variant), MAP)
    }
}

/// A list or a map that has not ended yet.
struct Open<'a> {
    writer: &'a mut Writer,
    /// Whether it is inside the map of a variant, which ends with it.
    is_variant: bool,
}

impl Open<'_> {
    fn element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result {
        value.serialize(&mut *self.writer)
    }

    fn field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Result {
        self.writer.item(name)?;
        self.element(value)
    }

    fn close(self) -> Result {
        self.writer.out.extend_from_slice(if self.is_variant { &[BREAK, BREAK] } else { &[BREAK] });
        Ok(())
    }
}

macro_rules! compounds {
    ($($trait:ident { $($method:ident($($name:ident)?) => $to:ident),* })*) => {$(
        impl ser::$trait for Open<'_> {
            type Ok = ();
            type Error = WriteError;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Result {
                self.$to($($name,)? value)
            })*

            fn end(self) -> Result {
                self.close()
            }
        }
    )*};
}

compounds! {
    SerializeSeq { serialize_element() => element }
    SerializeTuple { serialize_element() => element }
    SerializeTupleStruct { serialize_field() => element }
    SerializeTupleVariant { serialize_field() => element }
    SerializeMap { serialize_key() => element, serialize_value() => element }
    SerializeStruct { serialize_field(name) => field }
    SerializeStructVariant { serialize_field(name) => field }
}
