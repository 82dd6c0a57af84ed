//! The table of one group on the disk.

use std::any::Any;
use std::cell::RefCell;
use std::collections::{BTreeMap, HashSet, VecDeque};
use std::io;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

use super::memory::Charge;
use super::overlay::OverlayReader;
use super::point_in_time::MomentReader;
use super::rows::{self, Generation, RowsView};
use super::sizes::{SharedSizes, Sizes};
use super::work::Work;
use super::writer::Writer;
use crate::base::{BUCKETS, Buckets, GroupId, RangeScan, StableMap};
use crate::storage::bucket::owns;
use crate::storage::ordered::{self, is_ordered};
use crate::storage::state::update_in_place;
use crate::storage::{Change, Flushed, FrozenRows, KeyScan, RowBatch, RowReader, StagedRows, StateStore};

/// The size of the rows that are read at a time to measure a table.
const MEASURED_BYTES: usize = 1 << 20;

/// The memory that a changed row takes besides its key and its value, in bytes.
const ROW_OVERHEAD: u64 = 80;

/// An estimate of the bytes that are written with each saved row: a whole page if rows are scattered, and none if they are neighbours.
const SAVED_ROW_BYTES: u64 = 1 << 10;

/// A row that was put (`Some`) or deleted.
type Changed = Option<Box<[u8]>>;

/// The rows that have changed.
#[derive(Default)]
pub(super) struct Changes {
    plain: StableMap<Box<[u8]>, Changed>,
    ordered: BTreeMap<Box<[u8]>, Changed>,
}

impl Changes {
    pub(super) fn get(&self, key: &[u8]) -> Option<&Changed> {
        if is_ordered(key) { self.ordered.get(key) } else { self.plain.get(key) }
    }

    fn get_mut(&mut self, key: &[u8]) -> Option<&mut Changed> {
        if is_ordered(key) { self.ordered.get_mut(key) } else { self.plain.get_mut(key) }
    }

    fn insert(&mut self, key: &[u8], value: Changed) {
        _ = if is_ordered(key) { self.ordered.insert(key.into(), value) } else { self.plain.insert(key.into(), value) };
    }

    pub(super) fn len(&self) -> usize {
        self.plain.len() + self.ordered.len()
    }

    fn is_empty(&self) -> bool {
        self.plain.is_empty() && self.ordered.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&[u8], &Changed)> {
        self.plain.iter().chain(&self.ordered).map(|(key, value)| (&**key, value))
    }

    /// Offers `scan` the changes in its range. Those of other buckets count as removed rows.
    fn range(&self, buckets: Buckets, scan: &mut RangeScan) {
        let span = scan.next_layer();
        let rows = self.ordered.range::<[u8], _>(span.bounds());
        scan.offer_all(rows.map(|(key, value)| (&**key, value.as_deref().filter(|_| owns(buckets, key)))));
    }

    /// Offers `scan` the rows that it covers, except for those that are `known` from later changes. Adds their keys to `known`.
    fn scan(&self, scan: &mut KeyScan, known: &mut HashSet<Box<[u8]>>) {
        let (is_ordered, start) = (scan.is_ordered(), scan.start().to_vec());
        let mut offer = |key: &[u8], value: &Changed| {
            let is_covered = scan.covers(key);
            if is_covered && known.insert(key.into()) {
                value.iter().for_each(|value| scan.offer(key, value));
            }
            is_covered
        };
        match is_ordered {
            true => _ = self.ordered.range::<[u8], _>(ordered::from(&start)).all(|(key, value)| offer(key, value)),
            false => self.plain.iter().for_each(|(key, value)| _ = offer(key, value)),
        }
    }
}

/// A table whose rows are in the file as of the last snapshot. Memory holds the rows that have changed since then. So a row that
/// changes often is written to the file only once for each snapshot.
pub(super) struct DiskState {
    group: GroupId,
    writer: Arc<Writer>,
    table: Arc<RwLock<DiskTable>>,
}

