//! The only file that uses bincode. bincode encodes casty's own values, and [`decoder`] decodes all values. The values of users have
//! the same format, and are encoded by [`checked`](super::checked).

use std::any::type_name;
use std::mem::forget;

use bincode::config::standard;
use bincode::enc::write::Writer;
use bincode::error::EncodeError as BincodeError;
use bincode::serde::EncodeError as SerdeError;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::added::reader::UnknownRule;
use super::added::tail::may_have_tail;
use super::decoder::{self, ReadError, ReadValue};
use super::stack::{self, Floor};
use super::{Codec, DecodeError, Doubt, EncodeError, Format, TOO_DEEP, Use, added};

/// bincode 2: little-endian, variable-length integers.
#[derive(Clone, Copy, Debug)]
pub struct Bincode;

impl Codec for Bincode {
    const ID: u8 = 1;

    fn encode_into<T: Serialize + ?Sized>(value: &T, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        let begin = out.len();
        let (encoded, has_added_fields) = added::watch(|| encode_body(value, out));
        if !has_added_fields {
            return encoded;
        }

        // bincode has written them into the body.
        out.truncate(begin);
        let format = Format::unchecked();
        let doubt = format.write(value, Use::Other, out)?;
        doubt
            .filter(Doubt::is_certain)
            .map_or(Ok(()), |certain| format.verify(type_name::<T>(), Use::Other, &out[begin..], Some(certain)))
    }

    fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
        decode_whole(bytes, stack::DECODE_BYTES_MAX, UnknownRule::RejectProtected)
    }

    fn decode_stored<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
        decode_whole(bytes, usize::MAX, UnknownRule::Ignore)
    }

    fn decode_prefix<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<(T, usize), DecodeError> {
        read(stack::DECODE_BYTES_MAX, bytes).map(|(value, rest)| (value, bytes.len() - rest.len()))
    }
}

/// Appends a value without added fields to `out`.
pub(crate) fn encode_body<T: Serialize + ?Sized>(value: &T, out: &mut Vec<u8>) -> Result<(), EncodeError> {
    let begin = out.len();
    let mut encoded = write(value, out, Floor::near());
    if encoded.as_ref().is_err_and(|why| is_too_deep(why)) {
        out.truncate(begin);
        stack::run_codec(stack::ENCODE_BYTES_MAX, &mut |floor| encoded = write(value, out, floor));
    }
    encoded.map_err(|why| encode_error(type_name::<T>(), &why))
}

/// Decodes a value at the start of `bytes`, and returns the remaining bytes. Uses at most `stack_max` bytes of stack.
fn read<'a, T: Deserialize<'a>>(stack_max: usize, bytes: &'a [u8]) -> Result<(T, &'a [u8]), DecodeError> {
    let decoded = match decoder::read(bytes, Floor::near()) {
        Err(why) if why.is_too_deep() => read_deep(stack_max, bytes).unwrap_or(Err(why)),
        decoded => decoded,
    };
    decoded.map_err(|why| decode_error(type_name::<T>(), bytes.len(), &why))
}

#[cold]
fn read_deep<'a, T: Deserialize<'a>>(stack_max: usize, bytes: &'a [u8]) -> Option<Result<(T, &'a [u8]), ReadError>> {
    let mut decoded = None;
    // The replaced value is always `None`. `forget` avoids generating code to drop it for each type.
    stack::run_codec(stack_max, &mut |floor| forget(decoded.replace(decoder::read(bytes, floor))));
    decoded
}

/// Decodes a value that fills `bytes`. Uses at most `stack_max` bytes of stack.
pub(super) fn decode_whole<T: DeserializeOwned>(
    bytes: &[u8],
    stack_max: usize,
    rule: UnknownRule,
) -> Result<T, DecodeError> {
    if !may_have_tail(bytes) {
        match decoder::read(bytes, Floor::near()) {
            Ok((value, [])) => return Ok(value),
            Ok((_, rest)) => return Err(trailing(type_name::<T>(), bytes.len(), rest.len())),
            Err(why) if !why.is_too_deep() => return Err(decode_error(type_name::<T>(), bytes.len(), &why)),
            Err(_) => {}
        }
    }
    decode_unusual(bytes, stack_max, rule)
}

