//! Indexes: an entity has one row with all its indexed values. The table derives the entries of the indexes from that row.

#[cfg(test)]
mod tests;

use bytes::Bytes;

use super::{Ledger, Operation, Payload, Refusal, SORT_KEY_BYTES_MAX, Space, are_checks_on, pack, unpack};
use crate::base::{Level, SharedSort};
use crate::state::{Declared, INDEX_ENTRIES_MAX, IndexValues};

/// The content of an entity's row in [`Space::Indexed`]: the id of each index that its program has, with the sorted values.
pub(crate) type Indexed = Vec<(u64, Vec<Vec<u8>>)>;

/// The id of an index whose values are the ids of the indexes that an entity is left out of, in big-endian bytes.
pub(crate) const LEFT_OUT: u64 = 1;

/// Indexed values that exceed a limit.
pub(super) struct Excess {
    values: Vec<Vec<Vec<u8>>>,
    level: u16,
    refusal: Refusal,
}

fn check_limits(values: &[Vec<Vec<u8>>]) -> Result<(), Refusal> {
    if values.iter().map(Vec::len).sum::<usize>() > INDEX_ENTRIES_MAX {
        return Err(Refusal::TooManyIndexedValues { max: INDEX_ENTRIES_MAX });
    }
    let longest = values.iter().flatten().map(Vec::len).max().unwrap_or(0);
    Refusal::check_size(Payload::IndexedValue, longest, SORT_KEY_BYTES_MAX)
}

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
    pub(super) fn row_of(&self, IndexValues(values): IndexValues, level: u16) -> Result<Stored, Box<Excess>> {
        if self.is_empty() {
            return Ok(None);
        }
        match check_limits(&values) {
            Ok(()) => Ok(Some(pack(&self.with_ids(values, level)))),
            Err(refusal) => Err(Box::new(Excess { values, level, refusal })),
        }
    }

    fn with_ids(&self, mut values: Vec<Vec<Vec<u8>>>, level: u16) -> Indexed {
        // The index that renews the others has no values.
        values.resize(self.ids.len(), Vec::new());
        let mut indexed: Indexed = self.ids.iter().copied().zip(values).collect();
        if let Some(id) = Declared::index_id_of_level(level) {
            indexed.push((id, Vec::new()));
        }
        indexed
    }

    /// Returns a row that leaves the entity out of indexes, so that the other values fit. Only a stored state that is not in an index yet
    /// can be left out of it, because no write could have been refused for that index.
    pub(super) fn row_without(&mut self, excess: Excess, has_state: bool, ledger: &Ledger) -> Result<Stored, Refusal> {
        let Excess { mut values, level, refusal } = excess;
        if !has_state || level < Level::PARTIAL_INDEXES {
            return Err(refusal);
        }
        let stored: Indexed = self.stored(ledger)?.as_ref().and_then(|row| unpack(row).ok()).unwrap_or_default();
        let stored_in = |index: u64| stored.iter().find(|(id, _)| *id == index).map(|(_, values)| values);
        let mark = |at: usize| self.ids[at].to_be_bytes().to_vec();
        // A migration may have changed the values of any index.
        let mut renewals = self.ids.iter().copied().skip(values.len()).chain(Declared::index_id_of_level(level));
        let is_renewed = renewals.any(|id| stored_in(id).is_none());
        let is_new = |at: usize| {
            stored_in(self.ids[at]).is_none() || stored_in(LEFT_OUT).is_some_and(|marks| marks.contains(&mark(at)))
        };
        let mut candidates: Vec<_> = (0..values.len()).filter(|at| is_renewed || is_new(*at)).collect();
        // The last one goes first: an index that exceeds a limit by itself, then a new one, then the largest.
        candidates.shared_sort_by_key(|&at| (check_limits(&values[at..=at]).is_err(), is_new(at), values[at].len()));
        let mut marks = Vec::new();
        while let Err(refusal) = check_limits(&values) {
            let at = candidates.pop().ok_or(refusal)?;
            if !values[at].is_empty() {
                values[at].clear();
                marks.push(mark(at));
            }
        }
        marks.sort_unstable();
        let mut indexed = self.with_ids(values, level);
        indexed.push((LEFT_OUT, marks));
        Ok(Some(pack(&indexed)))
    }

    /// Returns the row after the last record.
    fn stored(&mut self, ledger: &Ledger) -> Result<&Stored, Refusal> {
        // Each record that writes the row also sets `stored`. So the table is read only while it has the latest row.
        match &mut self.stored {
            Some(stored) => Ok(stored),
            unknown => Ok(unknown.insert(ledger.stored_indexed_values()?)),
        }
    }

    /// Returns whether a row differs from that after the last record.
    pub(super) fn differs(&mut self, row: &Stored, ledger: &Ledger) -> Result<bool, Refusal> {
        Ok(self.stored(ledger)? != row)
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