pub(super) struct DiskTable {
    /// The generation that has the unchanged rows, unless they have [moved](super::separation::MovedRows) since.
    generation: Generation,
    buckets: Buckets,
    /// If changes in memory belong to buckets that the table has given up: the buckets that it had.
    former: Option<Buckets>,
    /// The size of its rows in the file.
    sizes: SharedSizes,
    /// The changes since the table was last frozen. The owner of the table limits them by saving snapshots.
    changes: Changes,
    /// The size in bytes of the keys and values in `changes`.
    bytes: u64,
    /// The memory of `changes`.
    charge: Charge,
    /// Counts the table among those of the node.
    _counted: Charge,
    /// The changes of earlier freezes that are not in the file yet, oldest first.
    layers: VecDeque<Layer>,
    /// The number of times that the table was frozen.
    frozen: u64,
}

struct Layer {
    number: u64,
    changes: Arc<Changes>,
    charge: Charge,
    /// Whether the changes have been queued for the writer.
    queued: bool,
}

/// A frozen table that has to be saved. It holds the writer weakly: it waits in the writer's queue, and a handle there would
/// keep the file open.
pub(super) struct Unsaved {
    group: GroupId,
    writer: Weak<Writer>,
    /// The size of the changes since the freeze before this one.
    bytes: u64,
    table: Arc<RwLock<DiskTable>>,
    generation: Generation,
    buckets: Buckets,
    layer: u64,
}

/// The row changes that a snapshot writes to the file.
pub(super) struct UnsavedRows {
    pub(super) generation: Generation,
    /// The buckets that the snapshot owns.
    pub(super) buckets: Buckets,
    /// If the changes have rows of other buckets: the buckets that the table had.
    pub(super) former: Option<Buckets>,
    /// The changes, oldest first.
    pub(super) layers: Vec<Arc<Changes>>,
    /// The size of the rows in the file. The writer adds the changes.
    pub(super) sizes: SharedSizes,
}

impl UnsavedRows {
    /// Returns the rows of a snapshot that are already in the file.
    pub(super) fn none(generation: Generation, buckets: Buckets) -> Self {
        Self { generation, buckets, former: None, layers: Vec::new(), sizes: Arc::default() }
    }
}

impl DiskState {
    /// Returns a table with rows of a generation, which may have none yet.
    pub(super) fn open(
        group: GroupId,
        (generation, buckets): (Generation, Buckets),
        sizes: Option<Sizes>,
        writer: Arc<Writer>,
    ) -> Self {
        let table = DiskTable {
            generation,
            buckets,
            former: None,
            sizes: Arc::new(Mutex::new(sizes)),
            changes: Changes::default(),
            bytes: 0,
            charge: writer.memory.row_bytes.charge(0),
            _counted: writer.memory.tables.charge(1),
            layers: VecDeque::new(),
            frozen: 0,
        };
        Self { group, writer, table: Arc::new(RwLock::new(table)) }
    }

    /// Reads the file. `read` also gets the generation in which its view has the rows that the table had in `generation`.
    fn read_file<T>(
        &self,
        generation: Generation,
        read: impl Fn(&RowsView, Generation) -> Result<T, redb::Error>,
    ) -> io::Result<T> {
        let current = || self.writer.moved.current(self.group, generation);
        loop {
            // The view must be opened between two switches. An earlier one may lack the copy, and a later one the old rows.
            let before = current();
            let found = self.writer.read_rows(|view| (current() == before).then(|| read(view, before)).transpose())?;
            if let Some(found) = found {
                return Ok(found);
            }
        }
    }

    /// Reads the rows in the file, and returns their sizes. Snapshots that are saved meanwhile make the result inexact.
    fn measure(&self, (generation, buckets): (Generation, Buckets)) -> io::Result<Sizes> {
        let none = Generation { number: 0, ..generation };
        let mut sizes = Sizes::EMPTY;
        let mut after = None;
        loop {
            let (batch, last) = self.read_file(generation, |view, of| {
                rows::read_after(view, (of, buckets), none, after.as_deref(), MEASURED_BYTES)
            })?;
            for (key, value) in batch.build().iter() {
                sizes.count(key, None, Some(value.len()));
            }
            if last.is_none() {
                return Ok(sizes);
            }
            after = last;
        }
    }
}

