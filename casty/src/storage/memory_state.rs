//! A table in memory.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};
use std::io;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::{RwLock, RwLockReadGuard};

use super::bucket::bucket_of_key;
use super::ordered::{OrderedRows, from, is_ordered};
use super::state::update_in_place;
use super::{Change, Flushed, FrozenRows, KeyScan, RowBatch, RowReader, StagedRows, StateStore};
use crate::base::{BUCKETS, Buckets, CollectTree, RangeScan, StableMap};

/// The rows of one bucket. A map that grows moves all of its rows at once. With a million rows in one map, the lock would be held for
/// tens of milliseconds. Copying a frozen map would take as long.
#[derive(Clone, Debug, Default)]
struct Part {
    rows: StableMap<Box<[u8]>, Box<[u8]>>,
    /// The keys of the rows. Only a table that is scanned pays for them.
    sorted: OnceLock<BTreeSet<Box<[u8]>>>,
}

/// A scan lets writes pass after this many rows.
const SCANNED_AT_ONCE: usize = 1_024;

/// A scan looks up this many rows in a row, so that the processor waits for their memory at the same time.
const FETCHED_TOGETHER: usize = 32;

impl Part {
    fn sorted(&self) -> &BTreeSet<Box<[u8]>> {
        self.sorted.get_or_init(|| self.rows.keys().cloned().collect())
    }

    /// Adds a row with a new key.
    fn add(&mut self, key: &[u8], value: Box<[u8]>) {
        if let Some(sorted) = self.sorted.get_mut() {
            sorted.insert(key.into());
        }
        self.rows.insert(key.into(), value);
    }

    fn remove(&mut self, key: &[u8]) -> Option<Box<[u8]>> {
        if let Some(sorted) = self.sorted.get_mut() {
            sorted.remove(key);
        }
        self.rows.remove(key)
    }
}

/// A [`StateStore`] in memory. A row takes 32 bytes more than its key and value, and the maps have spare capacity. While frozen
/// rows are read, changed parts of the table exist twice. After the first scan, so do the keys. The table does not limit the number of rows.
#[derive(Debug)]
pub struct MemoryState {
    table: Arc<RwLock<Table>>,
}

/// The maps of a table. Readers of a frozen table share them, so they are copied before they change.
#[derive(Clone, Debug)]
struct Table {
    parts: Vec<Arc<Part>>,
    ordered: OrderedRows,
    buckets: Buckets,
    /// The size of the keys and values in each bucket.
    bytes: Vec<usize>,
}

impl MemoryState {
    /// Returns an empty table.
    pub fn new() -> Self {
        Self { table: Arc::new(RwLock::new(Table::new())) }
    }

    /// Locks the table to read its ordered rows. After a split, this also removes some of the other half's, in case nobody writes.
    fn read_ordered(&self) -> RwLockReadGuard<'_, Table> {
        let table = self.table.read();
        if !table.ordered.is_unclean() {
            return table;
        }
        drop(table);
        self.table.write().ordered.clean_a_part();
        self.table.read()
    }
}

impl Default for MemoryState {
    fn default() -> Self {
        Self::new()
    }
}

impl Table {
    fn new() -> Self {
        let (parts, bytes) = (vec![Arc::default(); BUCKETS.into()], vec![0; BUCKETS.into()]);
        Self { parts, ordered: OrderedRows::default(), buckets: Buckets::ALL, bytes }
    }

    fn get(&self, key: &[u8]) -> Option<&[u8]> {
        if is_ordered(key) {
            self.ordered.get(key)
        } else {
            self.parts[part_of(key)].rows.get(key).map(|value| &**value)
        }
    }

    /// Replaces or removes a row.
    fn set(&mut self, key: &[u8], value: Option<&[u8]>) {
        let place = part_of(key);
        let before = if is_ordered(key) {
            match value {
                Some(value) => self.ordered.put(key, value),
                None => self.ordered.delete(key),
            }
        } else {
            let part = Arc::make_mut(&mut self.parts[place]);
            match (part.rows.get_mut(key), value) {
                // Most values keep their size, and then no allocation is needed.
                (Some(old), Some(value)) if old.len() == value.len() => return old.copy_from_slice(value),
                (Some(old), Some(value)) => Some(std::mem::replace(old, value.into()).len()),
                (None, Some(value)) => {
                    part.add(key, value.into());
                    None
                }
                (_, None) => part.remove(key).map(|old| old.len()),
            }
        };
        let size = |value: Option<usize>| value.map_or(0, |bytes| key.len() + bytes);
        self.bytes[place] = self.bytes[place] + size(value.map(<[u8]>::len)) - size(before);
    }

