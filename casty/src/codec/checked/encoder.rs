//! Writes the format that [`decoder`](crate::codec::decoder) reads, and compares each part with what the reader of the type expects there.

use std::mem::{replace, take};

use serde::Serialize;
use serde::ser::{self, Serializer};

use super::doubt::{Cause, Doubt};
use super::numbers;
use crate::codec::added::tail::{FieldRecord, Records, put_tail};
use crate::codec::added::{Mark, is_zero};
use crate::codec::decoder::EMPTY_STRUCTS_MAX;
use crate::codec::schema::{Kind, Node};
use crate::codec::stack::Floor;
use crate::codec::write_error::WriteError;

type Result<T = ()> = std::result::Result<T, WriteError>;

/// The node of a value that the schema does not have.
static UNKNOWN: Node = Node::new(Kind::Unknown);

pub(in crate::codec) struct Encoder {
    pub(super) out: Vec<u8>,
    pub(super) floor: Floor,
    pub(super) nodes: &'static [Node],
    /// The strongest reason so far to think that the bytes do not read back.
    pub(super) doubt: Option<Doubt>,
    /// The number of structs that have ended. A struct's added fields come last, so while they are written, this is its number.
    structs: u64,
    /// The records of the added fields so far.
    records: Vec<u8>,
}

/// The progress in the value around an added field.
struct OuterValue {
    /// Where the body of the field begins in the output.
    begin: usize,
    structs: u64,
    records: Vec<u8>,
}

impl Encoder {
    #[inline]
    pub(super) fn new(out: Vec<u8>, floor: Floor, nodes: &'static [Node]) -> Self {
        Self { out, floor, nodes, doubt: None, structs: 0, records: Vec::new() }
    }

    /// Writes the body of a value. [`finish`](Self::finish) has to follow.
    pub(in crate::codec) fn write<T: Serialize + ?Sized>(&mut self, value: &T) -> Result {
        value.serialize(At { node: self.nodes.first().unwrap_or(&UNKNOWN), encoder: self })
    }

    /// Appends the added fields of the value, and returns all bytes.
    #[inline]
    pub(super) fn finish(mut self) -> Vec<u8> {
        if !self.records.is_empty() {
            put_tail(&self.records, &mut self.out);
        }
        self.out
    }

    /// Forgets all that was written from `begin` on.
    pub(super) fn rewind(&mut self, begin: usize) {
        self.out.truncate(begin);
        self.structs = 0;
        self.records.clear();
    }

    fn begin_added(&mut self) -> OuterValue {
        OuterValue { begin: self.out.len(), structs: take(&mut self.structs), records: take(&mut self.records) }
    }

    /// Moves the value of an added field from the body into a record, unless it is the default.
    fn end_added(&mut self, outer: OuterValue, mark: &'static str, node: &'static Node) {
        let inner = replace(&mut self.records, outer.records);
        self.structs = outer.structs;

        let body = &self.out[outer.begin..];
        match Mark::parse(mark) {
            Some(_) if inner.is_empty() && is_zero(body) => {}
            Some(Mark { may_drop, position, name }) => {
                let place = (self.structs, position);
                FieldRecord { place, may_drop, name, body, records: Records(&inner) }.put(&mut self.records);
            }
            None => self.doubt(node, Cause::OtherDefault),
        }
        self.out.truncate(outer.begin);

        // The decoder limits structs without bytes, so it has to try such a value.
        if self.structs > EMPTY_STRUCTS_MAX {
            self.doubt(node, Cause::Unknown);
        }
    }

    #[cold]
    fn doubt(&mut self, node: &'static Node, cause: Cause) {
        if self.doubt.is_none_or(|earlier| earlier.cause.weight() < cause.weight()) {
            self.doubt = Some(Doubt { node, cause });
        }
    }