impl DiskTable {
    /// Returns the memory that another snapshot would free.
    pub(super) fn unqueued_memory(&self) -> u64 {
        let frozen = self.layers.iter().filter(|layer| !layer.queued).map(|layer| layer.charge.get());
        self.charge.get() + frozen.sum::<u64>()
    }

    /// Estimates what a snapshot would write for the changes since the last freeze.
    pub(super) fn bytes_to_save(&self) -> u64 {
        self.bytes + SAVED_ROW_BYTES * self.changes.len() as u64
    }

    fn update_charge(&mut self) {
        self.charge.set(self.bytes + ROW_OVERHEAD * self.changes.len() as u64);
    }

    /// Returns the changed value of a row, if the row has changed since the last snapshot.
    fn changed(&self, key: &[u8]) -> Option<&Option<Box<[u8]>>> {
        let frozen = || self.layers.iter().rev().find_map(|layer| layer.changes.get(key));
        self.changes.get(key).or_else(frozen)
    }

    fn change(&mut self, key: &[u8], value: Option<Box<[u8]>>) {
        let bytes = |value: &Option<Box<[u8]>>| (key.len() + value.as_deref().map_or(0, <[u8]>::len)) as u64;
        self.bytes += bytes(&value);
        if let Some(known) = self.changes.get_mut(key) {
            self.bytes -= bytes(known);
            *known = value;
        } else {
            self.changes.insert(key, value);
        }
        self.update_charge();
    }
}

impl StateStore for DiskState {
    fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>> {
        loop {
            self.writer.check()?;
            let table = self.table.read();
            if let Some(changed) = table.changed(key) {
                return Ok(changed.as_deref().map(Bytes::copy_from_slice));
            }
            // Changes leave the memory only after the file has them, so the file is read last. Writers need not wait for that.
            let generation = table.generation;
            drop(table);
            let value = self.read_file(generation, |view, of| rows::get(view, of, key))?;
            // If a snapshot has replaced the rows meanwhile, a sweep may have removed this one.
            if self.table.read().generation == generation {
                return Ok(value);
            }
        }
    }

    fn reads_slowly(&self) -> bool {
        self.writer.file().is_ok_and(|file| file.read_pace.is_slow())
    }

    fn is_in_memory(&self, key: &[u8]) -> bool {
        self.table.read().changed(key).is_some()
    }

