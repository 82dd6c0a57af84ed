//! The bytes of the added fields of a value: records, their total length with its bytes reversed, and [`END`].
//!
//! A record has the number of its struct, its position among the struct's added fields with the flag `may_drop`, the field's name, the
//! body of its value, and the records of that value. Structs are numbered in the order in which they end in the body, from 0. Unit structs,
//! and variants that aren't tuples, count too, because they can gain fields. Records are sorted by struct and position.

use std::borrow::Cow;

use crate::codec::plain::{Cursor, put_bytes, put_number};

/// The last bytes of a tail. No text contains them, but a body that ends with numbers or raw bytes can.
const END: [u8; 2] = [0xc1, 0xfa];

/// The most bytes of a number.
const NUMBER_BYTES: usize = 9;

/// The struct of an added field, and the field's position there.
pub(in crate::codec) type FieldPlace = (u64, u32);

/// An added field that differs from its default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::codec) struct FieldRecord<'a> {
    pub(in crate::codec) place: FieldPlace,
    pub(in crate::codec) may_drop: bool,
    /// Only errors use the name, so a field can be renamed.
    pub(in crate::codec) name: &'a str,
    pub(in crate::codec) body: &'a [u8],
    pub(in crate::codec) records: Records<'a>,
}

impl FieldRecord<'_> {
    pub(in crate::codec) fn put(&self, out: &mut Vec<u8>) {
        let (number, position) = self.place;
        put_number(number, out);
        put_number(u64::from(position) << 1 | u64::from(self.may_drop), out);
        put_bytes(self.name.as_bytes(), out);
        put_bytes(self.body, out);
        put_bytes(self.records.0, out);
    }
}

/// Encoded records. The iterator ends at the first malformed one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::codec) struct Records<'a>(pub(in crate::codec) &'a [u8]);

impl Records<'_> {
    /// Returns whether the bytes are sorted records. It doesn't look into their values.
    pub(in crate::codec) fn are_valid(mut self) -> bool {
        let mut last = None;
        for record in &mut self {
            if last.replace(record.place) >= Some(record.place) {
                return false;
            }
        }
        self.0.is_empty()
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = FieldRecord<'a>;

    fn next(&mut self) -> Option<FieldRecord<'a>> {
        let mut bytes = Cursor(self.0);
        let number = bytes.number()?;
        let position_and_flag: u32 = bytes.number()?;
        let record = FieldRecord {
            place: (number, position_and_flag >> 1),
            may_drop: position_and_flag & 1 == 1,
            name: bytes.text()?,
            body: bytes.bytes()?,
            records: Records(bytes.bytes()?),
        };

        self.0 = bytes.0;
        Some(record)
    }
}

/// Returns `false` if a value certainly has no tail.
#[inline]
pub(crate) fn may_have_tail(value: &[u8]) -> bool {
    value.ends_with(&END)
}

/// Appends a tail with these encoded records, unless there are none.
pub(in crate::codec) fn put_tail(records: &[u8], out: &mut Vec<u8>) {
    if records.is_empty() {
        return;
    }
    out.extend_from_slice(records);

    let length_begins = out.len();
    put_number(records.len() as u64, out);
    out[length_begins..].reverse();
    out.extend_from_slice(&END);
}

/// Returns the body and the records of a value that looks as if it had a tail. It has one only if its type reads exactly that body.
pub(in crate::codec) fn split(value: &[u8]) -> Option<(&[u8], Records<'_>)> {
    let rest = value.strip_suffix(&END)?;

    let mut reversed = [0; NUMBER_BYTES];
    for (place, byte) in reversed.iter_mut().zip(rest.iter().rev()) {
        *place = *byte;
    }
    let mut length_bytes = Cursor(&reversed);
    let length: usize = length_bytes.number()?;
    let records_end = rest.len().checked_sub(NUMBER_BYTES - length_bytes.0.len())?;

    let (body, records) = rest[..records_end].split_at(records_end.checked_sub(length)?);
    (length > 0 && Records(records).are_valid()).then_some((body, Records(records)))
}

/// Returns the bodies of a value and of its added fields. Unlike the numbers of structs, they have the same bytes for each order of a hash table.
pub(crate) fn bodies_of(value: &[u8]) -> Cow<'_, [u8]> {
    let Some((body, records)) = split(value) else { return Cow::Borrowed(value) };
    let mut bodies = body.to_vec();
    put_bodies(records.collect(), &mut bodies);
    Cow::Owned(bodies)
}

/// Appends the bodies of these records and of all records inside them.
pub(in crate::codec) fn put_bodies(mut open: Vec<FieldRecord<'_>>, out: &mut Vec<u8>) {
    while let Some(record) = open.pop() {
        out.extend_from_slice(record.body);
        open.extend(record.records);
    }
}
