//! Changes of some fields of a state: how they are encoded, and what they replace in the [encoded state](super::fields).
//!
//! A change lists its fields in the order of their names, each as in a state: the name and the value. In a change with patches, a
//! flag precedes each field. If it is set, the name is followed by the new length of the value, the hash of the old value, and the
//! splices with their count. A splice is the number of bytes to keep, the number of bytes to remove, and the bytes to insert.

use std::ops::Range;

use super::diff::{Splice, diff};
use super::fields::{PATCHES, SOME};
use super::plain::{Cursor, put_bytes, put_number};
use crate::base::stable_hash;

/// Shorter values are always written whole.
pub(crate) const PATCHED_FROM: usize = 128;

/// The new value of a field.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Edit<'a> {
    pub(crate) name: &'a str,
    pub(crate) value: &'a [u8],
    /// The stored value, if the change may have a patch for it.
    pub(crate) stored: Option<&'a [u8]>,
}

/// An encoded change of some fields, without its kind. It is checked when it is [planned](Self::plan).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Edits<'a> {
    pub(super) has_patches: bool,
    pub(super) bytes: &'a [u8],
}

/// Why edits cannot be applied to a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum EditError {
    #[error("the change or the fields that it changes are malformed")]
    Malformed,
    #[error("the change has a patch for another value than the stored one")]
    OtherValue,
}

/// Encodes a change. The edits must be in the order of their names.
///
/// `patched` gets the position of each edit that has become a patch, and the range of its old value outside of which nothing has changed.
pub(crate) fn encode_edits<'a>(
    edits: impl Iterator<Item = Edit<'a>> + Clone,
    patched: impl Fn(usize, Range<usize>),
) -> Vec<u8> {
    /// The usual size of a flag and two lengths.
    const LENGTHS: usize = 8;
    let base = |edit: &Edit<'a>| edit.stored.filter(|_| edit.value.len() >= PATCHED_FROM);
    let has_patches = edits.clone().any(|edit| base(&edit).is_some());
    let bytes = |edit: Edit<'a>| LENGTHS + edit.name.len() + base(&edit).map_or(edit.value.len(), |_| PATCHED_FROM);
    let mut out = Vec::with_capacity(1 + edits.clone().map(bytes).sum::<usize>());
    out.push(if has_patches { PATCHES } else { SOME });
    for (position, edit) in edits.enumerate() {
        if let Some(range) = base(&edit).and_then(|stored| put_patch(edit.name, stored, edit.value, &mut out)) {
            patched(position, range);
        } else {
            out.extend(has_patches.then_some(0));
            put_bytes(edit.name.as_bytes(), &mut out);
            put_bytes(edit.value, &mut out);
        }
    }
    out
}

/// Appends a field as a patch, unless the value itself is about as short. Returns the range of `old` that has all splices.
fn put_patch(name: &str, old: &[u8], new: &[u8], out: &mut Vec<u8>) -> Option<Range<usize>> {
    /// The most bytes of the hash and the count, and of the numbers of one splice.
    const NUMBERS: usize = 16;
    let splices = diff(old, new);
    if splices.iter().fold(NUMBERS, |bytes, splice| bytes + NUMBERS + splice.with.len()) >= new.len() {
        return None;
    }
    out.push(1);
    put_bytes(name.as_bytes(), out);
    put_number(new.len() as u64, out);
    out.extend_from_slice(&stable_hash(old).to_le_bytes());
    put_number(splices.len() as u64, out);
    let start = splices.first().map_or(0, |first| first.at.start);
    let mut from = 0;
    for Splice { at, with } in splices {
        put_number((at.start - from) as u64, out);
        put_number(at.len() as u64, out);
        put_bytes(with, out);
        from = at.end;
    }
    Some(start..from)
}

impl<'a> Edits<'a> {
    /// Checks the edits, and replaces `splices` by those that apply them to the state in `row[start..]`. The result depends on the bytes
    /// only, so it is the same on every replica.
    pub(crate) fn plan(self, row: &[u8], start: usize, splices: &mut Vec<Splice<'a>>) -> Result<(), EditError> {
        use EditError::{Malformed, OtherValue};
        let (mut change, mut state, mut last) = (Cursor(self.bytes), Cursor(&row[start..]), None);
        let _version: u32 = state.number().ok_or(Malformed)?;
        splices.clear();
        while !change.0.is_empty() {
            let is_patch = self.has_patches && change.flag().ok_or(Malformed)?;
            let field = change;
            let name = change.bytes().filter(|name| last < Some(*name)).ok_or(Malformed)?;
            last = Some(name);
            let is_text = |(_, old): &(_, Option<_>)| old.is_some() || str::from_utf8(name).is_ok();
            let (stored, old) = take_field(&mut state, name).filter(is_text).ok_or(Malformed)?;
            let end = row.len() - state.0.len();
            if !is_patch {
                change.bytes().ok_or(Malformed)?;
                splices.push(Splice { at: end - stored.len()..end, with: change.since(field) });
                continue;
            }
            let old = old.ok_or(OtherValue)?;
            let length: usize = change.number().ok_or(Malformed)?;
            splices.push(Splice { at: end - stored.len()..end - old.len(), with: change.since(field) });
            if change.array().ok_or(Malformed)? != stable_hash(old).to_le_bytes() {
                return Err(OtherValue);
            }
            take_splices(&mut change, end - old.len()..end, splices).filter(|new| *new == length).ok_or(Malformed)?;
        }
        Ok(())
    }
}

