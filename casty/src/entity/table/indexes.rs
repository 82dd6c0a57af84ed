//! The entries of indexes, and the indexes that have all entities of a group.
//!
//! ```text
//! P 'i' type index value id bucket   →  nothing
//! ```
//!
//! `value` and `id` are [sort keys](crate::state::SortKey). The table derives these rows from the row with an entity's
//! [indexed values](Indexed), so they are committed with its state.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::entity_rows::shorten_to_name;
use super::record::{Record, Step};
use super::{EntityRow, GroupState, RowName, SharedState, rows_prefix};
use crate::base::{Direction, EntityId, RangeScan, Span};
use crate::codec::fields::{DELETE, is_whole};
use crate::ledger::{Indexed, LEFT_OUT, Space, unpack};
use crate::state::{MAP_PAGE_BYTES_MAX, SortKey, key_of};
use crate::storage::{Change, ORDERED};

/// The most entries that one scan of an index reads, including removed ones and those of another group.
const INDEX_PAGE_ROWS_MAX: usize = 4_096;

/// The same for a scan that only counts the entries.
const COUNTED_ROWS_MAX: usize = 16_384;

/// The most entities that an error or a finding names as left out of an index.
pub(crate) const LEFT_OUT_NAMED_MAX: usize = 10;

/// For each entity type, the indexes in which a group has all its entities. It stays true for both halves of a split.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CompleteIndexes(BTreeMap<u32, BTreeSet<u64>>);

/// Remembers the indexes that no entity is [left out](SharedState::left_out) of, so that lookups need not scan for such entities.
#[derive(Debug, Default)]
pub(super) struct UnmarkedIndexes {
    /// Each index with its entity type.
    known: Vec<(u32, u64)>,
    /// How often they were forgotten. A scan that has started before that may have missed a mark.
    resets: u64,
}

impl UnmarkedIndexes {
    /// Forgets all indexes, because the table has a new mark or other rows.
    pub(super) fn reset(&mut self) {
        self.known.clear();
        self.resets += 1;
    }

    /// Remembers an index in which a scan has found no mark. `resets` is from the start of that scan.
    fn add(&mut self, index: (u32, u64), resets: u64) {
        if self.resets == resets && !self.known.contains(&index) {
            self.known.push(index);
        }
    }
}

/// The entries of an index that a caller wants. Each key is a value followed by an id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IndexRange {
    pub(crate) index: u64,
    pub(crate) span: Span,
    pub(crate) direction: Direction,
    pub(crate) limit: usize,
    /// Whether the caller wants only their number.
    pub(crate) counts: bool,
}

/// The first entries of a range, in its direction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IndexPage {
    /// It is empty if the caller counts.
    #[serde(with = "crate::codec::each_at_once")]
    pub(crate) keys: Vec<Vec<u8>>,
    pub(crate) count: usize,
    /// Even an empty page may have a rest.
    pub(crate) rest: Option<Span>,
}

impl CompleteIndexes {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn add(&mut self, entity_type: u32, indexes: &[u64]) {
        self.0.entry(entity_type).or_default().extend(indexes);
    }

    /// Keeps the indexes of a type that the program of a record has too.
    fn keep(&mut self, entity_type: u32, named: &Indexed) {
        let Some(complete) = self.0.get_mut(&entity_type) else { return };
        complete.retain(|index| named.iter().any(|(id, _)| id == index));
        if complete.is_empty() {
            self.0.remove(&entity_type);
        }
    }

    /// Removes the indexes that a record of a batch has left out, because its program does not have them.
    pub(super) fn note(&mut self, records: &[Record<'_>], steps: &[Step], rejected: &[u32]) {
        let mut indexed = BTreeMap::new();
        for step in steps {
            if let Step::Of(position, operation) = step
                && let Some((Space::Indexed, _, content)) = operation.row()
            {
                indexed.insert(*position, content);
            }
        }
        for (position, record) in (0..).zip(records) {
            let content = indexed.get(&position);
            // Only these records can come from a program that has other indexes than the entity had.
            let names_indexes = content.is_some() || record.change.is_some_and(is_whole);
            if names_indexes && record.change != Some(DELETE) && rejected.binary_search(&position).is_err() {
                self.keep(record.entity_type, &values_in(content.copied().flatten()));
            }
        }
    }
}

/// Returns the values in the content of a row. All replicas take a malformed one for a row without any.
fn values_in(content: Option<&Bytes>) -> Indexed {
    content.and_then(|content| unpack(content).ok()).unwrap_or_default()
}

fn index_prefix(entity_type: u32, index: u64) -> Vec<u8> {
    [&ORDERED[..], b"i", &entity_type.to_be_bytes(), &index.to_be_bytes()].concat()
}

/// Returns the key of one entry. `end` has the id and the bucket of its entity.
fn entry_key(entity_type: u32, index: u64, value: &[u8], end: &[u8]) -> Vec<u8> {
    [&ORDERED[..], b"i", &entity_type.to_be_bytes(), &index.to_be_bytes(), value, end].concat()
}

fn end_of(row: &RowName) -> Vec<u8> {
    let mut end = Vec::with_capacity(row.entity.as_str().len() + 2);
    row.entity.__write(&mut end);
    end.push(row.bucket());
    end
}

/// Iterates over the entries that `one` has and `other` lacks.
fn difference<'a>(one: &'a Indexed, other: &'a Indexed) -> impl Iterator<Item = (u64, &'a [u8])> {
    let all = one.iter().flat_map(|(index, values)| values.iter().map(|value| (*index, value)));
    let is_shared = |index: u64, value| other.iter().any(|(id, values)| *id == index && values.contains(value));
    all.filter(move |(index, value)| !is_shared(*index, value)).map(|(index, value)| (index, &value[..]))
}

