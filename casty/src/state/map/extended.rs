//! Keeps the added fields of a newer version when an earlier program changes an entry in place.

use std::collections::HashSet;

use bytes::Bytes;

use super::raw::{RawMap, RawRange, split_entry};
use crate::base::{Direction, RequestId, Span};
use crate::codec::plain::put_number;
use crate::codec::{Format, ProtectedField, Shape, UnknownFields, may_have_tail};
use crate::state::NewerEntry;

/// A stored entry with added fields that this program lacks.
pub(super) struct ExtendedEntry {
    stored: Bytes,
    unknown: UnknownFields,
}

/// The keys of the entries with added fields that one handler has read. An `insert` under such a key changes the entry, and doesn't replace it.
#[derive(Default)]
pub(super) struct ReadKeys {
    handler: Option<RequestId>,
    keys: HashSet<Vec<u8>>,
}

impl ExtendedEntry {
    /// Returns `None` unless the entry has fields that the `program` with this version and these values lacks.
    pub(super) fn of(entry: &Bytes, program: u32, values: fn() -> Shape) -> Option<Self> {
        if !may_have_newer_fields(entry, program) {
            return None;
        }
        let unknown = UnknownFields::of(Format::of(values), split_entry(entry).1)?;
        Some(Self { stored: entry.clone(), unknown })
    }

    /// Returns the entry to store for a changed one. It keeps its version, because only the type of that version has all its fields.
    pub(super) fn changed_to(&self, changed: &[u8]) -> Result<Bytes, ProtectedField> {
        let mut entry = Vec::new();
        put_number(split_entry(&self.stored).0.into(), &mut entry);
        entry.extend(self.unknown.carry_into(split_entry(changed).1)?);
        Ok(entry.into())
    }

    /// Works like [`changed_to`](Self::changed_to), unless the handler has left the entry as it was `before`. It ends the handler if the
    /// change would lose a field.
    #[cold]
    pub(super) fn written_back(&self, before: &[u8], after: &[u8]) -> Bytes {
        if before == after {
            return self.stored.clone();
        }
        let version = split_entry(&self.stored).0;
        self.changed_to(after).unwrap_or_else(|field| NewerEntry::Field { field, version }.end_handler())
    }
}

fn may_have_newer_fields(entry: &[u8], program: u32) -> bool {
    may_have_tail(entry) && split_entry(entry).0 > program
}

impl RawMap {
    /// Notes that the running handler has read an entry.
    #[inline]
    pub(super) fn note_read(&self, key: &[u8], entry: &[u8]) {
        if may_have_newer_fields(entry, self.program) {
            self.with_read_keys(&mut |keys| _ = keys.insert(key.to_vec()));
        }
    }

    /// Returns the entry of a key if it has unknown fields, and the running handler has read it.
    pub(super) fn newer_if_read(&self, key: &[u8], entry: &Bytes, values: fn() -> Shape) -> Option<ExtendedEntry> {
        let mut was_read = false;
        if may_have_newer_fields(entry, self.program) {
            self.with_read_keys(&mut |keys| was_read = keys.contains(key));
        }
        was_read.then(|| ExtendedEntry::of(entry, self.program, values))?
    }

    #[cold]
    fn with_read_keys(&self, visit: &mut dyn FnMut(&mut HashSet<Vec<u8>>)) {
        let handler = self.running_handler();
        let mut read = self.read.lock();
        let read = read.get_or_insert_default();
        if read.handler != handler {
            **read = ReadKeys { handler, ..ReadKeys::default() };
        }
        visit(&mut read.keys);
    }

    /// Returns whether any entry has fields that the `program` with this version and these values lacks. It may read all entries.
    pub(super) fn has_newer_entries(&self, program: u32, values: fn() -> Shape) -> bool {
        let mut range = RawRange::new(self, Span::default());
        let mut entries = std::iter::from_fn(|| range.next(Direction::Down));
        entries.any(|(_, entry)| ExtendedEntry::of(&entry, program, values).is_some())
    }
}
