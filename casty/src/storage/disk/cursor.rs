//! Walks through the rows of a generation.

use redb::{OwnedAccessGuard, OwnedRange, StorageError};

use super::rows::{self, Generation, RowKey, RowValue, RowsView};
use crate::base::{Direction, GroupId};

/// A row of the file.
pub(super) struct Row(OwnedAccessGuard<RowKey>, OwnedAccessGuard<RowValue>);

impl Row {
    fn generation(&self) -> Generation {
        let (group, number, _) = self.0.value();
        Generation { group: GroupId(group), number }
    }

    pub(super) fn key(&self) -> &[u8] {
        self.0.value().2
    }

    pub(super) fn value(&self) -> &[u8] {
        self.1.value().1
    }
}

/// A walk through the rows of one generation. It returns only rows whose checksums are valid.
pub(super) struct Cursor {
    of: Generation,
    direction: Direction,
    /// All rows of the file from the start on.
    rows: OwnedRange<RowKey, RowValue>,
    row: Option<Row>,
}

impl Cursor {
    /// Returns a cursor that goes up from a key.
    pub(super) fn up_from(view: &RowsView, of: Generation, key: &[u8]) -> Result<Self, StorageError> {
        Ok(Self { of, direction: Direction::Up, rows: view.range_owned(of.key(key)..)?, row: None })
    }

    /// Returns a cursor that goes down from the last row before a key, or else from the last of all.
    pub(super) fn down_from(view: &RowsView, of: Generation, until: Option<&[u8]>) -> Result<Self, StorageError> {
        let start = until.map_or(of.end(), |until| of.key(until));
        Ok(Self { of, direction: Direction::Down, rows: view.range_owned(..start)?, row: None })
    }

    /// Returns the row to which the cursor has moved last.
    pub(super) fn row(&self) -> Option<&Row> {
        self.row.as_ref()
    }

    /// Moves to the next row of the generation.
    pub(super) fn advance(&mut self) -> Result<Option<&Row>, StorageError> {
        self.advance_if(|_| true)
    }

    /// Moves to the next row of the generation, if its key is wanted. After `None`, the walk has ended.
    pub(super) fn advance_if(&mut self, is_wanted: impl FnOnce(&[u8]) -> bool) -> Result<Option<&Row>, StorageError> {
        let next = if self.direction == Direction::Up { self.rows.next() } else { self.rows.next_back() };
        let next = next.transpose()?.map(|(key, value)| Row(key, value));
        self.row = next.filter(|next| next.generation() == self.of && is_wanted(next.key()));

        if let Some(row) = &self.row {
            rows::value(self.of, row.key(), row.1.value())?;
        }
        Ok(self.row())
    }

    /// Calls `visit` with the remaining keys of the generation, until it returns `false`.
    ///
    /// This is for counting, and skips the checksums of the rows, which would take a third of its time. Their pages are verified.
    pub(super) fn visit_keys(mut self, mut visit: impl FnMut(&[u8]) -> bool) -> Result<(), StorageError> {
        while let Some(row) = if self.direction == Direction::Up { self.rows.next() } else { self.rows.next_back() } {
            let (address, _) = row?;
            let (group, number, key) = address.value();
            if group != self.of.group.0 || number != self.of.number || !visit(key) {
                break;
            }
        }
        Ok(())
    }
}

/// Returns the first key that is greater than this one.
pub(super) fn key_after(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}