impl GroupState {
    /// Changes the entries of an entity, before its row of indexed values gets this content.
    pub(super) fn index(&mut self, row: &RowName, content: Option<&Bytes>) -> io::Result<()> {
        let old = values_in(EntityRow::read(&*self.rows, &row.key())?.map(|old| old.content).as_ref());
        let new = values_in(content);
        if new.iter().any(|(index, values)| *index == LEFT_OUT && !values.is_empty()) {
            self.unmarked.reset();
        }

        let end = end_of(row);
        let key = |(index, value)| entry_key(row.entity_type, index, value, &end);
        difference(&old, &new).map(key).try_for_each(|key| self.rows.write(&[Change::Delete(&key)]))?;
        difference(&new, &old).map(key).try_for_each(|key| self.rows.write(&[Change::Put(&key, &[])]))
    }

    /// Fails unless the entries of the indexes are exactly those that the indexed values of the entities give.
    #[cfg(any(test, feature = "sim-core"))]
    pub(crate) fn check_indexes(rows: &crate::storage::RowBatch) -> Result<(), String> {
        let with = |prefix: Vec<u8>| rows.iter().filter(move |(key, _)| key.starts_with(&prefix));
        let mut expected = BTreeSet::new();
        for (key, value) in with(rows_prefix(Space::Indexed, None)) {
            let row = RowName::of_key(Space::Indexed, key).ok_or("a key of indexed values is malformed")?;
            let values = values_in(EntityRow::decode(&Bytes::copy_from_slice(value)).map(|it| it.content).as_ref());
            let none = Indexed::new();
            let key = |(index, value)| entry_key(row.entity_type, index, value, &end_of(&row));
            expected.extend(difference(&values, &none).map(key));
        }
        let entries = with([&ORDERED[..], b"i"].concat()).map(|(key, _)| key.to_vec());
        if entries.collect::<BTreeSet<_>>() != expected {
            return Err("the entries of the indexes do not fit the indexed values".to_owned());
        }
        Ok(())
    }
}

impl SharedState {
    /// Returns whether the group has all its entities of a type in an index.
    pub(crate) fn is_complete(&self, entity_type: u32, index: u64) -> bool {
        self.lock().complete.0.get(&entity_type).is_some_and(|complete| complete.contains(&index))
    }

    /// Returns whether the program that has last changed an entity had all these indexes. This may read a disk.
    pub(crate) fn is_indexed(&self, entity_type: u32, entity: EntityId, indexes: &[u64]) -> io::Result<bool> {
        let row = self.entity_row(&RowName { space: Space::Indexed, entity_type, entity, name: Bytes::new() })?;
        let named = values_in(row.map(|row| row.content).as_ref());
        Ok(indexes.iter().all(|index| named.iter().any(|(id, _)| id == index)))
    }

    /// Returns the next entities of a type that have indexed values although they are deleted, and where the following page begins.
    /// This may take milliseconds.
    pub(crate) fn deleted_but_indexed(
        &self,
        entity_type: u32,
        from: &[u8],
    ) -> io::Result<(Vec<EntityId>, Option<Vec<u8>>)> {
        let (keys, next) = self.keys(&rows_prefix(Space::Indexed, Some((entity_type, None))), from)?;
        let mut deleted = Vec::new();
        for row in keys.iter().filter_map(|key| RowName::of_key(Space::Indexed, key)) {
            if !self.exists(entity_type, row.entity.as_str())? {
                deleted.push(row.entity);
            }
        }
        Ok((deleted, next))
    }

    /// Returns the first entities that are left out of an index, because they exceed its limits. This may read a disk.
    pub(crate) fn left_out(&self, entity_type: u32, index: u64) -> io::Result<Vec<EntityId>> {
        let resets = {
            let unmarked = &self.lock().unmarked;
            if unmarked.known.contains(&(entity_type, index)) {
                return Ok(Vec::new());
            }
            unmarked.resets
        };

        let prefix = entry_key(entity_type, LEFT_OUT, &index.to_be_bytes(), &[]);
        let mut ids = Vec::new();
        let mut rest = Some(Span::prefixed(prefix.clone()));
        while ids.len() < LEFT_OUT_NAMED_MAX
            && let Some(span) = rest
        {
            let page = self.named_rows(&prefix, span, Direction::Up, LEFT_OUT_NAMED_MAX)?;
            ids.extend(page.rows.iter().filter_map(|(name, _)| key_of::<EntityId>(name)));
            rest = page.rest;
        }
        ids.truncate(LEFT_OUT_NAMED_MAX);

        if ids.is_empty() {
            self.lock().unmarked.add((entity_type, index), resets);
        }
        Ok(ids)
    }

