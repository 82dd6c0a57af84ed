//! Marks: rows that name what a sink lacks.
//!
//! ```text
//! P 'c' slot list type id ff 0 bucket            the fields have changed, or the entity is deleted
//! P 'c' slot list type id ff 1 map bucket        this map was dropped
//! P 'c' slot list type id ff 2 map key bucket    this entry has changed, or is removed
//! ```
//!
//! A waiting mark has the stamps of its first and its last change as its value, and a refused one has the cause.

use std::io;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Head, MapsOfType, next};
use crate::base::{EntityId, bucket_of};
use crate::entity::table::entity_rows::END_OF_ID;
use crate::entity::table::{GroupState, Record, Step};
use crate::ledger::{Operation, Space};
use crate::state::SortKey;
use crate::storage::{Change, ORDERED, StateStore};

/// The space that a store takes for a row, beside its key and its value.
const ROW_BYTES: usize = 48;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum List {
    Waiting,
    Refused,
}

/// The address of something that a sink has as one row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Mark {
    pub(crate) entity_type: u32,
    pub(crate) entity: EntityId,
    pub(crate) row: Marked,
}

/// A row of an entity. A sink must get them in this order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Marked {
    Fields,
    /// It has a [`map_name`](crate::ledger::map_name).
    Drop(Bytes),
    /// It has an [`entry_name`](crate::ledger::entry_name).
    Entry(Bytes),
}

/// Why a row is not in the sink.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RowRefusal {
    /// The map and the key of an entry, as far as operators may see them.
    pub(crate) entry: Option<String>,
    pub(crate) why: String,
}

/// The number and the size of the marks in a list. It has them for each bucket, so that a split reads no rows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MarkCounts {
    total: Count,
    buckets: Vec<Count>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Count {
    rows: u64,
    bytes: u64,
}

impl MarkCounts {
    pub(crate) fn rows(&self) -> u64 {
        self.total.rows
    }

    pub(super) fn bytes(&self) -> u64 {
        self.total.bytes
    }

    /// Counts a row with this key and a value of this length: `rows` is 1 if it is added, and -1 if it is removed.
    fn count(&mut self, rows: i64, key: &[u8], value_bytes: usize) {
        let bucket = usize::from(key.last().copied().unwrap_or_default());
        if self.buckets.len() <= bucket {
            self.buckets.resize(bucket + 1, Count::default());
        }
        for count in [&mut self.total, &mut self.buckets[bucket]] {
            count.rows = count.rows.saturating_add_signed(rows);
            count.bytes = count.bytes.saturating_add_signed(rows * (key.len() + value_bytes + ROW_BYTES) as i64);
        }
    }

    /// Keeps the buckets below `first`, and returns the others.
    pub(super) fn split_off(&mut self, first: u8) -> Self {
        let mut upper = self.buckets.clone();
        self.buckets.truncate(first.into());
        upper[..self.buckets.len()].fill(Count::default());
        *self = Self::of(std::mem::take(&mut self.buckets));
        Self::of(upper)
    }

    fn of(buckets: Vec<Count>) -> Self {
        let mut total = Count::default();
        for count in &buckets {
            total.rows = total.rows.saturating_add(count.rows);
            total.bytes = total.bytes.saturating_add(count.bytes);
        }
        Self { total, buckets }
    }

    /// Adds a waiting mark, or gives it a later stamp.
    fn stamp(&mut self, rows: &dyn StateStore, key: &[u8], stamp: u64) -> io::Result<()> {
        let stamp = stamp.to_be_bytes();
        rows.update(key, &mut |stored| {
            if let Some(last) = stored.last_chunk_mut() {
                *last = stamp;
            } else {
                *stored = [stamp; 2].concat();
                self.count(1, key, stored.len());
            }
            true
        })
    }