    /// Offers the next rows of all parts in the order of their keys. Returns the key at which the scan has to continue.
    fn scan_from(&self, start: &[u8], scan: &mut KeyScan) -> Option<Vec<u8>> {
        let mut rests: Vec<_> = self.parts.iter().map(|part| part.sorted().range::<[u8], _>(from(start))).collect();
        let mut next_of = |place: usize| Some(Reverse((rests[place].next()?, place)));
        let mut firsts: BinaryHeap<_> = (0..self.parts.len()).filter_map(&mut next_of).collect();
        let mut keys = Vec::with_capacity(FETCHED_TOGETHER);
        for _ in 0..SCANNED_AT_ONCE / FETCHED_TOGETHER {
            while keys.len() < FETCHED_TOGETHER
                && let Some(Reverse((key, place))) = firsts.pop()
                && scan.covers(key)
            {
                keys.push((key, place));
                firsts.extend(next_of(place));
            }
            let rows: Vec<_> = keys.drain(..).map(|(key, place)| (key, &*self.parts[place].rows[key])).collect();
            for (key, value) in &rows {
                scan.offer(key, value);
            }
            if rows.len() < FETCHED_TOGETHER {
                return None;
            }
        }
        firsts.pop().map(|Reverse((key, _))| key.to_vec())
    }

    /// Gives up the rows of other buckets.
    fn restrict(&mut self, buckets: Buckets) {
        let empty = Arc::<Part>::default();
        for bucket in (0..BUCKETS).filter(|bucket| !buckets.has(*bucket)).map(usize::from) {
            (self.parts[bucket], self.bytes[bucket]) = (empty.clone(), 0);
        }
        self.ordered.restrict(buckets);
        self.buckets = buckets;
    }
}

impl StateStore for MemoryState {
    fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>> {
        Ok(self.table.read().get(key).map(Bytes::copy_from_slice))
    }

    fn write(&self, batch: &[Change<'_>]) -> io::Result<()> {
        let mut table = self.table.write();
        for change in batch {
            match *change {
                Change::Put(key, value) => table.set(key, Some(value)),
                Change::Delete(key) => table.set(key, None),
            }
        }
        Ok(())
    }

    fn update(&self, key: &[u8], change: &mut dyn FnMut(&mut Vec<u8>) -> bool) -> io::Result<()> {
        let mut table = self.table.write();
        if is_ordered(key) {
            let Table { ordered, bytes, .. } = &mut *table;
            if let Some(value) = ordered.get_mut(key) {
                let bytes = &mut bytes[part_of(key)];
                *bytes -= value.len();
                update_in_place(value, change);
                *bytes += value.len();
                return Ok(());
            }
            let mut value = Vec::new();
            if change(&mut value) {
                table.set(key, Some(&value));
            }
            return Ok(());
        }
        let (Table { parts, bytes, .. }, place) = (&mut *table, part_of(key));
        let (part, mut new) = (Arc::make_mut(&mut parts[place]), Box::default());
        if let Some(value) = part.rows.get_mut(key) {
            bytes[place] -= value.len();
            update_in_place(value, change);
            bytes[place] += value.len();
        } else if update_in_place(&mut new, change) {
            bytes[place] += key.len() + new.len();
            part.add(key, new);
        }
        Ok(())
    }

    fn scan(&self, scan: &mut KeyScan) -> io::Result<()> {
        if scan.is_ordered() {
            self.read_ordered().ordered.scan(scan);
            return Ok(());
        }
        // The first scan sorts the parts one at a time, so that writes pass between them.
        for part in 0..usize::from(BUCKETS) {
            self.table.read().parts[part].sorted();
        }
        let mut next = Some(scan.start().to_vec());
        while let Some(start) = next {
            next = self.table.read().scan_from(&start, scan);
        }
        Ok(())
    }

    fn range(&self, scan: &mut RangeScan) -> io::Result<()> {
        self.read_ordered().ordered.range(scan);
        Ok(())
    }

    fn freeze(&self) -> io::Result<FrozenRows> {
        let table = self.table.read();
        let parts = table.parts.iter().rev().filter(|part| !part.rows.is_empty()).cloned().collect();
        let ordered = table.ordered.clone();
        Ok(FrozenRows::Here(Box::new(Reader { parts, keys: BTreeSet::new(), ordered, next: Some(Vec::new()) })))
    }

    fn stage(&self) -> io::Result<Box<dyn StagedRows>> {
        Ok(Box::new(Staged { rows: Table::new(), table: self.table.clone() }))
    }

    fn can_split(&self) -> bool {
        true
    }

    fn split_off(&self, end: u8) -> Option<Box<dyn StateStore>> {
        let mut lower = self.table.write();
        let (mut upper, all) = (lower.clone(), lower.buckets);
        upper.restrict(Buckets { first: end, ..all });
        lower.restrict(Buckets { end, ..all });
        Some(Box::new(Self { table: Arc::new(RwLock::new(upper)) }))
    }

    fn is_larger_than(&self, bytes: u64) -> io::Result<bool> {
        Ok(self.table.read().bytes.iter().sum::<usize>() as u64 > bytes)
    }
}

/// Reads the parts one after the other, each in the order of its keys, and then the ordered rows.
struct Reader {
    /// The parts that still have rows to read. The current part is the last one.
    parts: Vec<Arc<Part>>,
    /// The keys of the current part that are not read yet.
    keys: BTreeSet<Box<[u8]>>,
    ordered: OrderedRows,
    /// Where the ordered rows continue.
    next: Option<Vec<u8>>,
}

impl RowReader for Reader {
    fn read(&mut self, bytes_max: usize) -> io::Result<RowBatch> {
        let mut batch = RowBatch::builder();
        while let Some(part) = self.parts.last() {
            if self.keys.is_empty() {
                self.keys = part.rows.keys().cloned().collect_tree();
            }
            while let Some(key) = self.keys.pop_first() {
                if let Some(value) = part.rows.get(&key) {
                    batch.push(&key, value)?;
                }
                if batch.bytes() >= bytes_max {
                    break;
                }
            }
            if self.keys.is_empty() {
                self.parts.pop();
            }
            if batch.bytes() >= bytes_max {
                return Ok(batch.build());
            }
        }
        let Some(next) = self.next.take() else { return Ok(batch.build()) };
        let mut rows = self.ordered.from(&next);
        for (key, value) in rows.by_ref() {
            batch.push(key, value)?;
            if batch.bytes() >= bytes_max {
                break;
            }
        }
        self.next = rows.next().map(|(key, _)| key.to_vec());
        Ok(batch.build())
    }
}

struct Staged {
    rows: Table,
    table: Arc<RwLock<Table>>,
}

impl StagedRows for Staged {
    fn in_memory(&self) -> bool {
        true
    }

