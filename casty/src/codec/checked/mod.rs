//! Encodes the values of users, and refuses those that would not read back.
//!
//! The format has neither names nor types, so it works only if `Serialize` writes exactly what `Deserialize` reads. The [`encoder`]
//! compares each part of a value with the [schema](super::Schema) of its type while it writes. There are three results:
//!
//! - All parts are as expected. Only a sample of such values is decoded, for what a hand-written implementation may still get wrong.
//! - A part certainly does not read back, for example a field that is left out. The value is refused.
//! - There is a [`Doubt`]. The value is decoded and encoded again, and refused unless the bytes agree.

mod doubt;
mod encoder;
mod numbers;
mod samples;
#[cfg(test)]
mod tests;

use std::any::type_name;
use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{LazyLock, OnceLock};

use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;

use self::doubt::Cause;
pub(crate) use self::doubt::{Doubt, Use};
use self::encoder::Encoder;
use super::added::reader::UnknownRule;
use super::added::tail::{bodies_of, may_have_tail, put_bodies};
use super::decoder::{self, Decoder, ReadError, Reading};
use super::described::take_unread;
use super::sandbox::{Purpose, Sandbox};
use super::schema::Kind;
use super::stack::{self, Floor};
use super::write_error::WriteError;
use super::{EncodeError, Fit, NewVariants, Shape};
use crate::base::StableMap;

/// Appends `value` to `out`, unless it would not read back.
pub(crate) fn encode_checked<T: Serialize + DeserializeOwned>(
    value: &T,
    used: Use,
    out: &mut Vec<u8>,
) -> Result<(), EncodeError> {
    Format::of(Shape::of_written::<T>).encode(value, used, out)
}

/// Encodes a value of the user that is neither state nor a message, unless it would not read back.
pub(crate) fn encode_value<T: Serialize + DeserializeOwned>(value: &T) -> Result<Vec<u8>, EncodeError> {
    let mut out = Vec::new();
    encode_checked(value, Use::Other, &mut out).map(|()| out)
}

/// Decodes a value. If it can, it also encodes the value again, and returns `true`.
pub(super) type ReadBack = fn(&mut Decoder<'_>, &mut Encoder) -> Result<bool, ReadError>;

pub(super) fn read<T: DeserializeOwned>(decoder: &mut Decoder<'_>, _: &mut Encoder) -> Result<bool, ReadError> {
    T::deserialize(decoder).map(|_| false)
}

pub(super) fn read_and_write<T: Serialize + DeserializeOwned>(
    decoder: &mut Decoder<'_>,
    encoder: &mut Encoder,
) -> Result<bool, ReadError> {
    let value = T::deserialize(decoder)?;
    Ok(encoder.write(&value).is_ok())
}

/// The checks of one type in this process.
#[derive(Debug)]
pub(crate) struct Format {
    shape: &'static Shape,
    /// One bit for each length of an encoding that was decoded, modulo 64. Other variants usually change the length.
    lengths: AtomicU64,
    /// Whether every value is decoded, because the encoder has missed a fault of the type.
    is_suspect: AtomicBool,
    /// Whether the type writes other names than it reads, and its samples show that this does no harm.
    is_renamed: bool,
    /// The fault of some values of the type, as far as its schema and samples show.
    flaw: Option<(String, Cause)>,
    /// The place of a hash table in the type.
    hash_table: Option<String>,
    schema: OnceLock<String>,
}

/// A value that was decoded, and encoded again if that was possible.
struct Decoded<'a> {
    reading: Reading<'a>,
    again: Option<Vec<u8>>,
    doubt: Option<Doubt>,
    /// The bytes of self-describing values that do not belong to their content, and the bodies of unknown added fields.
    unread: Vec<u8>,
}

/// The format of each type that the program has encoded, by the address of the function that returns its shape.
type Formats = StableMap<usize, &'static Format>;

