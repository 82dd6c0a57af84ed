//! A table in memory.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;

use super::ordered::{OrderedRows, is_ordered};
use super::state::update_in_place;
use super::{Change, Flushed, FrozenRows, KeyScan, RowBatch, RowReader, StagedRows, StateStore};
use crate::base::{CollectTree, StableMap, stable_hash};

/// The number of maps in a table. A map that grows moves all of its rows at once. With a million rows in one map, the lock would
/// be held for tens of milliseconds. Copying a frozen map would take as long.
const PARTS: usize = 64;

type Part = StableMap<Box<[u8]>, Box<[u8]>>;

/// A [`StateStore`] in memory. A row takes 32 bytes more than its key and value, and the maps have spare capacity. While frozen
/// rows are read, changed parts of the table exist twice. The table does not limit the number of rows.
#[derive(Debug)]
pub struct MemoryState {
    table: Arc<RwLock<Table>>,
}

/// The maps of a table. Readers of a frozen table share them, so they are copied before they change.
#[derive(Clone, Debug)]
struct Table {
    parts: Vec<Arc<Part>>,
    ordered: OrderedRows,
}

impl MemoryState {
    /// Returns an empty table.
    pub fn new() -> Self {
        Self { table: Arc::new(RwLock::new(Table::new())) }
    }
}

impl Default for MemoryState {
    fn default() -> Self {
        Self::new()
    }
}

impl Table {
    fn new() -> Self {
        Self { parts: (0..PARTS).map(|_| Arc::default()).collect(), ordered: OrderedRows::default() }
    }

    fn part_mut(&mut self, key: &[u8]) -> &mut Part {
        Arc::make_mut(&mut self.parts[part_of(key)])
    }

    fn get(&self, key: &[u8]) -> Option<&[u8]> {
        if is_ordered(key) { self.ordered.get(key) } else { self.parts[part_of(key)].get(key).map(|value| &**value) }
    }

    fn put(&mut self, key: &[u8], value: &[u8]) {
        if is_ordered(key) {
            return self.ordered.put(key, value);
        }
        let part = self.part_mut(key);
        match part.get_mut(key) {
            // Most values keep their size, and then no allocation is needed.
            Some(old) if old.len() == value.len() => old.copy_from_slice(value),
            Some(old) => *old = value.into(),
            None => drop(part.insert(key.into(), value.into())),
        }
    }

    fn delete(&mut self, key: &[u8]) {
        if is_ordered(key) { self.ordered.delete(key) } else { drop(self.part_mut(key).remove(key)) }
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
                Change::Put(key, value) => table.put(key, value),
                Change::Delete(key) => table.delete(key),
            }
        }
        Ok(())
    }

    fn update(&self, key: &[u8], change: &mut dyn FnMut(&mut Vec<u8>) -> bool) -> io::Result<()> {
        let mut table = self.table.write();
        if is_ordered(key) {
            let mut value = table.get(key).unwrap_or_default().to_vec();
            if change(&mut value) {
                table.put(key, &value);
            }
            return Ok(());
        }
        let (part, mut new) = (table.part_mut(key), Box::default());
        if let Some(value) = part.get_mut(key) {
            update_in_place(value, change);
        } else if update_in_place(&mut new, change) {
            part.insert(key.into(), new);
        }
        Ok(())
    }

    fn scan(&self, scan: &mut KeyScan) -> io::Result<()> {
        if scan.is_ordered() {
            self.table.read().ordered.scan(scan);
            return Ok(());
        }
        for part in 0..PARTS {
            self.table.read().parts[part].iter().for_each(|(key, value)| scan.offer(key, value));
        }
        Ok(())
    }

    fn freeze(&self) -> io::Result<FrozenRows> {
        let Table { mut parts, ordered } = self.table.read().clone();
        parts.reverse();
        Ok(FrozenRows::Here(Box::new(Reader { parts, keys: BTreeSet::new(), ordered, next: Some(Vec::new()) })))
    }

    fn stage(&self) -> io::Result<Box<dyn StagedRows>> {
        Ok(Box::new(Staged { rows: Table::new(), table: self.table.clone() }))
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
                self.keys = part.keys().cloned().collect_tree();
            }
            while let Some(key) = self.keys.pop_first() {
                if let Some(value) = part.get(&key) {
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
        rows.iter().for_each(|(key, value)| self.rows.put(key, value));
        done(Ok(()));
        Ok(())
    }

    fn adopt(self: Box<Self>) -> io::Result<()> {
        *self.table.write() = self.rows;
        Ok(())
    }
}

/// Returns the part of a key. It is chosen by the top bits of the hash, because the map itself uses a mix of all bits.
fn part_of(key: &[u8]) -> usize {
    (stable_hash(key) >> 58) as usize % PARTS
}
