//! Encodes persistent fields. Each field is encoded separately under its name, so that a change contains only the
//! changed fields.
//!
//! A state is the version of its layout, followed by its fields in the order of their names. A change is a whole state,
//! [edits](super::edits) of some fields, events, or a delete. The decoder refuses fields that are duplicated or not in order.

use std::collections::BTreeMap;

use serde::{Serialize, Serializer};

use super::edits::Edits;
use super::events::count_events;
use super::own::encode_into;
use super::{DecodeError, EncodeError, decode_prefix};

/// Encoded fields by name.
pub(crate) type Fields<'a> = BTreeMap<&'a str, &'a [u8]>;

/// The state of an entity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StateBytes<'a> {
    /// The version of the layout.
    pub(crate) version: u32,
    /// All fields.
    pub(crate) fields: Fields<'a>,
}

/// The change that a handler made to a state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ChangeBytes<'a> {
    /// Replaces the state.
    Whole(StateBytes<'a>),
    /// Changes some fields.
    Edits(Edits<'a>),
    /// Replaces the state. Later changes are [events](super::events).
    Snapshot(StateBytes<'a>),
    /// Applies these [events](super::events).
    Events(&'a [u8]),
    /// Removes the state.
    Delete,
}

const WHOLE: u8 = 0;
pub(super) const SOME: u8 = 1;
const SNAPSHOT: u8 = 2;
const EVENTS: u8 = 3;
/// From [level 1](crate::base::Level::PATCHES) on.
pub(super) const PATCHES: u8 = 4;

/// The encoded [`ChangeBytes::Delete`]. From [level 1](crate::base::Level::DELETES) on.
pub(crate) const DELETE: &[u8] = &[5];

/// Returns whether an encoded change has a kind that level 0 lacks.
pub(crate) fn needs_level(change: &[u8]) -> bool {
    change.first() == Some(&PATCHES) || change == DELETE
}

/// Returns whether an encoded change replaces the whole state.
pub(crate) fn is_whole(change: &[u8]) -> bool {
    matches!(change.first(), Some(&(WHOLE | SNAPSHOT)))
}

/// Returns the layout version of an encoded state.
pub(crate) fn version_of(state: &[u8]) -> Option<u32> {
    decode_prefix(state).ok().map(|(version, _)| version)
}

impl<'a> StateBytes<'a> {
    /// Decodes a state.
    pub(crate) fn decode(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let (version, used) = decode_prefix(bytes)?;
        if version == 0 {
            return Err(malformed(bytes, "the first version is 1"));
        }
        Ok(Self { version, fields: decode_fields(&bytes[used..])? })
    }

    /// Encodes a state.
    pub(crate) fn encode(&self) -> Result<Vec<u8>, EncodeError> {
        let mut out = Vec::with_capacity(size_hint(&self.fields));
        self.encode_into(&mut out)?;
        Ok(out)
    }

    fn encode_into(&self, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        encode_into(&self.version, out)?;
        self.fields.iter().try_for_each(|(name, value)| encode_into(&(name, Raw(value)), out))
    }
}

impl<'a> ChangeBytes<'a> {
    /// Decodes a change.
    pub(crate) fn decode(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        match bytes.split_first() {
            Some((&WHOLE, rest)) => StateBytes::decode(rest).map(Self::Whole),
            Some((kind @ &(SOME | PATCHES), bytes)) => Ok(Self::Edits(Edits { has_patches: *kind == PATCHES, bytes })),
            Some((&SNAPSHOT, rest)) => StateBytes::decode(rest).map(Self::Snapshot),
            Some((&EVENTS, rest)) => count_events(rest).map(|_| Self::Events(rest)),
            _ if bytes == DELETE => Ok(Self::Delete),
            _ => Err(malformed(bytes, "unknown kind")),
        }
    }

    /// Encodes a change.
    pub(crate) fn encode(&self) -> Result<Vec<u8>, EncodeError> {
        let (kind, bytes) = match self {
            Self::Whole(state) => (WHOLE, size_hint(&state.fields)),
            Self::Edits(edits) => (if edits.has_patches { PATCHES } else { SOME }, edits.bytes.len()),
            Self::Snapshot(state) => (SNAPSHOT, size_hint(&state.fields)),
            Self::Events(events) => (EVENTS, events.len()),
            Self::Delete => (DELETE[0], 0),
        };
        let mut out = Vec::with_capacity(1 + bytes);
        out.push(kind);
        match self {
            Self::Whole(state) | Self::Snapshot(state) => state.encode_into(&mut out)?,
            Self::Edits(Edits { bytes, .. }) | Self::Events(bytes) => out.extend_from_slice(bytes),
            Self::Delete => {}
        }
        Ok(out)
    }
}

fn decode_fields(mut bytes: &[u8]) -> Result<Fields<'_>, DecodeError> {
    let mut fields = Fields::new();
    while !bytes.is_empty() {
        let ((name, value), used): ((&str, &[u8]), usize) = decode_prefix(bytes)?;
        if fields.last_key_value().is_some_and(|(last, _)| *last >= name) {
            return Err(malformed(bytes, "the names of the fields are not in order"));
        }
        fields.insert(name, value);
        bytes = &bytes[used..];
    }
    Ok(fields)
}

/// Returns the approximate size of the encoded fields. For large fields it is exact.
fn size_hint(fields: &Fields<'_>) -> usize {
    const LENGTHS: usize = 8;
    LENGTHS + fields.iter().map(|(name, value)| name.len() + value.len() + LENGTHS).sum::<usize>()
}

/// Bytes that are encoded in one piece, and not one by one.
pub(crate) struct Raw<'a>(pub(crate) &'a [u8]);

impl Serialize for Raw<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

fn malformed(bytes: &[u8], why: &str) -> DecodeError {
    DecodeError::Malformed { of: "persistent state", bytes: bytes.len(), why: why.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(version: u32, fields: &[(&'static str, &'static [u8])]) -> Vec<u8> {
        StateBytes { version, fields: fields.iter().copied().collect() }.encode().unwrap()
    }

    #[test]
    fn a_change_round_trips_and_invalid_ones_are_refused() {
        let state = || StateBytes { version: 2, fields: Fields::from([("a", &b"1"[..])]) };
        for change in [ChangeBytes::Whole(state()), ChangeBytes::Snapshot(state()), ChangeBytes::Events(b"\x011\x00")] {
            let bytes = change.encode().unwrap();
            assert_eq!(ChangeBytes::decode(&bytes).unwrap(), change);
            assert!(ChangeBytes::decode(&bytes[..bytes.len() - 1]).is_err() || bytes[0] == EVENTS);
        }
        assert!(ChangeBytes::decode(&[]).is_err());
        assert!(ChangeBytes::decode(&[9]).is_err());
        assert!(ChangeBytes::decode(&[EVENTS, 2, 0]).is_err(), "the event is truncated");
    }

    #[test]
    fn an_invalid_state_is_refused() {
        let mut twice = state(1, &[("a", b"1")]);
        twice.extend_from_slice(&state(1, &[("a", b"1")])[1..]);
        assert!(StateBytes::decode(&twice).is_err(), "a field is duplicated");
        let mut backwards = state(1, &[("b", b"1")]);
        backwards.extend_from_slice(&state(1, &[("a", b"1")])[1..]);
        assert!(StateBytes::decode(&backwards).is_err(), "the fields are not in order");
        assert!(StateBytes::decode(&state(0, &[])).is_err(), "there is no version 0");
    }
}