    /// Returns the node of a part.
    #[inline]
    fn part(&self, node: &Node, index: usize) -> &'static Node {
        node.parts.get(index).and_then(|part| self.nodes.get(part.slot)).unwrap_or(&UNKNOWN)
    }

    #[inline]
    fn unsigned(&mut self, number: u64) {
        match u8::try_from(number) {
            Ok(number @ ..=250) => self.out.push(number),
            _ => self.wide(number),
        }
    }

    fn wide(&mut self, number: u64) {
        let mut room = numbers::Room::default();
        let end = self.out.len() + numbers::put_unsigned(&mut room, number);
        // A copy of a fixed length needs no call.
        self.out.extend_from_slice(&room);
        self.out.truncate(end);
    }

    #[inline]
    fn signed(&mut self, number: i64) {
        self.unsigned(numbers::zigzag(number));
    }

    fn unsigned_128(&mut self, number: u128) {
        match u64::try_from(number) {
            Ok(number) => self.unsigned(number),
            Err(_) => {
                self.out.push(254);
                self.out.extend_from_slice(&number.to_le_bytes());
            }
        }
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.unsigned(bytes.len() as u64);
        self.out.extend_from_slice(bytes);
    }
}

/// The position of the next value.
struct At<'e> {
    encoder: &'e mut Encoder,
    node: &'static Node,
}

impl<'e> At<'e> {
    /// Notes that a value of this kind is written here. If the reader expects another kind, its parts say nothing about those of the value.
    #[inline]
    fn expect(&mut self, kind: Kind) -> &mut Encoder {
        if self.node.kind != kind {
            self.differs();
        }
        self.encoder
    }

    #[cold]
    fn differs(&mut self) {
        let cause = match self.node.kind {
            Kind::Unknown => Cause::Unknown,
            Kind::Described => Cause::Described,
            Kind::Any => Cause::Any,
            _ => Cause::OtherKind,
        };
        self.encoder.doubt(self.node, cause);
        self.node = &UNKNOWN;
    }

    /// Starts a value with parts. It may contain another value of its own type, so this checks the stack.
    #[inline]
    fn open(mut self, kind: Kind, name: &'static str) -> Result<Open<'e>> {
        if self.expect(kind).floor.is_reached() {
            return Err(WriteError::too_deep());
        }
        Ok(Open { encoder: self.encoder, node: self.node, owner: self.node, name, index: 0, stranger: None })
    }

    /// Starts a list or a map.
    fn items(self, kind: Kind, length: Option<usize>) -> Result<Items<'e>> {
        let Open { encoder, node, .. } = self.open(kind, "")?;
        match length {
            Some(length) => encoder.unsigned(length as u64),
            None => encoder.doubt(node, Cause::NoLength),
        }
        Ok(Items { first: encoder.part(node, 0), second: encoder.part(node, 1), encoder })
    }

    /// Writes the index of a variant, and starts its content.
    fn variant(self, name: &'static str, index: u32, variant: &'static str, kind: Kind) -> Result<Open<'e>> {
        let mut open = self.open(Kind::Enum, name)?;
        open.encoder.unsigned(index.into());
        open.index = index as usize;
        let node = open.named(variant);
        Ok(Open { owner: open.node, ..At { encoder: open.encoder, node }.open(kind, name)? })
    }
}

macro_rules! leaves {
    ($($method:ident($value:ident: $type:ty) $kind:ident => $($call:ident).+($argument:expr);)*) => {$(
        #[inline]
        fn $method(mut self, $value: $type) -> Result {
            self.expect(Kind::$kind).$($call).+($argument);
            Ok(())
        }
    )*};
}

impl<'e> Serializer for At<'e> {
    type Ok = ();
    type Error = WriteError;
    type SerializeSeq = Items<'e>;
    type SerializeTuple = Open<'e>;
    type SerializeTupleStruct = Open<'e>;
    type SerializeTupleVariant = Open<'e>;
    type SerializeMap = Items<'e>;
    type SerializeStruct = Open<'e>;
    type SerializeStructVariant = Open<'e>;

    leaves! {
        serialize_bool(value: bool) Bool => out.push(value.into());
        serialize_u8(value: u8) U8 => out.push(value);
        serialize_u16(value: u16) U16 => unsigned(value.into());
        serialize_u32(value: u32) U32 => unsigned(value.into());
        serialize_u64(value: u64) U64 => unsigned(value);
        serialize_u128(value: u128) U128 => unsigned_128(value);
        serialize_i8(value: i8) I8 => out.push(value.cast_unsigned());
        serialize_i16(value: i16) I16 => signed(value.into());
        serialize_i32(value: i32) I32 => signed(value.into());
        serialize_i64(value: i64) I64 => signed(value);
        serialize_i128(value: i128) I128 => unsigned_128(((value << 1) ^ (value >> 127)).cast_unsigned());
        serialize_f32(value: f32) F32 => out.extend_from_slice(&value.to_le_bytes());
        serialize_f64(value: f64) F64 => out.extend_from_slice(&value.to_le_bytes());
        serialize_char(value: char) Char => out.extend_from_slice(value.encode_utf8(&mut [0; 4]).as_bytes());
        serialize_str(value: &str) Text => bytes(value.as_bytes());
        serialize_bytes(value: &[u8]) Bytes => bytes(value);
    }

