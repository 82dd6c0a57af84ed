//! The rows of an entity in a group's table.
//!
//! If an actor records changes of fields, its state is stored in the entity's main row. If an actor records events, its
//! state may be much larger than an event. So the state is stored separately as a snapshot, followed by one row for
//! the events of each later record. The entity's main row has the number of these event rows. A new snapshot replaces
//! the old one and all event rows.

use std::io;

use bytes::Bytes;

use crate::codec::diff::splice;
use crate::codec::edits::EditError;
use crate::codec::fields::ChangeBytes;
use crate::codec::{DecodeError, EncodeError};
use crate::storage::StateStore;

/// The version and the state of an entity.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Row {
    /// The number of applied records.
    pub(crate) version: u64,
    /// The [persistent fields](crate::codec::fields); `None` if no record changed them.
    pub(crate) state: Option<Bytes>,
    /// The [events](crate::codec::events) since the snapshot, grouped by record.
    pub(crate) events: Vec<Bytes>,
}

/// The start of an entity's main row: its version, and the place of its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Head {
    pub(super) version: u64,
    pub(super) state: StateLocation,
}

/// Where the state is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StateLocation {
    /// The entity has no state.
    None,
    /// In the entity's main row, from [`STATE_AT`] on.
    Inline,
    /// In separate rows: a snapshot, and this number of event rows.
    Separate { events: u64 },
}