/// Decodes a value that is nested deeply, or may have added fields.
#[cold]
fn decode_unusual<T: DeserializeOwned>(bytes: &[u8], stack_max: usize, rule: UnknownRule) -> Result<T, DecodeError> {
    let mut decoded = None;
    read_unusual(type_name::<T>(), bytes, stack_max, rule, &mut |decoder| {
        decoded = Some(T::deserialize(decoder)?);
        Ok(())
    })?;
    match decoded {
        Some(value) => Ok(value),
        None => unreachable!("a successful read has a value"),
    }
}

/// The part of [`decode_unusual`] that is the same for all types.
fn read_unusual<'a>(
    of: &'static str,
    bytes: &'a [u8],
    stack_max: usize,
    rule: UnknownRule,
    read: ReadValue<'_, 'a>,
) -> Result<(), DecodeError> {
    // A value without a tail has already proved to be too deep for this stack.
    let mut reading =
        if may_have_tail(bytes) { decoder::read_whole(bytes, Floor::near(), read) } else { Err(ReadError::too_deep()) };
    if reading.as_ref().is_err_and(ReadError::is_too_deep) {
        stack::run_codec(stack_max, &mut |floor| reading = decoder::read_whole(bytes, floor, read));
    }

    let reading = reading.map_err(|why| decode_error(of, bytes.len(), &why))?;
    if reading.remaining > 0 {
        return Err(trailing(of, bytes.len(), reading.remaining));
    }
    match rule.rejected(&reading.unknown) {
        Some(field) => Err(DecodeError::UnknownField { of, field: field.to_owned() }),
        None => Ok(()),
    }
}

/// The error is boxed to keep the result of every call small.
fn write<T: Serialize + ?Sized>(value: &T, out: &mut Vec<u8>, floor: Floor) -> Result<(), Box<BincodeError>> {
    bincode::serde::encode_into_writer(value, StackCheckedWriter { out, floor }, standard()).map_err(Box::new)
}

#[cold]
fn is_too_deep(why: &BincodeError) -> bool {
    matches!(why, BincodeError::Other(TOO_DEEP)) || matches!(why, BincodeError::OtherString(why) if why == TOO_DEEP)
}

/// Appends to a vector until the stack reaches the floor. With `std::io::Write` instead, encoding a small value takes a
/// fifth more instructions.
struct StackCheckedWriter<'a> {
    out: &'a mut Vec<u8>,
    floor: Floor,
}

impl Writer for StackCheckedWriter<'_> {
    #[inline(always)]
    fn write(&mut self, bytes: &[u8]) -> Result<(), BincodeError> {
        if self.floor.is_reached() {
            return Err(BincodeError::Other(TOO_DEEP));
        }
        self.out.extend_from_slice(bytes);
        Ok(())
    }
}

#[cold]
fn decode_error(of: &'static str, bytes: usize, why: &ReadError) -> DecodeError {
    if why.is_too_deep() {
        DecodeError::TooDeep { of }
    } else {
        DecodeError::Malformed { of, bytes, why: why.to_string() }
    }
}

#[cold]
fn trailing(of: &'static str, bytes: usize, rest: usize) -> DecodeError {
    DecodeError::Trailing { of, used: bytes - rest, bytes }
}

#[cold]
fn encode_error(of: &'static str, why: &BincodeError) -> EncodeError {
    let (why, is_unsupported) = match why {
        why if is_too_deep(why) => (TOO_DEEP.to_owned(), false),
        BincodeError::Serde(SerdeError::SequenceMustHaveLength) => {
            ("the format needs the length of each map and sequence; remove serde's `flatten`".to_owned(), true)
        }
        BincodeError::OtherString(why) if why.ends_with(super::NO_RETRY) => (why.clone(), true),
        why => (why.to_string(), false),
    };
    EncodeError { of, why, is_unsupported }
}