    /// Adds or replaces a refused mark.
    pub(super) fn put(&mut self, rows: &dyn StateStore, key: &[u8], value: &[u8]) -> io::Result<()> {
        rows.update(key, &mut |stored| {
            if !stored.is_empty() {
                self.count(-1, key, stored.len());
            }
            self.count(1, key, value.len());
            value.clone_into(stored);
            true
        })
    }

    /// Removes a mark of this list, if its value fulfils a condition.
    pub(super) fn remove(&mut self, rows: &dyn StateStore, key: &[u8], test: impl Fn(&[u8]) -> bool) -> io::Result<()> {
        if self.rows() > 0
            && let Some(stored) = rows.get(key)?
            && test(&stored)
        {
            self.count(-1, key, stored.len());
            rows.write(&[Change::Delete(key)])?;
        }
        Ok(())
    }
}

/// Returns the stamp with which a waiting mark was added.
pub(super) fn first_stamp(value: &[u8]) -> u64 {
    value.first_chunk().copied().map_or(0, u64::from_be_bytes)
}

pub(super) fn last_stamp(value: &[u8]) -> u64 {
    value.last_chunk().copied().map_or(0, u64::from_be_bytes)
}

impl Marked {
    fn parts(&self) -> (u8, &[u8]) {
        match self {
            Self::Fields => (0, &[]),
            Self::Drop(name) => (1, name),
            Self::Entry(name) => (2, name),
        }
    }

    /// Returns the id of its map, and the key of an entry.
    pub(crate) fn map_and_key(&self) -> Option<(u64, &[u8])> {
        let (_, mut name) = self.parts();
        let map = u64::__read(&mut name)?;
        Some((map, name))
    }

    pub(super) fn bytes(&self) -> usize {
        self.parts().1.len()
    }
}

impl Mark {
    /// Returns the prefix of the marks of all mirrors.
    pub(in crate::entity::table) fn prefix_of_all() -> Vec<u8> {
        [&ORDERED[..], b"c"].concat()
    }

    pub(in crate::entity::table) fn of_key(key: &[u8]) -> Option<Self> {
        let (entity_type, rest) = key.get(ORDERED.len() + 3..)?.split_first_chunk()?;
        let (id, rest) = rest.split_at(rest.iter().position(|byte| *byte == END_OF_ID)?);
        let row = match rest {
            [_, 0, _] => Marked::Fields,
            [_, 1, name @ .., _] => Marked::Drop(Bytes::copy_from_slice(name)),
            [_, 2, name @ .., _] => Marked::Entry(Bytes::copy_from_slice(name)),
            _ => return None,
        };
        Some(Self { entity_type: u32::from_be_bytes(*entity_type), entity: str::from_utf8(id).ok()?.into(), row })
    }
}

impl Head {
    pub(super) fn prefix(&self, list: List) -> Vec<u8> {
        let mut key = Vec::with_capacity(64);
        key.extend_from_slice(&ORDERED);
        key.extend_from_slice(&[b'c', self.slot, list as u8]);
        key
    }

    pub(super) fn entity_prefix(&self, list: List, entity_type: u32, id: &str) -> Vec<u8> {
        let mut key = self.prefix(list);
        key.extend_from_slice(&entity_type.to_be_bytes());
        key.extend_from_slice(id.as_bytes());
        key.push(END_OF_ID);
        key
    }

    pub(super) fn key(&self, list: List, entity_type: u32, id: &str, row: &Marked) -> Vec<u8> {
        let (kind, name) = row.parts();
        let mut key = self.entity_prefix(list, entity_type, id);
        key.push(kind);
        key.extend_from_slice(name);
        key.push(bucket_of(entity_type, id));
        key
    }

    /// Returns which maps of a record's type get marks, if the type gets any.
    fn maps_of(&self, record: &Record<'_>) -> Option<MapsOfType> {
        if self.is_marking { self.shape.types.get(&record.entity_type).copied() } else { None }
    }