    fn put(&mut self, rows: RowBatch, done: Flushed) -> io::Result<()> {
        rows.iter().for_each(|(key, value)| self.rows.set(key, Some(value)));
        done(Ok(()));
        Ok(())
    }

    fn adopt(self: Box<Self>) -> io::Result<()> {
        *self.table.write() = self.rows;
        Ok(())
    }
}

fn part_of(key: &[u8]) -> usize {
    bucket_of_key(key).into()
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::base::{Direction, Span};
    use crate::storage::ORDERED;

    thread_local! {
        static OFFERED: Cell<usize> = const { Cell::new(0) };
    }

    fn list(rows: &MemoryState) -> Vec<Vec<u8>> {
        let count = |_: &[u8], _: &[u8]| {
            OFFERED.set(OFFERED.get() + 1);
            true
        };
        let mut all = Vec::new();
        let mut next = Some(Vec::new());
        while let Some(start) = next {
            let mut scan = KeyScan::new(b"type".to_vec(), start, count, 1_500, usize::MAX);
            rows.scan(&mut scan).unwrap();
            let (keys, rest) = scan.finish();
            all.extend(keys);
            next = rest;
        }
        all
    }

    #[test]
    fn a_half_that_is_only_read_stops_walking_over_the_rows_of_the_other() {
        let rows = MemoryState::new();
        for number in 0..5_000_u16 {
            let key = [&ORDERED[..], &number.to_be_bytes(), &[number as u8 % BUCKETS]].concat();
            rows.write(&[Change::Put(&key, b"x")]).unwrap();
        }
        let upper = rows.split_off(120).unwrap();
        let first_page = || {
            let mut scan = RangeScan::new(Span::prefixed(ORDERED.to_vec()), Direction::Down, 20, usize::MAX);
            upper.range(&mut scan).unwrap();
            scan.finish().rows.len()
        };
        assert!(first_page() < 20);
        for _ in 0..4 {
            first_page();
        }
        assert_eq!(first_page(), 20);
    }

    #[test]
    fn a_listing_visits_each_row_once_and_follows_later_changes() {
        let rows = MemoryState::new();
        let key = |number| format!("type{number:05}").into_bytes();
        for number in 0..5_000 {
            rows.write(&[Change::Put(&key(number), b"x")]).unwrap();
        }
        assert!(list(&rows).into_iter().eq((0..5_000).map(key)));
        assert_eq!(OFFERED.get(), 5_003, "each full page also sees the first row of the next one");
        rows.write(&[Change::Delete(&key(0)), Change::Put(&key(1), b"longer"), Change::Put(&key(5_000), b"x")])
            .unwrap();
        rows.update(&key(5_001), &mut |_| true).unwrap();
        assert!(list(&rows).into_iter().eq((1..=5_001).map(key)));
    }
}