    fn write(&self, batch: &[Change<'_>]) -> io::Result<()> {
        self.writer.check()?;
        let mut table = self.table.write();
        for change in batch {
            match *change {
                Change::Put(key, value) => table.change(key, Some(value.into())),
                Change::Delete(key) => table.change(key, None),
            }
        }
        Ok(())
    }

    fn update(&self, key: &[u8], change: &mut dyn FnMut(&mut Vec<u8>) -> bool) -> io::Result<()> {
        self.writer.check()?;
        let mut table = self.table.write();
        if let DiskTable { changes, bytes, .. } = &mut *table
            && let Some(Some(value)) = changes.get_mut(key)
        {
            *bytes -= value.len() as u64;
            update_in_place(value, change);
            *bytes += value.len() as u64;
            table.update_charge();
            return Ok(());
        }
        drop(table);
        let mut value = self.get(key)?.map_or_else(Vec::new, Vec::from);
        if change(&mut value) {
            self.table.write().change(key, Some(value.into()));
        }
        Ok(())
    }

    fn scan(&self, scan: &mut KeyScan) -> io::Result<()> {
        self.writer.check()?;
        // Changes leave the memory only after the file has them, so the file is read last.
        let (table, mut changed) = (self.table.read(), HashSet::<Box<[u8]>>::new());
        scan.restrict(table.buckets);
        table.changes.scan(scan, &mut changed);
        let layers: Vec<_> = table.layers.iter().rev().map(|layer| layer.changes.clone()).collect();
        let generation = table.generation;
        drop(table);
        layers.iter().for_each(|changes| changes.scan(scan, &mut changed));
        let scan = RefCell::new(scan);
        self.read_file(generation, |view, of| {
            rows::scan(view, of, &mut scan.borrow_mut(), &|key| changed.contains(key))
        })
    }

    fn range(&self, scan: &mut RangeScan) -> io::Result<()> {
        self.writer.check()?;
        // Changes leave the memory only after the file has them, so the file is read last.
        let table = self.table.read();
        let generation = table.generation;
        let buckets = table.buckets;
        table.changes.range(table.buckets, scan);
        for layer in table.layers.iter().rev() {
            layer.changes.range(table.buckets, scan);
        }
        drop(table);
        let scan = RefCell::new(scan);
        self.read_file(generation, |view, of| rows::range(view, (of, buckets), &mut scan.borrow_mut()))
    }

    fn freeze(&self) -> io::Result<FrozenRows> {
        self.writer.check()?;
        let mut table = self.table.write();
        let changes = std::mem::take(&mut table.changes);
        let (writer, bytes) = (Arc::downgrade(&self.writer), std::mem::take(&mut table.bytes));
        let charge = table.charge.take();
        table.frozen += 1;
        let layer = table.frozen;
        if !changes.is_empty() {
            table.layers.push_back(Layer { number: layer, changes: changes.into(), charge, queued: false });
        }
        let unsaved = Unsaved {
            group: self.group,
            writer,
            bytes,
            table: self.table.clone(),
            generation: table.generation,
            buckets: table.buckets,
            layer,
        };
        Ok(FrozenRows::Unsaved(Box::new(unsaved)))
    }

    fn stage(&self) -> io::Result<Box<dyn StagedRows>> {
        self.writer.check_space()?;
        let generation = self.writer.new_generation(self.group);
        Ok(Box::new(DiskStaged {
            table: self.table.clone(),
            writer: self.writer.clone(),
            generation,
            sizes: Sizes::EMPTY,
            adopted: false,
        }))
    }

    fn can_split(&self) -> bool {
        true
    }

    fn split_off(&self, end: u8) -> Option<Box<dyn StateStore>> {
        let mut table = self.table.write();
        if !table.changes.is_empty() || !table.layers.is_empty() {
            table.former = table.former.or(Some(table.buckets));
        }
        table.buckets.end = end;
        None
    }

    fn is_larger_than(&self, bytes: u64) -> io::Result<bool> {
        let table = self.table.read();
        let generation = table.generation;
        let buckets = table.buckets;
        let sizes = table.sizes.clone();
        let unsaved = table.bytes;
        drop(table);
        if self.writer.file()?.bytes().is_some_and(|file| file + unsaved <= bytes) {
            return Ok(false);
        }
        if sizes.lock().is_none() {
            let measured = self.measure((generation, buckets))?;
            let table = self.table.read();
            // The rows that the table has lost meanwhile must not count.
            if (table.generation, table.buckets) != (generation, buckets) {
                return Ok(false);
            }
            *sizes.lock() = Some(measured);
        }
        let saved = sizes.lock().as_ref().map_or(0, |sizes| sizes.sum(buckets));
        Ok(saved + unsaved > bytes)
    }

    #[cfg(any(test, feature = "sim-core"))]
    fn all_rows(&self) -> io::Result<RowBatch> {
        let table = self.table.read();
        let none = Generation { number: 0, ..table.generation };
        let (saved, _) = self.read_file(table.generation, |view, of| {
            rows::read_after(view, (of, table.buckets), none, None, usize::MAX)
        })?;
        let saved = saved.build();
        let mut all: BTreeMap<_, _> = saved.iter().collect();
        let layers = table.layers.iter().map(|layer| &*layer.changes).chain([&table.changes]);
        for (key, value) in layers.flat_map(Changes::iter) {
            match value {
                Some(value) => all.insert(key, value),
                None => all.remove(key),
            };
        }
        let mut batch = RowBatch::builder();
        all.retain(|key, _| owns(table.buckets, key));
        all.into_iter().try_for_each(|(key, value)| batch.push(key, value))?;
        Ok(batch.build())
    }

    fn unsaved_bytes(&self) -> u64 {
        self.table.read().bytes
    }
}

impl Unsaved {
    /// Marks the changes as queued and returns them. Returns `None` if the table has been given other rows.
    pub(super) fn take(&self) -> Option<UnsavedRows> {
        let mut table = self.table.write();
        if table.generation != self.generation {
            return None;
        }
        let waiting = table.layers.iter_mut().filter(|layer| layer.number <= self.layer && !layer.queued);
        let layers = waiting
            .map(|layer| {
                layer.queued = true;
                layer.changes.clone()
            })
            .collect();
        // A table that was frozen before its split leaves the other rows to a later snapshot.
        let is_current = table.buckets == self.buckets;
        let former = table.former.take_if(|_| is_current);
        Some(UnsavedRows {
            generation: self.generation,
            buckets: self.buckets,
            former,
            layers,
            sizes: table.sizes.clone(),
        })
    }

