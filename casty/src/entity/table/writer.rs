//! Applies records to the [rows](super::row) of their entities. Changed fields are replaced in the stored bytes.

use std::io;

use super::Record;
use super::row::{Head, MergeError, STATE_AT, StateLocation, events_key, put_row_key, snapshot_key};
use crate::codec::diff::{Splice, splice};
use crate::codec::fields::ChangeBytes;
use crate::storage::{Change, StateStore};

/// Applies the records of one log entry, which share its buffers.
pub(super) struct RowWriter<'a> {
    rows: &'a dyn StateStore,
    /// The key of the current record's main row.
    key: Vec<u8>,
    splices: Vec<Splice<'a>>,
}

impl<'a> RowWriter<'a> {
    pub(super) fn new(rows: &'a dyn StateStore) -> Self {
        Self { rows, key: Vec::with_capacity(64), splices: Vec::new() }
    }

    /// Applies a record. Nothing changes if this fails, unless the store has failed.
    pub(super) fn apply(&mut self, record: &Record<'a>) -> Result<(), MergeError> {
        let change = record.change.map(ChangeBytes::decode).transpose()?;
        let state = match &change {
            Some(ChangeBytes::Whole(state) | ChangeBytes::Snapshot(state)) => state.encode()?,
            _ => Vec::new(),
        };
        let Self { rows, key, splices } = self;
        put_row_key(record.entity_type, record.entity, key);
        if change == Some(ChangeBytes::Delete) {
            return self.delete(record.version);
        }
        let mut before = None;
        rows.update(key, &mut |row| {
            before.insert(change_main_row(row, record.version, change.as_ref(), &state, splices)).is_ok()
        })?;
        let before = before.ok_or_else(|| io::Error::other("the store has not passed a row to `update`"))??;
        match (change, before) {
            (Some(ChangeBytes::Whole(_)), _) => self.delete_separate(before)?,
            (Some(ChangeBytes::Snapshot(_)), _) => {
                self.delete_separate(before)?;
                self.rows.write(&[Change::Put(&snapshot_key(&self.key), &state)])?;
            }
            (Some(ChangeBytes::Events(bytes)), StateLocation::Separate { events }) => {
                self.rows.write(&[Change::Put(&events_key(&self.key, events), bytes)])?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Deletes all rows of the entity.
    fn delete(&self, version: u64) -> Result<(), MergeError> {
        let before = Head::of(&self.rows.get(&self.key)?.unwrap_or_default());
        before.check_next(version)?;
        if before.version > 0 {
            self.rows.write(&[Change::Delete(&self.key)])?;
        }
        Ok(self.delete_separate(before.state)?)
    }

    /// Deletes the snapshot and the event rows of the entity. It stops at the first missing event row, so a damaged count does no
    /// harm.
    fn delete_separate(&self, state: StateLocation) -> io::Result<()> {
        let StateLocation::Separate { events } = state else { return Ok(()) };
        let mut keys = vec![snapshot_key(&self.key)];
        for key in (0..events).map(|number| events_key(&self.key, number)) {
            if self.rows.get(&key)?.is_none() {
                break;
            }
            keys.push(key);
        }
        self.rows.write(&keys.iter().map(|key| Change::Delete(key)).collect::<Vec<_>>())
    }
}

/// Applies a record to a main row, and returns where the state was before. `state` is the encoded state of the change, if it has one.
/// The row is unchanged if this fails.
fn change_main_row<'a>(
    row: &mut Vec<u8>,
    version: u64,
    change: Option<&ChangeBytes<'a>>,
    state: &[u8],
    splices: &mut Vec<Splice<'a>>,
) -> Result<StateLocation, MergeError> {
    let before = Head::of(row);
    before.check_next(version)?;
    let state = match (change, before.state) {
        (None, state) => state,
        (Some(ChangeBytes::Edits(edits)), StateLocation::Inline) => {
            edits.plan(row, STATE_AT, splices)?;
            splice(row, splices);
            StateLocation::Inline
        }
        (Some(ChangeBytes::Edits(_)), _) => return Err(MergeError::NoFields),
        (Some(ChangeBytes::Whole(_)), _) => {
            *row = [&[0; STATE_AT], state].concat();
            StateLocation::Inline
        }
        (Some(ChangeBytes::Snapshot(_)), _) => StateLocation::Separate { events: 0 },
        (Some(ChangeBytes::Events(_)), StateLocation::Separate { events }) if events < u64::MAX => {
            StateLocation::Separate { events: events + 1 }
        }
        (Some(ChangeBytes::Events(_)), _) => return Err(MergeError::NoSnapshot),
        (Some(ChangeBytes::Delete), _) => StateLocation::None,
    };
    Head { version, state }.write(row);
    Ok(before.state)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::codec::edits::whole_values;
    use crate::codec::events::add_event;
    use crate::codec::fields::{Fields, StateBytes};
    use crate::entity::table::row::row_key;
    use crate::entity::table::{Reply, Row};
    use crate::storage::MemoryState;

    fn state(value: &'static [u8]) -> StateBytes<'static> {
        StateBytes { version: 1, fields: Fields::from([("field", value)]) }
    }

    fn event(number: u64) -> Vec<u8> {
        let mut events = Vec::new();
        add_event(&number, &mut events).unwrap();
        events
    }

    fn key() -> Vec<u8> {
        row_key(7, "a")
    }

    /// Applies the changes as one batch.
    fn apply(rows: &MemoryState, changes: &[&ChangeBytes<'_>]) -> Result<(), MergeError> {
        let changes: Vec<_> = changes.iter().map(|change| change.encode().unwrap()).collect();
        let mut writer = RowWriter::new(rows);
        changes.iter().try_for_each(|change| {
            let version = Head::of(&rows.get(&key())?.unwrap_or_default()).version + 1;
            let (change, reply) = (Some(&change[..]), Reply::Failed);
            writer.apply(&Record { entity_type: 7, entity: "a", version, request: None, floor: 0, change, reply })
        })
    }

    fn some(value: &'static [u8]) -> ChangeBytes<'static> {
        ChangeBytes::decode(whole_values(&state(value).fields).leak()).unwrap()
    }

    fn read(rows: &MemoryState) -> (Bytes, Vec<Bytes>) {
        let row = Row::read(rows, &key()).unwrap().unwrap();
        (row.state.unwrap(), row.events)
    }

    /// Returns the number of rows that belong to the entity.
    fn row_count(rows: &MemoryState) -> usize {
        let events = (0..9).map(|number| events_key(&key(), number));
        let all = events.chain([key(), snapshot_key(&key())]);
        all.filter(|key| rows.get(key).unwrap().is_some()).count()
    }

    fn bytes(state: &StateBytes<'_>) -> Bytes {
        state.encode().unwrap().into()
    }

    #[test]
    fn a_new_snapshot_replaces_the_old_one_and_its_events() {
        let rows = MemoryState::new();
        let (first, second) = (ChangeBytes::Snapshot(state(b"first")), ChangeBytes::Snapshot(state(b"second")));
        let events: Vec<_> = (0..3).map(event).collect();
        let changes: Vec<_> = events.iter().map(|events| ChangeBytes::Events(events)).collect();
        apply(&rows, &[&first, &changes[0]]).unwrap();
        apply(&rows, &[&changes[1]]).unwrap();
        assert_eq!(read(&rows), (bytes(&state(b"first")), vec![events[0].clone().into(), events[1].clone().into()]));
        assert_eq!(row_count(&rows), 4, "the row, the snapshot, and two event rows");
        apply(&rows, &[&changes[2], &second, &changes[1]]).unwrap();
        assert_eq!(read(&rows), (bytes(&state(b"second")), vec![events[1].clone().into()]));
        assert_eq!(row_count(&rows), 3);
        apply(&rows, &[&ChangeBytes::Whole(state(b"third"))]).unwrap();
        assert_eq!(read(&rows), (bytes(&state(b"third")), Vec::new()));
        assert_eq!(row_count(&rows), 1, "only the row of the entity is left");
    }

    #[test]
    fn a_delete_removes_all_rows_and_the_entity_begins_again() {
        let (rows, one) = (MemoryState::new(), event(1));
        for first in [ChangeBytes::Whole(state(b"x")), ChangeBytes::Delete] {
            apply(&rows, &[&first, &ChangeBytes::Delete]).unwrap();
            assert_eq!(row_count(&rows), 0);
        }
        apply(&rows, &[&ChangeBytes::Snapshot(state(b"x")), &ChangeBytes::Events(&one), &ChangeBytes::Delete]).unwrap();
        assert_eq!(row_count(&rows), 0);
        apply(&rows, &[&ChangeBytes::Whole(state(b"y"))]).unwrap();
        assert_eq!(Row::read(&rows, &key()).unwrap().unwrap().version, 1);
    }

    #[test]
    fn an_entity_in_one_piece_has_the_same_content_as_in_rows() {
        let (rows, mut whole, events) = (MemoryState::new(), Row::default(), event(1));
        let changes = [
            ChangeBytes::Whole(state(b"first")),
            some(b"second"),
            ChangeBytes::Snapshot(state(b"third")),
            ChangeBytes::Events(&events),
            ChangeBytes::Events(&events),
        ];
        assert!(matches!(whole.apply(&changes[1].encode().unwrap()), Err(MergeError::NoFields)));
        assert!(matches!(whole.apply(&changes[3].encode().unwrap()), Err(MergeError::NoSnapshot)));
        for change in &changes {
            apply(&rows, &[change]).unwrap();
            whole.apply(&change.encode().unwrap()).unwrap();
            whole.version += 1;
            assert_eq!(Row::read(&rows, &key()).unwrap(), Some(whole.clone()));
        }
        assert!(matches!(whole.apply(&changes[1].encode().unwrap()), Err(MergeError::NoFields)));
        assert_eq!(whole.events.len(), 2);
    }

    #[test]
    fn an_event_costs_little_even_if_the_state_is_large() {
        let (rows, large) = (MemoryState::new(), vec![7; 1 << 20]);
        let snapshot = StateBytes { version: 1, fields: Fields::from([("field", &*large)]) };
        apply(&rows, &[&ChangeBytes::Snapshot(snapshot)]).unwrap();
        apply(&rows, &[&ChangeBytes::Events(&event(1))]).unwrap();
        let written = [key(), events_key(&key(), 0)].map(|key| key.len() + rows.get(&key).unwrap().unwrap().len());
        assert!(written.iter().sum::<usize>() < 50, "{written:?} bytes");
    }

    #[test]
    fn a_change_of_the_wrong_kind_is_refused() {
        let (rows, one) = (MemoryState::new(), event(1));
        let some = some(b"x");
        assert!(matches!(apply(&rows, &[&ChangeBytes::Events(&one)]), Err(MergeError::NoSnapshot)));
        assert!(matches!(apply(&rows, &[&some]), Err(MergeError::NoFields)));
        apply(&rows, &[&ChangeBytes::Whole(state(b"x"))]).unwrap();
        assert!(matches!(apply(&rows, &[&ChangeBytes::Events(&one)]), Err(MergeError::NoSnapshot)));
        apply(&rows, &[&ChangeBytes::Snapshot(state(b"x"))]).unwrap();
        assert!(matches!(apply(&rows, &[&some]), Err(MergeError::NoFields)));
        assert_eq!(row_count(&rows), 2);
    }

    #[test]
    fn a_row_with_a_damaged_event_count_can_be_replaced() {
        let rows = MemoryState::new();
        let mut main_row = Vec::new();
        Head { version: 1, state: StateLocation::Separate { events: u64::MAX } }.write(&mut main_row);
        rows.write(&[Change::Put(&key(), &main_row)]).unwrap();
        assert_eq!(Row::read(&rows, &key()).unwrap_err().kind(), io::ErrorKind::InvalidData);
        assert!(matches!(apply(&rows, &[&ChangeBytes::Events(&event(1))]), Err(MergeError::NoSnapshot)));
        apply(&rows, &[&ChangeBytes::Snapshot(state(b"x"))]).unwrap();
        assert_eq!(read(&rows), (bytes(&state(b"x")), Vec::new()));
    }
}
