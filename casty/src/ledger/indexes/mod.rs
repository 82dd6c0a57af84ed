//! Indexes: an entity has one row with all its indexed values. The table derives the entries of the indexes from that row.

#[cfg(test)]
mod tests;

use bytes::Bytes;

use super::{Ledger, Operation, Payload, Refusal, SORT_KEY_BYTES_MAX, Space, are_checks_on, pack, unpack};
use crate::state::{Declared, INDEX_ENTRIES_MAX, IndexValues};

/// The content of an entity's row in [`Space::Indexed`]: the id of each index that its program has, with the sorted values.
pub(crate) type Indexed = Vec<(u64, Vec<Vec<u8>>)>;

/// The indexed values of an entity after its last record.
pub(super) struct Indexes {
    /// The indexes of the program.
    ids: Vec<u64>,
    /// The content of the entity's row. It is unknown until it is needed.
    stored: Option<Stored>,
}

/// The content of a row of indexed values, or `None` without such a row.
pub(super) type Stored = Option<Bytes>;

impl Ledger {
    /// Returns the committed row of indexed values.
    pub(super) fn stored_indexed_values(&self) -> Result<Stored, Refusal> {
        // An entity without a table has no rows.
        let Ok(table) = self.group.rows() else { return Ok(None) };
        Ok(table.row(self.group.entity_type(), self.id(), Space::Indexed, &[])?.map(|row| row.content))
    }

    /// Returns whether the table has indexed values of the entity.
    pub(crate) fn has_indexed_values(&self) -> Result<bool, Refusal> {
        Ok(self.stored_indexed_values()?.is_some())
    }
}

impl Indexes {
    pub(super) fn new(ids: Vec<u64>) -> Self {
        Self { ids, stored: None }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    /// Returns the row with these values, if the program has indexes.
    pub(super) fn row_of(&self, IndexValues(mut values): IndexValues, level: u16) -> Result<Stored, Refusal> {
        if self.is_empty() {
            return Ok(None);
        }
        if values.iter().map(Vec::len).sum::<usize>() > INDEX_ENTRIES_MAX {
            return Err(Refusal::TooManyIndexedValues { max: INDEX_ENTRIES_MAX });
        }
        let longest = values.iter().flatten().map(Vec::len).max().unwrap_or(0);
        Refusal::check_size(Payload::IndexedValue, longest, SORT_KEY_BYTES_MAX)?;
        // The index that renews the others has no values.
        values.resize(self.ids.len(), Vec::new());
        let mut indexed: Indexed = self.ids.iter().copied().zip(values).collect();
        if let Some(id) = Declared::index_id_of_level(level) {
            indexed.push((id, Vec::new()));
        }
        Ok(Some(pack(&indexed)))
    }

    /// Returns whether a row differs from that after the last record.
    pub(super) fn differs(&mut self, row: &Stored, ledger: &Ledger) -> Result<bool, Refusal> {
        // Each record that writes the row also sets `stored`. So the table is read only while it has the latest row.
        let stored = match &self.stored {
            Some(stored) => stored,
            None => self.stored.insert(ledger.stored_indexed_values()?),
        };
        Ok(stored != row)
    }

    /// Adds the operation that writes a row.
    pub(super) fn take(&mut self, row: Stored, operations: &mut Vec<Operation>) {
        if are_checks_on() {
            self.check(&row, operations);
        }
        operations.push(Operation::set(Space::Indexed, Vec::new(), row.clone()));
        self.stored = Some(row);
    }

    /// Panics unless a record writes the row once, and with values for each index of the program.
    fn check(&self, row: &Stored, earlier: &[Operation]) {
        assert!(!earlier.iter().any(|it| it.is_on(Space::Indexed, &[])), "a record has two rows of indexed values");
        if let Some(row) = row {
            let indexed = unpack::<Indexed>(row).unwrap_or_default();
            let ids = indexed.iter().map(|(id, _)| id);
            assert!(ids.take(self.ids.len()).eq(&self.ids), "an index would miss the entity");
        }
    }
}