    /// Drops the changes from memory, because they are in the file.
    pub(super) fn saved(&self) {
        let mut table = self.table.write();
        if table.generation == self.generation {
            table.layers.retain(|layer| layer.number > self.layer);
        }
    }

    /// Returns whether this is a frozen state of the given table.
    pub(super) fn is_of(&self, table: &Weak<RwLock<DiskTable>>) -> bool {
        std::ptr::eq(Arc::as_ptr(&self.table), table.as_ptr())
    }
}

/// Returns a reader of the table that was frozen last. Its changes stay in memory until the next snapshot saves them.
pub(in crate::storage) fn read_unsaved(rows: Box<dyn Any + Send>) -> io::Result<Box<dyn RowReader>> {
    let unsaved = rows.downcast::<Unsaved>().map_err(|_| io::Error::other("the rows belong to another store"))?;
    let writer = unsaved.writer.upgrade().ok_or_else(|| io::Error::other("the store is closed"))?;
    // Changes leave the memory only after the file has them, so the file is opened last.
    let mut table = unsaved.table.write();
    table.bytes += unsaved.bytes;
    let layers = table.layers.iter().rev().map(|layer| layer.changes.clone()).collect();
    drop(table);
    let file = writer.file()?;
    let _writes = file.moments().lock_writes();
    let generation = writer.moved.current(unsaved.group, unsaved.generation);
    Ok(Box::new(OverlayReader::new(MomentReader::begin((generation, unsaved.buckets), file.moments(), writer), layers)))
}

impl DiskState {
    pub(super) fn table(&self) -> &Arc<RwLock<DiskTable>> {
        &self.table
    }
}

/// A generation that is being filled while the table still uses another one.
struct DiskStaged {
    table: Arc<RwLock<DiskTable>>,
    writer: Arc<Writer>,
    generation: Generation,
    sizes: Sizes,
    adopted: bool,
}

impl StagedRows for DiskStaged {
    fn in_memory(&self) -> bool {
        false
    }

    fn put(&mut self, rows: RowBatch, done: Flushed) -> io::Result<()> {
        self.writer.check_space()?;
        for (key, value) in rows.iter() {
            self.sizes.count(key, None, Some(value.len()));
        }
        self.writer.queue(Work::Stage(self.generation, rows), Some(done))
    }

    fn adopt(mut self: Box<Self>) -> io::Result<()> {
        self.writer.check()?;
        let mut table = self.table.write();
        table.generation = self.generation;
        table.buckets.end = BUCKETS;
        // A snapshot of the earlier rows may still count into the earlier sizes.
        table.sizes = Arc::new(Mutex::new(Some(self.sizes.clone())));
        table.former = None;
        table.changes = Changes::default();
        table.bytes = 0;
        table.update_charge();
        table.layers.clear();
        drop(table);
        self.adopted = true;
        Ok(())
    }
}

impl Drop for DiskStaged {
    fn drop(&mut self) {
        if !self.adopted {
            // If the store has failed, the rows are removed when it is opened again.
            let _ = self.writer.queue(Work::Sweep(self.generation), None);
        }
    }
}