    /// Iterates over the keys of the marks that a batch needs, each with the position of its record.
    fn keys_for(&self, records: &[Record<'_>], steps: &[Step]) -> impl Iterator<Item = (u32, Vec<u8>)> {
        let key = |record: &Record<'_>, row| self.key(List::Waiting, record.entity_type, record.entity, &row);
        let changed =
            (0..).zip(records).filter(|(_, record)| record.change.is_some() && self.maps_of(record).is_some());
        let of_step = move |step: &Step| {
            let Step::Of(position, operation) = step else { return None };
            let record = records.get(*position as usize)?;
            let row = match (self.maps_of(record)?, operation.row()?) {
                (MapsOfType::None, _) => return None,
                (_, (Space::Entries, name, _)) => Marked::Entry(name.clone()),
                (_, (Space::Dropped, name, Some(_))) => Marked::Drop(name.clone()),
                _ => return None,
            };
            Some((*position, key(record, row)))
        };
        changed
            .map(move |(position, record)| (position, key(record, Marked::Fields)))
            .chain(steps.iter().filter_map(of_step))
    }

    /// Returns whether a step may have moved a map into a hidden field, or out of one. Its entries get no marks then.
    fn may_hide_or_show(&self, records: &[Record<'_>], step: &Step) -> bool {
        let Step::Of(position, Operation::MapMoved) = step else { return false };
        records.get(*position as usize).and_then(|record| self.maps_of(record)) == Some(MapsOfType::Some)
    }
}

impl GroupState {
    /// Marks the rows that the applied records of a batch have changed.
    pub(in crate::entity::table) fn mark(
        &mut self,
        records: &[Record<'_>],
        steps: &[Step],
        rejected: &[u32],
    ) -> io::Result<()> {
        let stamp = next(&mut self.mirrors.counter);
        for head in &mut self.mirrors.heads {
            let was_idle = head.waiting.rows() == 0;
            let keys: Vec<_> = head.keys_for(records, steps).collect();
            for (position, key) in keys {
                if rejected.binary_search(&position).is_err() {
                    head.waiting.stamp(&*self.rows, &key, stamp)?;
                }
            }
            if steps.iter().any(|step| head.may_hide_or_show(records, step)) {
                head.moved_at.get_or_insert(stamp);
            }
            if head.waiting.bytes() > head.shape.bytes_max {
                head.is_marking = false;
                head.has_gap = true;
            }
            if was_idle && head.waiting.rows() > 0 {
                self.mirror_news.send_replace(());
            }
        }
        Ok(())
    }

    /// Returns the keys that [`mark`](Self::mark) reads.
    pub(in crate::entity::table) fn keys_of_marks(&self, records: &[Record<'_>], steps: &[Step]) -> Vec<Vec<u8>> {
        self.mirrors.heads.iter().flat_map(|head| head.keys_for(records, steps)).map(|(_, key)| key).collect()
    }

    /// Returns the size of all marks. Fails unless the heads have counted exactly these.
    #[cfg(feature = "sim-core")]
    pub(crate) fn check_marks(&self, rows: &crate::storage::RowBatch) -> Result<u64, String> {
        let count = |prefix: Vec<u8>| {
            let mut counts = MarkCounts::default();
            for (key, value) in rows.iter().filter(|(key, _)| key.starts_with(&prefix)) {
                counts.count(1, key, value.len());
            }
            counts.total
        };
        let mut bytes = 0;
        for head in &self.mirrors.heads {
            for (list, counts) in [(List::Waiting, &head.waiting), (List::Refused, &head.refused)] {
                let found = count(head.prefix(list));
                if found != counts.total {
                    return Err(format!("the list {list:?} of `{}` has {found:?}, not {:?}", head.name, counts.total));
                }
                bytes += found.bytes;
            }
        }
        if count([&ORDERED[..], b"c"].concat()).bytes != bytes {
            return Err("some marks belong to no mirror".to_owned());
        }
        Ok(bytes)
    }
}