    /// Returns the first entries of a range and the entities that are [left out](Self::left_out), or `None` if the index is not built.
    /// This may take milliseconds.
    pub(crate) fn look_up(
        &self,
        entity_type: u32,
        range: IndexRange,
    ) -> io::Result<Option<(IndexPage, Vec<EntityId>)>> {
        // With only the later check, the index could be completed behind the rows that are read first.
        if !self.is_complete(entity_type, range.index) {
            return Ok(None);
        }
        // These are read first, so that an entity which enters the index meanwhile is named or found.
        let left_out = self.left_out(entity_type, range.index)?;
        let prefix = index_prefix(entity_type, range.index);
        let mut found = IndexPage { rest: Some(range.span), ..IndexPage::default() };
        let read_max = if range.counts { COUNTED_ROWS_MAX } else { INDEX_PAGE_ROWS_MAX };
        let mut read = 0;
        while found.count < range.limit
            && read < read_max
            && let Some(span) = &found.rest
        {
            // Each further page is larger, because the earlier ones had rows that do not count.
            let rows_max = (range.limit - found.count).max(read).min(read_max - read);
            let keys = span.within(&prefix);
            let (count, rest) = if range.counts {
                let mut scan = RangeScan::counting(keys, range.direction, rows_max, MAP_PAGE_BYTES_MAX);
                self.read(|rows| rows.range(&mut scan))?;
                scan.count()
            } else {
                let page = self.named_rows(&prefix, keys, range.direction, rows_max)?;
                let count = page.rows.len();
                found.keys.extend(page.rows.into_iter().map(|(key, _)| key));
                (count, page.rest)
            };
            read += rows_max;
            found.count += count;

            // The id of an index depends on its type. So the page may end at a removed entry, which has that type too.
            found.rest = rest.map(|rest| {
                let mut boundary = rest.start(range.direction).to_vec();
                shorten_to_name(&mut boundary, &prefix);
                span.rest_at(boundary, range.direction)
            });
        }
        Ok(self.is_complete(entity_type, range.index).then_some((found, left_out)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ledger::{Operation, pack};
    use crate::raft::Machine;
    use crate::storage::MemoryState;

    const ORDERS: u32 = 7;
    const INDEX: u64 = 9;

    fn table() -> SharedState {
        let mut state = GroupState::new(Box::new(MemoryState::default()));
        state.complete.add(ORDERS, &[INDEX]);
        SharedState::new(state)
    }

    fn store(table: &SharedState, id: &str, index: u64, value: u64) {
        let values: Indexed = vec![(index, vec![value.to_be_bytes().to_vec()])];
        table.lock().operate(ORDERS, id, &Operation::put(Space::Indexed, "", 0, pack(&values))).unwrap();
    }

    #[test]
    fn an_entity_is_named_as_left_out_after_its_record_or_a_snapshot_has_marked_it() {
        let marked = table();
        let mut copy = table();
        for table in [&marked, &copy] {
            assert!(table.left_out(ORDERS, INDEX).unwrap().is_empty());
        }

        store(&marked, "ann", LEFT_OUT, INDEX);
        let (head, rows) = marked.lock().whole().unwrap();
        let mut staged = copy.stage().unwrap().unwrap();
        staged.put(rows, Box::new(drop)).unwrap();
        copy.restore(&head, Some(staged)).unwrap();

        for table in [&marked, &copy, &marked] {
            assert!(table.left_out(ORDERS, INDEX + 1).unwrap().is_empty());
            assert_eq!(table.left_out(ORDERS, INDEX).unwrap(), [EntityId::from("ann")]);
        }
    }

    #[test]
    fn a_scan_that_a_mark_has_overtaken_is_not_remembered() {
        let table = table();
        let resets = table.lock().unmarked.resets;
        store(&table, "ann", LEFT_OUT, INDEX);
        table.lock().unmarked.add((ORDERS, INDEX), resets);
        assert_eq!(table.left_out(ORDERS, INDEX).unwrap().len(), 1);
    }

    #[test]
    fn a_count_continues_where_its_last_page_has_ended() {
        let table = table();
        let entries = COUNTED_ROWS_MAX + 100;
        for number in 0..entries {
            store(&table, &number.to_string(), INDEX, number as u64 / 3);
        }

        for direction in [Direction::Up, Direction::Down] {
            let mut counts = Vec::new();
            let mut rest = Some(Span::default());
            while let Some(span) = rest {
                let range = IndexRange { index: INDEX, span, direction, limit: usize::MAX, counts: true };
                let (page, _) = table.look_up(ORDERS, range).unwrap().unwrap();
                counts.push(page.count);
                rest = page.rest;
            }
            assert_eq!(counts, [COUNTED_ROWS_MAX, 100], "{direction:?}");
        }
    }
}