    #[inline]
    fn serialize_unit(mut self) -> Result {
        self.expect(Kind::Unit);
        Ok(())
    }

    #[inline]
    fn serialize_none(mut self) -> Result {
        self.expect(Kind::Option).out.push(0);
        Ok(())
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result {
        let mut open = self.open(Kind::Option, "")?;
        open.encoder.out.push(1);
        value.serialize(open.next())
    }

    #[inline]
    fn serialize_unit_struct(mut self, _: &'static str) -> Result {
        self.expect(Kind::UnitStruct).structs += 1;
        Ok(())
    }

    fn serialize_unit_variant(self, name: &'static str, index: u32, variant: &'static str) -> Result {
        self.variant(name, index, variant, Kind::UnitStruct)?.encoder.structs += 1;
        Ok(())
    }

    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, name: &'static str, value: &T) -> Result {
        if !Mark::is_mark(name) {
            return value.serialize(self.open(Kind::Newtype, name)?.next());
        }

        let mut open = self.open(Kind::Added, name)?;
        let outer = open.encoder.begin_added();
        value.serialize(open.next())?;
        open.encoder.end_added(outer, name, open.node);
        Ok(())
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        value: &T,
    ) -> Result {
        value.serialize(self.variant(name, index, variant, Kind::Newtype)?.next())
    }

    fn serialize_seq(self, length: Option<usize>) -> Result<Items<'e>> {
        self.items(Kind::Seq, length)
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, values: I) -> Result {
        let mut values = values.into_iter();
        let (least, most) = values.size_hint();
        let Items { encoder, first, .. } = self.items(Kind::Seq, if most == Some(least) { most } else { None })?;
        let (mut next, mut rest) = match numbers::is_faster(first.kind, least) {
            true => numbers::write_all(values, first.kind, &mut encoder.out),
            false => (values.next(), values),
        };
        while let Some(value) = next {
            value.serialize(At { encoder, node: first })?;
            next = rest.next();
        }
        Ok(())
    }

    #[inline]
    fn serialize_tuple(self, _: usize) -> Result<Open<'e>> {
        self.open(Kind::Tuple, "")
    }

    #[inline]
    fn serialize_tuple_struct(self, name: &'static str, _: usize) -> Result<Open<'e>> {
        self.open(Kind::TupleStruct, name)
    }

    fn serialize_tuple_variant(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Open<'e>> {
        self.variant(name, index, variant, Kind::TupleStruct)
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Items<'e>> {
        self.items(Kind::Map, length)
    }

    #[inline]
    fn serialize_struct(self, name: &'static str, _: usize) -> Result<Open<'e>> {
        self.open(Kind::Struct, name)
    }

    fn serialize_struct_variant(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Open<'e>> {
        self.variant(name, index, variant, Kind::Struct)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// A list or a map that has not ended yet.
struct Items<'e> {
    encoder: &'e mut Encoder,
    /// The node of the elements or keys, and that of the values.
    first: &'static Node,
    second: &'static Node,
}

impl ser::SerializeSeq for Items<'_> {
    type Ok = ();
    type Error = WriteError;

    #[inline]
    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result {
        value.serialize(At { encoder: self.encoder, node: self.first })
    }

    #[inline]
    fn end(self) -> Result {
        Ok(())
    }
}

impl ser::SerializeMap for Items<'_> {
    type Ok = ();
    type Error = WriteError;

    #[inline]
    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result {
        key.serialize(At { encoder: self.encoder, node: self.first })
    }

    #[inline]
    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result {
        value.serialize(At { encoder: self.encoder, node: self.second })
    }

    #[inline]
    fn end(self) -> Result {
        Ok(())
    }
}