/// The error of a change that cannot be applied.
#[derive(Debug, thiserror::Error)]
pub(super) enum MergeError {
    /// The record does not have the next version of its entity.
    #[error("the record does not follow the last one of its entity")]
    NotNext,
    /// The edits do not fit the state.
    #[error("cannot change some fields of an entity: {0}")]
    Edit(#[from] EditError),
    /// The state or the change cannot be decoded.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    /// The new state is too long.
    #[error(transparent)]
    Encode(#[from] EncodeError),
    /// The change sets some fields, but the entity's main row has no fields.
    #[error("cannot change some fields of an entity: its row has no fields")]
    NoFields,
    /// The change adds events, but there is no snapshot, or there are too many events.
    #[error("cannot add events to an entity: it has no snapshot")]
    NoSnapshot,
    /// The rows cannot be read.
    #[error(transparent)]
    Rows(#[from] io::Error),
}

impl Row {
    /// Reads the entity whose row has the key `key`. Returns `None` if the entity has never changed.
    pub(super) fn read(rows: &dyn StateStore, key: &[u8]) -> io::Result<Option<Self>> {
        let Some(main_row) = rows.get(key)? else { return Ok(None) };
        let Head { version, state } = Head::of(&main_row);
        let separate = |key: Vec<u8>| {
            let missing = || {
                io::Error::new(
                    io::ErrorKind::InvalidData,
                    "the snapshot of an entity or a row of its events is missing",
                )
            };
            rows.get(&key)?.ok_or_else(missing)
        };
        Ok(Some(match state {
            StateLocation::None => Self { version, ..Self::default() },
            StateLocation::Inline => Self { version, state: Some(main_row.slice(STATE_AT..)), events: Vec::new() },
            StateLocation::Separate { events } => Self {
                version,
                state: Some(separate(snapshot_key(key))?),
                events: (0..events).map(|number| separate(events_key(key, number))).collect::<io::Result<_>>()?,
            },
        }))
    }

    /// Applies `change` to an entity whose state and events are stored as one value, as in an external store. The row is
    /// unchanged if this fails.
    pub(super) fn apply(&mut self, change: &[u8]) -> Result<(), MergeError> {
        match ChangeBytes::decode(change)? {
            ChangeBytes::Edits(edits) => {
                let state = self.state.as_deref().filter(|_| self.events.is_empty()).ok_or(MergeError::NoFields)?;
                let (mut state, mut splices) = (state.to_vec(), Vec::new());
                edits.plan(&state, 0, &mut splices)?;
                splice(&mut state, &splices);
                self.state = Some(state.into());
            }
            ChangeBytes::Whole(state) | ChangeBytes::Snapshot(state) => {
                self.state = Some(state.encode()?.into());
                self.events.clear();
            }
            ChangeBytes::Delete => (self.state, self.events) = Default::default(),
            ChangeBytes::Events(_) if self.state.is_none() => return Err(MergeError::NoSnapshot),
            ChangeBytes::Events(bytes) => self.events.push(Bytes::copy_from_slice(bytes)),
        }
        Ok(())
    }
}

/// The size of the version, with which a main row begins. After the version, the row has a byte that says where the state
/// is, and then the state or the number of event rows.
const VERSION_BYTES: usize = size_of::<u64>();
pub(super) const STATE_AT: usize = VERSION_BYTES + 1;
const NO_STATE: u8 = 0;
const INLINE: u8 = 1;
const SEPARATE: u8 = 2;

impl Head {
    /// Reads the start of a main row. An empty row has version 0.
    pub(super) fn of(row: &[u8]) -> Self {
        let number = |bytes: &[u8]| bytes.first_chunk().map_or(0, |number| u64::from_le_bytes(*number));
        let state = match row.get(VERSION_BYTES) {
            Some(&INLINE) => StateLocation::Inline,
            Some(&SEPARATE) => StateLocation::Separate { events: number(&row[STATE_AT..]) },
            _ => StateLocation::None,
        };
        Self { version: number(row), state }
    }

    /// Fails unless `version` follows that of the row.
    pub(super) fn check_next(self, version: u64) -> Result<(), MergeError> {
        if self.version.checked_add(1) == Some(version) { Ok(()) } else { Err(MergeError::NotNext) }
    }

    /// Replaces the start of a main row. An inline state stays as it is.
    pub(super) fn write(self, row: &mut Vec<u8>) {
        let (place, length) = match self.state {
            StateLocation::None => (NO_STATE, STATE_AT),
            StateLocation::Inline => (INLINE, row.len()),
            StateLocation::Separate { .. } => (SEPARATE, STATE_AT + size_of::<u64>()),
        };
        row.resize(length, 0);
        row[..VERSION_BYTES].copy_from_slice(&self.version.to_le_bytes());
        row[VERSION_BYTES] = place;
        if let StateLocation::Separate { events } = self.state {
            row[STATE_AT..].copy_from_slice(&events.to_le_bytes());
        }
    }
}

/// Returns the key of an entity's main row.
pub(super) fn row_key(entity_type: u32, entity: &str) -> Vec<u8> {
    let mut key = Vec::with_capacity(size_of::<u32>() + entity.len());
    put_row_key(entity_type, entity, &mut key);
    key
}

/// Replaces `key` by the key of an entity's main row.
pub(super) fn put_row_key(entity_type: u32, entity: &str, key: &mut Vec<u8>) {
    key.clear();
    key.extend_from_slice(&entity_type.to_be_bytes());
    key.extend_from_slice(entity.as_bytes());
}

/// The description of one row.
pub(crate) struct RowInfo<'a> {
    pub(crate) entity_type: u32,
    pub(crate) id: &'a str,
    /// The number of applied records. Only the entity's main row has it.
    pub(crate) version: Option<u64>,
    /// The size of the state, the snapshot or the events in this row, in bytes.
    pub(crate) bytes: usize,
}

/// Describes a row. Returns `None` if the row does not belong to an entity.
pub(crate) fn describe_row<'a>(key: &'a [u8], row: &[u8]) -> Option<RowInfo<'a>> {
    let (entity_type, id) = key.split_first_chunk()?;
    let entity_type = u32::from_be_bytes(*entity_type);
    if let Some(end) = id.iter().position(|byte| *byte == SUFFIX_SEPARATOR) {
        let id = std::str::from_utf8(&id[..end]).ok()?;
        return Some(RowInfo { entity_type, id, version: None, bytes: row.len() });
    }
    let (id, Head { version, state }) = (std::str::from_utf8(id).ok()?, Head::of(row));
    let bytes = if state == StateLocation::Inline { row.len() - STATE_AT } else { 0 };
    Some(RowInfo { entity_type, id, version: Some(version), bytes })
}

/// Returns whether this is the main row of an entity that has state.
pub(super) fn has_state(key: &[u8], row: &[u8]) -> bool {
    let is_main = key.get(size_of::<u32>()..).is_some_and(|id| !id.contains(&SUFFIX_SEPARATOR));
    is_main && Head::of(row).state != StateLocation::None
}

/// A byte that no id contains, because ids are UTF-8. It separates an id from the suffix of a snapshot or event key,
/// so these keys cannot belong to another entity.
const SUFFIX_SEPARATOR: u8 = 0xff;

/// Returns the key of the snapshot of the entity whose main row has the key `row`.
pub(super) fn snapshot_key(row: &[u8]) -> Vec<u8> {
    [row, &[SUFFIX_SEPARATOR]].concat()
}

/// Returns the key of the event row with this number.
pub(super) fn events_key(row: &[u8], number: u64) -> Vec<u8> {
    [row, &[SUFFIX_SEPARATOR], &number.to_be_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_of_different_entities_never_collide() {
        let keys = ["a", "a\u{ff}", "", "b"].map(|id| row_key(7, id));
        let all = keys.iter().flat_map(|key| [key.clone(), snapshot_key(key), events_key(key, 0), events_key(key, 1)]);
        assert_eq!(all.collect::<std::collections::BTreeSet<_>>().len(), 16);
    }
}