impl Format {
    /// Returns the format of the type with this shape. The first call traces the type.
    pub(crate) fn of(shape: fn() -> Shape) -> &'static Self {
        static ALL: LazyLock<Mutex<Formats>> = LazyLock::new(Mutex::default);
        thread_local! {
            static USED: RefCell<Formats> = RefCell::default();
        }
        let key = shape as usize;
        if let Ok(Some(format)) = USED.try_with(|used| used.borrow().get(&key).copied()) {
            return format;
        }
        let known = ALL.lock().get(&key).copied();
        // Tracing runs the user's code, so it holds no lock. The memory is leaked once for each type and thread at most.
        let format = known.unwrap_or_else(|| Box::leak(Box::new(Self::new(shape()))));
        let format = *ALL.lock().entry(key).or_insert(format);
        let _ = USED.try_with(|used| used.borrow_mut().insert(key, format));
        format
    }

    /// Returns the format for a value whose reader is not known. Only what the encoder sees by itself is refused.
    pub(crate) fn unchecked() -> &'static Self {
        Self::of(Shape::unknown)
    }

    fn new(shape: Shape) -> Self {
        let shape: &'static Shape = Box::leak(Box::new(shape));
        let mut format = Self {
            shape,
            lengths: AtomicU64::new(0),
            is_suspect: AtomicBool::new(false),
            is_renamed: false,
            flaw: None,
            hash_table: shape.schema().hash_table(),
            schema: OnceLock::new(),
        };
        let schema = shape.schema();
        let plain = schema.walk(|node| node.kind != Kind::Described).into_iter().map(|slot| &schema.nodes[slot]);
        let mut doubt = plain.clone().find(|node| node.kind == Kind::Any).map(|node| Doubt { node, cause: Cause::Any });
        // The fields of a tuple have no names, so the encoder cannot see that one is written instead of another.
        let has_tuples = plain.clone().any(|node| node.kind == Kind::TupleStruct);
        let mut all_return = true;
        for sample in samples::of(schema) {
            let Ok(Ok(decoded)) = format.decode(&sample) else { continue };
            doubt = doubt.or(decoded.doubt.filter(Doubt::is_certain));
            all_return &= decoded.again.is_none_or(|again| again == sample);
            format.is_renamed |= decoded.doubt.is_some_and(|doubt| matches!(doubt.cause, Cause::OtherName(_)));
        }
        *format.is_suspect.get_mut() = has_tuples && !all_return;
        format.is_renamed &=
            all_return && !plain.clone().any(|node| matches!(node.kind, Kind::Described | Kind::Unknown));
        format.flaw = doubt.and_then(|doubt| Some((doubt.explain(schema)?, doubt.cause)));
        format
    }

    /// Returns the shape of the type.
    pub(crate) fn shape(&self) -> &Shape {
        self.shape
    }

    /// Returns the schema of the type as text.
    pub(crate) fn schema(&self) -> &str {
        self.schema.get_or_init(|| self.shape.schema().to_string())
    }

    /// Returns whether values that were stored with this schema can be read, unless they [have a new variant](Self::lacks_variant_in).
    pub(crate) fn reads(&self, stored: &str) -> bool {
        [Fit::Reads, Fit::Exchanges].iter().any(|fit| fit.holds(stored, self.schema()))
            || Fit::Grows.holds(self.schema(), stored)
    }

    /// Returns whether a value that was stored with a fitting schema has a variant that this type lacks.
    pub(crate) fn lacks_variant_in(&self, stored: &str, value: &[u8]) -> bool {
        self.lacks_variant_in_any(stored, &[value])
    }

    /// Works like [`lacks_variant_in`](Self::lacks_variant_in), for several values with one schema.
    pub(crate) fn lacks_variant_in_any(&self, stored: &str, values: &[&[u8]]) -> bool {
        let Some(variants) = NewVariants::between(self.schema(), stored) else { return false };
        values.iter().any(|value| variants.occur_in(value) || variants.has_tagged && !self.keeps(value))
    }

    /// Returns whether this type decodes a stored value, and encodes it again without a change, apart from the added fields that it lacks.
    ///
    /// The writer of the value has checked the same with its type. So this finds the variants that a schema does not name.
    pub(crate) fn keeps(&self, value: &[u8]) -> bool {
        match self.decode(value) {
            Ok(Ok(decoded)) => !self.changes(value, decoded),
            Ok(Err(error)) => error.is_too_deep(),
            Err(_) => false,
        }
    }

    /// Returns whether the values that a run has stored with this schema can be read. Their types may have had other names and variants.
    pub(crate) fn reads_value(&self, stored: &str) -> bool {
        Fit::holds_for_value(stored, self.schema())
    }

    /// Returns where the type has a hash table, if it has one.
    pub(crate) fn hash_table(&self) -> Option<&str> {
        self.hash_table.as_deref()
    }

    /// Returns whether messages that were stored with this schema can be read. Their Rust type may have had another name, and more variants.
    pub(crate) fn reads_message(&self, stored: &str) -> bool {
        [Fit::Reads, Fit::Exchanges].iter().any(|fit| fit.holds_for_message(stored, self.schema()))
            || Fit::Grows.holds_for_message(self.schema(), stored)
    }

    /// Checks that this program accepts the bytes of a message or a reply. That is not required of a value that is only sent.
    pub(crate) fn verify_stored(&self, of: &'static str, bytes: &[u8]) -> Result<(), EncodeError> {
        let remedy = "make the `Deserialize` of its types read what their `Serialize` writes";
        self.fault(Use::Stored, bytes, None, false)
            .map_or(Ok(()), |fault| Err(refusal(of, Use::Stored, &fault, remedy)))
    }

    /// Returns why some values of the type will be refused, and what to do. `None` does not prove that all values work.
    pub(crate) fn flaw(&self, used: Use) -> Option<String> {
        self.flaw.as_ref().map(|(flaw, cause)| format!("{flaw}; {}", cause.remedy(used)))
    }

    /// Appends `value` to `out`, unless it would not read back.
    #[inline]
    pub(crate) fn encode<T: Serialize + ?Sized>(
        &self,
        value: &T,
        used: Use,
        out: &mut Vec<u8>,
    ) -> Result<(), EncodeError> {
        self.encode_by(type_name::<T>(), used, out, &|encoder| encoder.write(value))
    }

    fn encode_by(&self, of: &'static str, used: Use, out: &mut Vec<u8>, write: Write<'_>) -> Result<(), EncodeError> {
        let begin = out.len();
        let doubt = self.write_by(of, used, out, write)?;
        self.verify(of, used, &out[begin..], doubt)
    }

    /// Appends `value` to `out`. The bytes must be [verified](Self::verify) before they are stored or sent.
    #[inline]
    pub(crate) fn write<T: Serialize + ?Sized>(
        &self,
        value: &T,
        used: Use,
        out: &mut Vec<u8>,
    ) -> Result<Option<Doubt>, EncodeError> {
        self.write_by(type_name::<T>(), used, out, &|encoder| encoder.write(value))
    }

    fn write_by(
        &self,
        of: &'static str,
        used: Use,
        out: &mut Vec<u8>,
        write: Write<'_>,
    ) -> Result<Option<Doubt>, EncodeError> {
        let (begin, mut encoder) = (out.len(), self.encoder(std::mem::take(out)));
        let mut written = write(&mut encoder);
        if written.as_ref().is_err_and(WriteError::is_too_deep) {
            encoder.rewind(begin);
            stack::run_codec(stack::ENCODE_BYTES_MAX, &mut |floor| {
                encoder.floor = floor;
                written = write(&mut encoder);
            });
        }
        let doubt = encoder.doubt;
        *out = encoder.finish();
        match written {
            Ok(()) => Ok(doubt),
            Err(error) if error.is_skipped_variant() => {
                Err(refusal(of, used, &format!("{error}, because it has `skip`"), "use another variant"))
            }
            Err(error) => Err(EncodeError::new(of, error.to_string())),
        }
    }

    fn encoder(&self, out: Vec<u8>) -> Encoder {
        Encoder::new(out, Floor::near(), &self.shape.schema().nodes)
    }

    /// Checks that the bytes of a `of` read back. `doubt` is what [`write`](Self::write) has returned for them.
    #[inline]
    pub(crate) fn verify(
        &self,
        of: &'static str,
        used: Use,
        bytes: &[u8],
        doubt: Option<Doubt>,
    ) -> Result<(), EncodeError> {
        let length = 1 << (bytes.len() % 64);
        let is_suspect = self.is_suspect.load(Ordering::Relaxed);
        if doubt.is_none() && !is_suspect && self.lengths.load(Ordering::Relaxed) & length != 0 {
            return Ok(());
        }
        let fault = match doubt {
            Some(doubt) if doubt.is_certain() => Some(String::new()),
            Some(Doubt { cause: Cause::OtherName(_), .. }) if self.is_renamed => self.fault(used, bytes, None, false),
            _ => self.fault(used, bytes, doubt.map(|doubt| doubt.cause), doubt.is_some() || is_suspect),
        };
        let Some(fault) = fault else {
            self.lengths.fetch_or(if doubt.is_none() { length } else { 0 }, Ordering::Relaxed);
            return Ok(());
        };
        self.is_suspect.fetch_or(doubt.is_none(), Ordering::Relaxed);
        Err(match doubt.map(|doubt| (doubt.cause, doubt.explain(self.shape.schema()))) {
            Some((cause, Some(explained))) => refusal(of, used, &explained, &cause.remedy(used)),
            Some((Cause::Unknown, _)) => refusal(of, used, &fault, &used.remedy()),
            _ => refusal(of, used, &fault, "make the `Deserialize` of its types read what their `Serialize` writes"),
        })
    }

    /// Decodes a value, and returns what is wrong with it. If `compares`, the decoded value must also have the same encoding.
    #[cold]
    fn fault(&self, used: Use, bytes: &[u8], cause: Option<Cause>, compares: bool) -> Option<String> {
        // The receiver of a message may accept a value that the sender rejects, and reports it otherwise.
        let may_reject = !used.is_stored() && matches!(cause, None | Some(Cause::Unknown));
        let first = match self.decode(bytes) {
            Ok(Ok(decoded)) => decoded,
            Ok(Err(error)) if error.is_too_deep() || error.is_rejection() && may_reject => return None,
            Ok(Err(error)) => return Some(format!("it cannot be decoded: {error}")),
            Err(_) => return (!may_reject).then(|| "its `Deserialize` panics".to_owned()),
        };
        if let Some(field) = UnknownRule::Reject.rejected(&first.reading.unknown) {
            return Some(format!("its added field `{field}` is not read"));
        }
        (compares && self.changes(bytes, first)).then(|| "it is decoded as another value".to_owned())
    }

    /// Returns whether the value that was decoded from `bytes` has another encoding.
    fn changes(&self, bytes: &[u8], first: Decoded<'_>) -> bool {
        let Some(again) = first.again else { return false };
        // The numbers of structs depend on the order of a hash table, and an unknown field has a record but no content.
        let has_other_records = self.hash_table.is_some() || !first.reading.unknown.is_empty();
        let is_same = |[one, more]: [&[u8]; 2], [other, rest]: [&[u8]; 2]| {
            is_permutation([one, more], [other, rest])
                || has_other_records && is_permutation([&bodies_of(one), more], [&bodies_of(other), rest])
        };
        if is_same([bytes, &[]], [&again, &[]]) {
            return false;
        }

        // As in JSON, a self-describing value may have fields that are written and not read. They do not count.
        let unread_again = self.decode(&again).ok().and_then(Result::ok).map(|second| second.unread);
        if unread_again.is_some_and(|unread| is_same([bytes, &unread], [&again, &first.unread])) {
            return false;
        }
        // The comparison says nothing about a type that is encoded differently each time, for example with a random nonce.
        let repeated = self.decode(bytes).ok().and_then(Result::ok).and_then(|decoded| decoded.again);
        repeated.is_some_and(|repeated| is_same([&again, &[]], [&repeated, &[]]))
    }

    /// Returns what this type makes of a value, or `None` if it cannot decode it.
    pub(super) fn survey<'a>(&self, value: &'a [u8]) -> Option<Reading<'a>> {
        Some(self.decode(value).ok()?.ok()?.reading)
    }

    /// Returns whether a value has an added field that this type lacks, and must not drop.
    pub(crate) fn lacks_field_in(&self, value: &[u8]) -> bool {
        let reading = may_have_tail(value).then(|| self.survey(value)).flatten();
        reading.is_some_and(|reading| UnknownRule::RejectProtected.rejected(&reading.unknown).is_some())
    }

    /// Decodes a value in the sandbox.
    fn decode<'a>(&self, bytes: &'a [u8]) -> std::thread::Result<Result<Decoded<'a>, ReadError>> {
        let (_sandbox, mut encoder) = (Sandbox::enter(Purpose::Check), self.encoder(Vec::new()));
        let read_back = self.shape.read_back();
        let mut is_written = false;
        let mut read_with = |floor| {
            decoder::read_whole(bytes, floor, &mut |decoder| {
                drop(take_unread());
                encoder.rewind(0);
                encoder.floor = floor;
                is_written = read_back(decoder, &mut encoder)?;
                Ok(())
            })
        };
        let read = catch_unwind(AssertUnwindSafe(|| {
            let mut read = read_with(Floor::near());
            if read.as_ref().is_err_and(ReadError::is_too_deep) {
                stack::run_codec(usize::MAX, &mut |floor| read = read_with(floor));
            }
            read
        }));

        let mut unread = take_unread();
        Ok(read?.and_then(|reading| match reading.remaining {
            0 => {
                put_bodies(reading.unknown.iter().map(|unknown| unknown.record).collect(), &mut unread);
                let doubt = encoder.doubt;
                Ok(Decoded { reading, again: is_written.then(|| encoder.finish()), doubt, unread })
            }
            rest => Err(ReadError::malformed(format_args!("it is too long (remaining bytes: {rest})"))),
        }))
    }
}

/// Encodes one value. Only this is compiled for each type.
type Write<'a> = &'a dyn Fn(&mut Encoder) -> Result<(), WriteError>;

#[cold]
fn refusal(of: &'static str, used: Use, cause: &str, remedy: &str) -> EncodeError {
    let what = match used {
        Use::Field(name) => &format!("the field `{name}`"),
        Use::Event => "the event",
        Use::Message => "the message",
        Use::Reply => "the reply",
        Use::Stored | Use::Other => "the value",
    };
    EncodeError { of, why: format!("{what} would not read back: {cause}; {remedy}"), is_unsupported: true }
}

/// Returns whether two pairs of slices have the same bytes, in any order. A hash map has its entries in another order each time.
fn is_permutation(one: [&[u8]; 2], other: [&[u8]; 2]) -> bool {
    let counts = |slices: [&[u8]; 2]| {
        let mut counts = [0_usize; 256];
        slices.into_iter().flatten().for_each(|byte| counts[usize::from(*byte)] += 1);
        counts
    };
    one == other || counts(one) == counts(other)
}
