//! Writes long lists of numbers. They are gathered on the stack, because growing a `Vec` by one number takes longer than encoding it.

use std::fmt::Display;

use serde::ser::{Error, Impossible, Serialize, Serializer};

use crate::codec::schema::Kind;

/// Shorter lists are written faster one by one.
const GATHERED_FROM: usize = 16;

/// The size of the buffer on the stack.
const GATHERED_BYTES: usize = 1_024;

/// The place for one number of up to 64 bits.
pub(super) type Room = [u8; 9];

/// Writes a number of variable length, and returns that length.
#[inline]
pub(super) fn put_unsigned(room: &mut Room, number: u64) -> usize {
    let Ok(short) = u32::try_from(number) else { return put_marked(room, 253, number.to_le_bytes()) };
    match short {
        ..=250 => put_fixed(room, [short as u8]),
        251..=0xffff => put_marked(room, 251, (short as u16).to_le_bytes()),
        _ => put_marked(room, 252, short.to_le_bytes()),
    }
}

#[inline]
fn put_marked<const N: usize>(room: &mut Room, marker: u8, bytes: [u8; N]) -> usize {
    room[0] = marker;
    room[1..=N].copy_from_slice(&bytes);
    N + 1
}

#[inline]
fn put_fixed<const N: usize>(room: &mut Room, bytes: [u8; N]) -> usize {
    room[..N].copy_from_slice(&bytes);
    N
}

/// Maps signed numbers to unsigned ones, so that those near zero stay short.
#[inline]
pub(super) fn zigzag(number: i64) -> u64 {
    ((number << 1) ^ (number >> 63)).cast_unsigned()
}

/// Returns whether [`write_all`] pays for a list of this length, whose reader expects elements of this kind.
pub(super) fn is_faster(kind: Kind, length: usize) -> bool {
    use Kind::{F32, F64, I8, I16, I32, I64, U8, U16, U32, U64};
    length >= GATHERED_FROM && matches!(kind, U8 | U16 | U32 | U64 | I8 | I16 | I32 | I64 | F32 | F64)
}

/// Appends values as long as they are numbers of this kind. Returns the first one that is not, and those behind it.
// Inlined, the buffer would be on the stack once for each level of a nested value.
#[inline(never)]
pub(super) fn write_all<I: Iterator<Item: Serialize>>(
    mut values: I,
    kind: Kind,
    out: &mut Vec<u8>,
) -> (Option<I::Item>, I) {
    let mut gathered = [0; GATHERED_BYTES];
    loop {
        let mut length = 0;
        // The comparison lets the compiler drop both checks of the bounds.
        while length <= GATHERED_BYTES - size_of::<Room>()
            && let Some(room) = gathered[length..].first_chunk_mut()
        {
            let next = values.next();
            if let Some(value) = &next
                && let Ok(written) = value.serialize(Number { kind, room })
            {
                length += written;
            } else {
                out.extend_from_slice(&gathered[..length]);
                return (next, values);
            }
        }
        out.extend_from_slice(&gathered[..length]);
    }
}

/// A serializer for one number of a kind. Its result is the number of bytes.
struct Number<'a> {
    kind: Kind,
    room: &'a mut Room,
}

/// The value is left to the [encoder](super::encoder), which reports its faults.
#[derive(Debug, thiserror::Error)]
#[error("the value is no number of the expected kind")]
struct Other;

impl Error for Other {
    fn custom<T: Display>(_: T) -> Self {
        Self
    }
}

type Never = Impossible<usize, Other>;

macro_rules! numbers {
    ($($method:ident($value:ident: $type:ty) $kind:ident => $put:ident($argument:expr);)*) => {$(
        #[inline]
        fn $method(self, $value: $type) -> Result<usize, Other> {
            if self.kind == Kind::$kind { Ok($put(self.room, $argument)) } else { Err(Other) }
        }
    )*};
}

macro_rules! others {
    ($($method:ident $(<$inner:ident>)? ($($type:ty),*) -> $result:ty;)*) => {$(
        #[inline]
        fn $method $(<$inner: Serialize + ?Sized>)? (self, $(_: $type),*) -> Result<$result, Other> {
            Err(Other)
        }
    )*};
}

impl Serializer for Number<'_> {
    type Ok = usize;
    type Error = Other;
    type SerializeSeq = Never;
    type SerializeTuple = Never;
    type SerializeTupleStruct = Never;
    type SerializeTupleVariant = Never;
    type SerializeMap = Never;
    type SerializeStruct = Never;
    type SerializeStructVariant = Never;

    numbers! {
        serialize_u8(value: u8) U8 => put_fixed([value]);
        serialize_u16(value: u16) U16 => put_unsigned(value.into());
        serialize_u32(value: u32) U32 => put_unsigned(value.into());
        serialize_u64(value: u64) U64 => put_unsigned(value);
        serialize_i8(value: i8) I8 => put_fixed(value.to_le_bytes());
        serialize_i16(value: i16) I16 => put_unsigned(zigzag(value.into()));
        serialize_i32(value: i32) I32 => put_unsigned(zigzag(value.into()));
        serialize_i64(value: i64) I64 => put_unsigned(zigzag(value));
        serialize_f32(value: f32) F32 => put_fixed(value.to_le_bytes());
        serialize_f64(value: f64) F64 => put_fixed(value.to_le_bytes());
    }

    others! {
        serialize_bool(bool) -> usize;
        serialize_char(char) -> usize;
        serialize_str(&str) -> usize;
        serialize_bytes(&[u8]) -> usize;
        serialize_unit() -> usize;
        serialize_none() -> usize;
        serialize_some<T>(&T) -> usize;
        serialize_unit_struct(&'static str) -> usize;
        serialize_unit_variant(&'static str, u32, &'static str) -> usize;
        serialize_newtype_struct<T>(&'static str, &T) -> usize;
        serialize_newtype_variant<T>(&'static str, u32, &'static str, &T) -> usize;
        serialize_seq(Option<usize>) -> Never;
        serialize_tuple(usize) -> Never;
        serialize_tuple_struct(&'static str, usize) -> Never;
        serialize_tuple_variant(&'static str, u32, &'static str, usize) -> Never;
        serialize_map(Option<usize>) -> Never;
        serialize_struct(&'static str, usize) -> Never;
        serialize_struct_variant(&'static str, u32, &'static str, usize) -> Never;
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}
