//! Compares the tables of a store with maps, while their groups split, are separated, get snapshots, leave, and lose power.

use std::collections::BTreeMap;
use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tempfile::TempDir;

use super::super::rewrite::rewrite;
use super::super::separation::SeparationStep;
use super::super::separation_planner::SeparationPlanner;
use super::super::work::Work;
use super::disk::FaultyDisk;
use super::rows::{Rows, key, saved};
use super::separation::{has_shared_generation, open_without_planner, planner, split, state_of, step, stored_rows};
use super::{GROUP, snapshot};
use crate::base::{BUCKETS, Buckets, Direction, GroupId, Level, RangeScan, Span, repetitions};
use crate::storage::bucket::owns;
use crate::storage::suite::durable;
use crate::storage::{
    Change, DiskStores, FrozenRows, KeyScan, LogStore, ORDERED, RowBatch, RowReader, SeparationState, StateStore,
    Stores,
};

const KEYS: u64 = 300;
const STEP_BYTES: usize = 1_500;

/// The expected state of a group.
struct GroupModel {
    id: GroupId,
    buckets: Buckets,
    /// The index of the last snapshot.
    index: u64,
    rows: Rows,
    saved: Rows,
}

/// A group in a running store.
struct OpenTable {
    log: Arc<dyn LogStore>,
    state: Box<dyn StateStore>,
    /// Rows that were frozen, and are saved later.
    frozen: Option<(FrozenRows, Rows)>,
    /// Whether it has installed a snapshot since its last save.
    has_installed: bool,
}

struct OpenReader {
    reader: Box<dyn RowReader>,
    unread: Rows,
}

/// The parts that end with a process.
struct StoreProcess {
    stores: DiskStores,
    planner: SeparationPlanner,
    /// One for each group of the model.
    tables: Vec<OpenTable>,
    readers: Vec<OpenReader>,
}

struct ModelRun {
    rng: StdRng,
    process: StoreProcess,
    groups: Vec<GroupModel>,
    /// Without it, the store has a real file, which is rewritten instead of losing power.
    disk: Option<FaultyDisk>,
    folder: TempDir,
}

impl StoreProcess {
    fn start(disk: Option<&FaultyDisk>, folder: &TempDir, groups: &[GroupModel]) -> Self {
        let stores = match disk {
            Some(disk) => disk.open_at(folder.path(), Level::TABLE_SIZES),
            None => open_without_planner(folder.path()),
        };
        let tables = groups.iter().map(|group| OpenTable::open(&stores, group.id)).collect();
        Self { planner: planner(&stores, STEP_BYTES), stores, tables, readers: Vec::new() }
    }
}

impl OpenTable {
    fn open(stores: &DiskStores, group: GroupId) -> Self {
        Self {
            log: stores.log(group).unwrap(),
            state: stores.state(group).unwrap(),
            frozen: None,
            has_installed: false,
        }
    }
}

/// Half of the keys are ordered ones.
fn key_of(number: u64) -> Vec<u8> {
    if number.is_multiple_of(2) {
        return key(number).to_vec();
    }
    [&ORDERED[..], &key(number), &[(number * 37 / 2) as u8 % BUCKETS]].concat()
}

impl ModelRun {
    fn new(seed: u64) -> Self {
        let disk = (!seed.is_multiple_of(4)).then(FaultyDisk::default);
        let folder = tempfile::tempdir().unwrap();
        let groups =
            vec![GroupModel { id: GROUP, buckets: Buckets::ALL, index: 0, rows: Rows::new(), saved: Rows::new() }];
        let process = StoreProcess::start(disk.as_ref(), &folder, &groups);
        let mut run = Self { rng: StdRng::seed_from_u64(seed), process, groups, disk, folder };
        run.write(0, 500);
        run.save(0);
        run
    }