/// A tuple, a struct or a variant that has not ended yet.
struct Open<'e> {
    encoder: &'e mut Encoder,
    node: &'static Node,
    /// The node of the struct or the enum, and the name under which it is written.
    owner: &'static Node,
    name: &'static str,
    /// The index of the next part.
    index: usize,
    /// The last name that the reader does not have, and where its value begins.
    stranger: Option<(&'static str, usize)>,
}

impl Open<'_> {
    #[inline]
    fn next(&mut self) -> At<'_> {
        self.index += 1;
        At { node: self.encoder.part(self.node, self.index - 1), encoder: self.encoder }
    }

    /// Returns the node of the next part, which is written with this name.
    #[inline]
    fn named(&mut self, name: &'static str) -> &'static Node {
        let is_expected =
            self.node.parts.get(self.index).is_some_and(|part| part.names.first().is_some_and(|own| own == name));
        if !is_expected {
            self.unexpected(name);
        }
        self.next().node
    }

    #[cold]
    fn unexpected(&mut self, name: &'static str) {
        let Some(index) = self.node.parts.iter().position(|part| part.is_named(name)) else {
            if self.node.kind != Kind::Unknown {
                // A type may write other names than it reads.
                self.encoder.doubt(self.node, Cause::OtherName(name));
                self.stranger = Some((name, self.encoder.out.len()));
            }
            return;
        };
        match self.node.kind {
            _ if index == self.index => {}
            Kind::Enum => self.encoder.doubt(self.node, self.certain(Cause::OtherVariant(name))),
            _ => self.misplaced(index),
        }
    }

    /// Notes that the reader is at another field than the writer, and continues there. A field without bytes may be missing on either side.
    #[cold]
    fn misplaced(&mut self, index: usize) {
        let has_bytes = |at: &usize| !matches!(self.encoder.part(self.node, *at).kind, Kind::Unit | Kind::UnitStruct);
        let cause = match self.stranger.take() {
            _ if index > self.index => (self.index..index).find(has_bytes).map(|at| self.certain(Cause::Unwritten(at))),
            Some((name, begin)) if begin < self.encoder.out.len() => Some(self.certain(Cause::Unread(name))),
            _ => Some(Cause::OtherKind),
        };
        cause.into_iter().for_each(|cause| self.encoder.doubt(self.node, cause));
        self.index = index;
    }

    /// Returns `cause` if the reader is derived for the type that is written. Any other reader may still understand the bytes.
    fn certain(&self, cause: Cause) -> Cause {
        if self.node.is_derived && self.owner.name == self.name { cause } else { Cause::OtherKind }
    }

    #[inline]
    fn close(mut self) -> Result {
        if self.index != self.node.parts.len() {
            self.miscounted();
        }
        Ok(())
    }

    #[cold]
    fn miscounted(&mut self) {
        match self.node.kind {
            Kind::Unknown => {}
            Kind::Struct => self.misplaced(self.node.parts.len()),
            _ => self.encoder.doubt(self.node, Cause::OtherCount(self.index)),
        }
    }

    #[cold]
    fn skipped(&mut self, name: &'static str) {
        // A field that is never read may be left out.
        if self.node.kind == Kind::Unknown || self.node.parts.get(self.index).is_some_and(|part| part.is_named(name)) {
            self.encoder.doubt(self.node, Cause::Skipped(name));
        }
    }
}

macro_rules! tuples {
    ($($trait:ident $method:ident),*) => {$(
        impl ser::$trait for Open<'_> {
            type Ok = ();
            type Error = WriteError;

            #[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result {
                value.serialize(self.next())
            }

            #[inline]
            fn end(self) -> Result {
                self.close()
            }
        }
    )*};
}

tuples!(SerializeTuple serialize_element, SerializeTupleStruct serialize_field, SerializeTupleVariant serialize_field);

macro_rules! structs {
    ($($trait:ident),*) => {$(
        impl ser::$trait for Open<'_> {
            type Ok = ();
            type Error = WriteError;

            #[inline]
            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Result {
                value.serialize(At { node: self.named(name), encoder: self.encoder })
            }

            fn skip_field(&mut self, name: &'static str) -> Result {
                self.skipped(name);
                Ok(())
            }

            #[inline]
            fn end(self) -> Result {
                self.encoder.structs += 1;
                self.close()
            }
        }
    )*};
}

structs!(SerializeStruct, SerializeStructVariant);