/// Reads the fields of a state up to the one with this name. Returns the bytes of the whole field, and its value. Without such a field,
/// the bytes are empty, and `state` is at the place for it.
fn take_field<'a>(state: &mut Cursor<'a>, name: &[u8]) -> Option<(&'a [u8], Option<&'a [u8]>)> {
    while !state.0.is_empty() {
        let field = *state;
        let (order, value) = (state.bytes()?.cmp(name), state.bytes()?);
        if order.is_eq() {
            return Some((state.since(field), Some(value)));
        } else if order.is_gt() {
            *state = field;
            break;
        }
    }
    Some((&[], None))
}

/// Reads the splices for the value in this range of a row. Returns the new length of the value.
fn take_splices<'a>(change: &mut Cursor<'a>, value: Range<usize>, splices: &mut Vec<Splice<'a>>) -> Option<usize> {
    let (mut from, mut length) = (value.start, value.len());
    for _ in 0..change.number::<usize>()? {
        let start = from.checked_add(change.number()?)?;
        from = start.checked_add(change.number()?).filter(|end| *end <= value.end)?;
        let with = change.bytes()?;
        length = length + with.len() - (from - start);
        splices.push(Splice { at: start..from, with });
    }
    Some(length)
}

/// Encodes a change that has the whole values of these fields.
#[cfg(any(test, feature = "sim"))]
pub(crate) fn whole_values(fields: &super::fields::Fields<'_>) -> Vec<u8> {
    encode_edits(fields.iter().map(|(name, value)| Edit { name, value, stored: None }), |_, _| {})
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::diff::splice;
    use crate::codec::fields::{ChangeBytes, Fields, StateBytes};

    fn state(fields: &[(&str, &[u8])]) -> Vec<u8> {
        StateBytes { version: 300, fields: fields.iter().copied().collect() }.encode().unwrap()
    }

    fn applied(state: &[u8], change: &[u8]) -> Result<Vec<u8>, EditError> {
        let Ok(ChangeBytes::Edits(edits)) = ChangeBytes::decode(change) else { return Err(EditError::Malformed) };
        let (mut row, mut splices) = ([b"row", state].concat(), Vec::new());
        edits.plan(&row, 3, &mut splices)?;
        splice(&mut row, &splices);
        Ok(row.strip_prefix(b"row").unwrap().to_vec())
    }

    /// Returns a state, a change with a patch and a whole value, and the state after it.
    fn patched() -> [Vec<u8>; 3] {
        let (old, new) = (vec![7; 250], [vec![7; 200], vec![8], vec![7; 50]].concat());
        let edits = [("a", &new[..], Some(&old[..])), ("c", b"new", Some(b"old"))];
        let change =
            encode_edits(edits.into_iter().map(|(name, value, stored)| Edit { name, value, stored }), |_, _| {});
        [
            state(&[("a", &old), ("b", b"same"), ("c", b"old")]),
            change,
            state(&[("a", &new), ("b", b"same"), ("c", b"new")]),
        ]
    }

    #[test]
    fn whole_values_have_the_bytes_of_the_first_releases() {
        assert_eq!(whole_values(&Fields::from([("a", &b"1"[..]), ("bc", b"")])), b"\x01\x01a\x011\x02bc\x00");
    }

    #[test]
    fn fields_are_replaced_or_added_in_the_order_of_their_names() {
        let change = whole_values(&Fields::from([("a", &b"1"[..]), ("d", b"longer"), ("e", b"2"), ("z", b"3")]));
        let expected = state(&[("a", b"1"), ("b", b"x"), ("d", b"longer"), ("e", b"2"), ("f", b"z"), ("z", b"3")]);
        assert_eq!(applied(&state(&[("b", b"x"), ("d", b"y"), ("f", b"z")]), &change), Ok(expected));
        assert_eq!(applied(&state(&[]), b"\x01\x01b\x00\x01a\x00"), Err(EditError::Malformed), "not in order");
    }

    #[test]
    fn a_patch_applies_only_to_the_value_that_it_was_made_for() {
        let [before, change, after] = patched();
        assert!(change.len() < 32, "{change:?}");
        assert_eq!(applied(&before, &change).as_ref(), Ok(&after));
        for other in [after, state(&[("a", &[6; 250])]), state(&[])] {
            assert_eq!(applied(&other, &change), Err(EditError::OtherValue));
        }
    }

    #[test]
    fn a_value_without_common_bytes_is_written_whole() {
        let change =
            encode_edits([Edit { name: "a", value: &[1; 200], stored: Some(&[2; 200]) }].into_iter(), |_, _| {});
        assert_eq!(change.len(), 205);
        assert_eq!(applied(&state(&[]), &change), Ok(state(&[("a", &[1; 200])])));
    }

    #[test]
    fn a_damaged_change_is_refused_or_leaves_a_valid_state() {
        let [before, change, _] = patched();
        for (at, byte) in (0..change.len()).flat_map(|at| (0..=255).map(move |byte| (at, byte))) {
            let mut damaged = change.clone();
            damaged[at] = byte;
            for after in [&damaged[..], &damaged[..at]].into_iter().filter_map(|change| applied(&before, change).ok()) {
                assert!(StateBytes::decode(&after).is_ok(), "{damaged:?}");
            }
        }
    }
}