    /// Does something to a random group, and returns what.
    fn act(&mut self) -> &'static str {
        let at = self.rng.random_range(0..self.groups.len());
        let (name, action): (_, fn(&mut Self, usize)) = match self.rng.random_range(0..100) {
            0..34 => ("step", |run, _| _ = step(&run.process.stores, &mut run.process.planner, &|| None)),
            34..50 => ("write", |run, at| run.write(at, 40)),
            50..62 => ("save", Self::save),
            62..66 => ("freeze", Self::freeze),
            66..72 => ("split", Self::split),
            72..76 => ("start a reader", Self::start_reader),
            76..90 => ("read", |run, _| run.read()),
            90..92 => ("install", Self::install),
            92..95 => ("open again", Self::open_again),
            95..97 if self.groups.len() > 2 => ("forget", Self::forget),
            97..99 if self.disk.is_some() => ("lose power", |run, _| run.lose_power()),
            97..99 => ("rewrite", |run, _| run.rewrite()),
            _ => ("lack space", |run, _| {
                let free = run.rng.random_range(19..25_u64) << 30;
                step(&run.process.stores, &mut run.process.planner, &|| Some(((100 << 30) - free, free)));
            }),
        };
        action(self, at);
        name
    }

    fn write(&mut self, at: usize, attempts: usize) {
        let group = &mut self.groups[at];
        for _ in 0..attempts {
            let key = key_of(self.rng.random_range(0..KEYS));
            if !owns(group.buckets, &key) {
                continue;
            }
            if self.rng.random_ratio(1, 4) {
                self.process.tables[at].state.write(&[Change::Delete(&key)]).unwrap();
                group.rows.remove(&key);
            } else {
                let value = vec![self.rng.random(); self.rng.random_range(0..40)];
                self.process.tables[at].state.write(&[Change::Put(&key, &value)]).unwrap();
                group.rows.insert(key, value);
            }
        }
    }

    fn freeze(&mut self, at: usize) {
        let table = &mut self.process.tables[at];
        table.frozen = Some((table.state.freeze().unwrap(), self.groups[at].rows.clone()));
    }

    fn save(&mut self, at: usize) {
        if self.process.tables[at].frozen.is_none() {
            self.freeze(at);
        }
        let table = &mut self.process.tables[at];
        let group = &mut self.groups[at];
        let (frozen, rows) = table.frozen.take().unwrap();
        group.index += 1;
        group.saved = rows;
        table.has_installed = false;
        durable(|done| table.log.snapshots().unwrap().save(snapshot(group.index, 10), Some(frozen), done)).unwrap();
    }

    fn split(&mut self, at: usize) {
        let group = &mut self.groups[at];
        let Buckets { first, end } = group.buckets;
        if end - first < 2 {
            return;
        }
        let middle = self.rng.random_range(first + 1..end);
        let table = &mut self.process.tables[at];
        table.frozen = None;
        group.index += 1;
        let id = split(&self.process.stores, (group.id, &*table.state), group.index, middle, end);

        group.buckets.end = middle;
        let (lower, upper): (Rows, Rows) =
            std::mem::take(&mut group.rows).into_iter().partition(|(key, _)| owns(group.buckets, key));
        group.saved = lower.clone();
        group.rows = lower;
        self.groups.push(GroupModel { id, buckets: id.until(end), index: 0, saved: upper.clone(), rows: upper });
        self.process.tables.push(OpenTable::open(&self.process.stores, id));
    }

    /// Starts to read the last snapshot, as for a new replica, or the table, as for a backup.
    fn start_reader(&mut self, at: usize) {
        let table = &mut self.process.tables[at];
        let group = &self.groups[at];
        let (reader, unread) = match table.frozen.take() {
            Some((frozen, rows)) => (frozen.into_reader().unwrap(), rows),
            None if self.rng.random() => (table.state.freeze().unwrap().into_reader().unwrap(), group.rows.clone()),
            None => (table.log.snapshots().unwrap().load().unwrap().unwrap().1, group.saved.clone()),
        };
        self.process.readers.push(OpenReader { reader, unread });
    }

    fn read(&mut self) {
        let bytes = self.rng.random_range(1..1_500);
        self.process.readers.retain_mut(|OpenReader { reader, unread }| {
            let batch = reader.read(bytes).unwrap();
            for (key, value) in batch.iter() {
                assert_eq!(unread.remove(key).as_deref(), Some(value));
            }
            assert!(!batch.is_empty() || unread.is_empty(), "a reader has missed rows");
            !batch.is_empty()
        });
    }

    /// Replaces the rows, as a snapshot from the leader does. The next save makes that durable.
    fn install(&mut self, at: usize) {
        // A replica saves each snapshot before it takes another one.
        if self.process.tables[at].has_installed {
            self.save(at);
        }
        let table = &mut self.process.tables[at];
        let group = &mut self.groups[at];
        group.rows.retain(|_, _| self.rng.random_bool(0.8));
        let mut batch = RowBatch::builder();
        for (key, value) in &group.rows {
            batch.push(key, value).unwrap();
        }

        let mut staged = table.state.stage().unwrap();
        durable(|done| staged.put(batch.build(), done)).unwrap();
        staged.adopt().unwrap();
        table.state.split_off(group.buckets.end);
        table.has_installed = true;
        table.frozen = None;
    }

    fn open_again(&mut self, at: usize) {
        self.process.tables[at] = OpenTable::open(&self.process.stores, self.groups[at].id);
        self.groups[at].rows = self.groups[at].saved.clone();
    }

    fn forget(&mut self, at: usize) {
        self.process.tables.remove(at);
        let id = self.groups.remove(at).id;
        durable(|done| self.process.stores.forget(id, done)).unwrap();
    }

    /// Cuts the power, in the transaction of the next step if there is one.
    fn lose_power(&mut self) {
        let disk = self.disk.take().unwrap();
        let writer = &self.process.stores.writer;
        if let Some(step) = self.process.planner.next_step(&writer.file().unwrap(), &|| None).unwrap() {
            disk.hold(true);
            writer.queue(Work::Separate(step), None).unwrap();
            disk.wait_until_held();
            if self.rng.random() {
                disk.pass_one();
            }
        }
        self.disk = Some(disk.without_power(self.rng.random()));
        disk.hold(false);

        for group in &mut self.groups {
            group.rows = group.saved.clone();
        }
        self.process = StoreProcess::start(self.disk.as_ref(), &self.folder, &self.groups);
    }

    fn rewrite(&mut self) {
        // A rewrite waits for the rows that readers and unsaved snapshots keep, and for sweeps.
        self.process.readers.clear();
        for at in 0..self.groups.len() {
            self.save(at);
        }
        let StoreProcess { stores, planner, .. } = &mut self.process;
        let mut take_step = |_| {
            let step = step(stores, planner, &|| None);
            assert!(matches!(step, None | Some(SeparationStep::Sweep(..))), "{step:?} during a rewrite");
            Ok(())
        };
        rewrite(&stores.writer, &mut take_step).unwrap();
    }

    /// Reads a table in each way.
    fn check(&self, at: usize) {
        let GroupModel { buckets, rows, .. } = &self.groups[at];
        let state = &self.process.tables[at].state;
        for key in (0..KEYS).map(key_of).filter(|key| owns(*buckets, key)) {
            assert_eq!(state.get(&key).unwrap().as_deref(), rows.get(&key).map(Vec::as_slice));
        }

        let mut range = RangeScan::new(Span::prefixed(ORDERED.to_vec()), Direction::Up, usize::MAX, usize::MAX);
        state.range(&mut range).unwrap();
        let ordered = range.finish().rows;
        let expected = rows.iter().filter(|(key, _)| key.starts_with(&ORDERED));
        assert!(ordered.iter().map(|(key, value)| (key, &**value)).eq(expected.map(|(key, value)| (key, &**value))));

        let mut scan = KeyScan::new(vec![0], Vec::new(), |_, _| true, usize::MAX, usize::MAX);
        state.scan(&mut scan).unwrap();
        assert!(scan.finish().0.iter().eq(rows.keys().filter(|key| key[0] == 0)));
    }

    /// Lets the separation finish, and checks that the file has each row once.
    fn finish(mut self) {
        while !self.process.readers.is_empty() {
            self.read();
        }
        for at in 0..self.groups.len() {
            self.save(at);
        }
        while step(&self.process.stores, &mut self.process.planner, &|| Some((0, u64::MAX / 2))).is_some() {}
        assert_eq!(state_of(&self.process.stores), SeparationState::Finished);
        assert!(!has_shared_generation(&self.process.stores));

        // A store that closes completes its short sweeps.
        drop(self.process);
        let process = StoreProcess::start(self.disk.as_ref(), &self.folder, &self.groups);
        for (group, table) in self.groups.iter().zip(&process.tables) {
            assert_eq!(saved(&table.log), group.saved);
        }
        let rows: usize = self.groups.iter().map(|group| group.saved.len()).sum();
        assert_eq!(stored_rows(&process.stores), rows as u64);
    }
}

#[test]
fn tables_behave_like_maps_whatever_meets_their_separation() {
    // How often each action has met an unfinished copy.
    let mut met = BTreeMap::<&str, u32>::new();
    for seed in 0..repetitions(16, 400) {
        // A test that fails shows this.
        println!("seed {seed}");
        let mut run = ModelRun::new(seed);
        for _ in 0..200 {
            let is_copying = run.process.stores.writer.file().unwrap().moments().separation.pass().is_some();
            let action = run.act();
            *met.entry(action).or_default() += u32::from(is_copying);
            for at in 0..run.groups.len() {
                run.check(at);
            }
        }
        run.finish();
    }
    assert!(met.len() == 13 && met.values().all(|count| *count > 0), "{met:?}");
}
