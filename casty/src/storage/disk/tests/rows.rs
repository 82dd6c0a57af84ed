//! Tests of tables on the disk.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::mpsc::{TryRecvError, channel};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::super::file::StoreFile;
use super::super::rows::{self, Generation};
use super::disk::FaultyDisk;
use super::{GROUP, at, identity, loaded, open};
use crate::base::{GroupId, Level};
use crate::storage::suite::{durable, entries};
use crate::storage::{
    Change, DiskSettings, DiskStores, Flushed, LogEntry, LogStore, Payload, StateStore, StoredSnapshot, Stores, Vote,
};

pub(super) type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

pub(super) fn key(number: u64) -> [u8; 8] {
    number.to_be_bytes()
}

/// Saves the table as the state after the entry `index`.
pub(super) fn save(log: &Arc<dyn LogStore>, state: &dyn StateStore, index: u64, done: Flushed) {
    let snapshot = StoredSnapshot { through: at(index), meta: "meta".into(), head: index.to_string().into() };
    log.snapshots().unwrap().save(snapshot, Some(state.freeze().unwrap()), done).unwrap();
}

pub(super) fn save_durably(log: &Arc<dyn LogStore>, state: &dyn StateStore, index: u64) {
    let save = |done| {
        save(log, state, index, done);
        Ok(())
    };
    durable(save).unwrap();
}

/// Returns the rows of the last snapshot.
pub(super) fn saved(log: &Arc<dyn LogStore>) -> Rows {
    let Some((_, mut reader)) = log.snapshots().unwrap().load().unwrap() else { return Rows::new() };
    let batch = reader.read(usize::MAX).unwrap();
    batch.iter().map(|(key, value)| (key.to_vec(), value.to_vec())).collect()
}

pub(super) fn put(state: &dyn StateStore, numbers: std::ops::Range<u64>, value: &[u8]) {
    let keys: Vec<_> = numbers.map(key).collect();
    state.write(&keys.iter().map(|key| Change::Put(key, value)).collect::<Vec<_>>()).unwrap();
}

/// Closes the store, and returns the generations that are left in the file.
pub(super) fn generations(stores: DiskStores, folder: &Path) -> Vec<Generation> {
    drop(stores);
    let file = StoreFile::open(folder, &identity(), &DiskSettings::default(), Level::NEWEST).unwrap();
    file.read(|read| Ok(rows::generations(&read.open_table(rows::ROWS)?, rows::ALL)?)).unwrap()
}

#[test]
fn rows_beyond_the_cache_are_read_back() {
    const ROWS: u64 = 20_000;
    let folder = tempfile::tempdir().unwrap();
    let settings = DiskSettings { cache_bytes: 256 << 10, ..DiskSettings::default() };
    let value = |number: u64| [&[number as u8; 400][..], &key(number)].concat();
    for restart in 0..2 {
        let stores = DiskStores::open_with(folder.path(), &identity(), &settings).unwrap();
        let (log, state) = (stores.log(GROUP).unwrap(), stores.state(GROUP).unwrap());
        if restart == 0 {
            for number in 0..ROWS {
                state.write(&[Change::Put(&key(number), &value(number))]).unwrap();
                if number % 2_000 == 1_999 {
                    save_durably(&log, &*state, number);
                    assert_eq!(state.unsaved_bytes(), 0, "none of them is held in memory");
                }
            }
        }
        for number in (0..ROWS).rev() {
            assert_eq!(state.get(&key(number)).unwrap().as_deref(), Some(&*value(number)), "row {number}");
        }
        assert_eq!(state.get(&key(ROWS)).unwrap(), None);
    }
}

#[test]
fn a_reopened_table_has_the_rows_of_the_last_snapshot() {
    let folder = tempfile::tempdir().unwrap();
    let stores = open(folder.path());
    let (log, state) = (stores.log(GROUP).unwrap(), stores.state(GROUP).unwrap());
    put(&*state, 0..100, b"saved");
    save(&log, &*state, 1, Box::new(|_| {}));
    put(&*state, 50..150, b"lost");
    // Check a table that the same store opens while the snapshot is being written, and one after a restart.
    let again = stores.state(GROUP).unwrap();
    let was: Rows = (0..100).map(|number| (key(number).to_vec(), b"saved".to_vec())).collect();
    let holds = |state: &dyn StateStore| {
        for number in 0..150 {
            assert_eq!(state.get(&key(number)).unwrap().as_deref(), was.get(&key(number)[..]).map(Vec::as_slice));
        }
    };
    holds(&*again);
    let snapshot = StoredSnapshot { through: at(9), meta: "meta".into(), head: "head".into() };
    let foreign = log.snapshots().unwrap().save(snapshot, Some(state.freeze().unwrap()), Box::new(|_| {}));
    assert!(foreign.is_err(), "the earlier table can no longer be saved");
    drop((stores, log, state, again));
    let stores = open(folder.path());
    holds(&*stores.state(GROUP).unwrap());
    assert_eq!(saved(&stores.log(GROUP).unwrap()), was);
}

#[test]
fn rows_can_be_read_and_written_during_a_sync() {
    let (folder, disk) = (tempfile::tempdir().unwrap(), FaultyDisk::default());
    let stores = disk.open(folder.path());
    let (log, state) = (stores.log(GROUP).unwrap(), stores.state(GROUP).unwrap());
    // A file cannot be read while a sync makes it grow. So the file is made large enough first.
    for (index, value) in [(1, &[0; 4_000][..]), (2, b"saved")] {
        put(&*state, 0..1_000, value);
        save_durably(&log, &*state, index);
    }
    disk.hold(true);
    put(&*state, 0..10, b"frozen");
    save(&log, &*state, 3, Box::new(|_| {}));
    disk.wait_until_held();
    put(&*state, 0..5, b"new");
    let expected = |number| if number < 5 { "new" } else { "saved" };
    for number in (0..5).chain(10..1_000) {
        assert_eq!(state.get(&key(number)).unwrap().as_deref(), Some(expected(number).as_bytes()));
    }
    assert_eq!(state.get(&key(7)).unwrap().as_deref(), Some(&b"frozen"[..]), "the row is queued for the file");
    assert!(disk.is_waiting(), "none of this waited for a sync");
    // A read sees the file before a write or after it, and never in between.
    let loading = std::thread::spawn(move || loaded(&log).unwrap().through);
    disk.hold(false);
    assert_eq!(loading.join().unwrap(), at(3));
}

#[test]
fn a_snapshot_does_not_become_durable_before_the_entries_that_it_covers() {
    let (folder, disk) = (tempfile::tempdir().unwrap(), FaultyDisk::default());
    let stores = disk.open(folder.path());
    let (log, state) = (stores.log(GROUP).unwrap(), stores.state(GROUP).unwrap());
    durable(|done| log.append(entries(1, 0..1), done)).unwrap();
    disk.hold(true);
    log.append(entries(1, 1..2), Box::new(|_| {})).unwrap();
    disk.wait_until_held();
    log.append(entries(1, 2..5), Box::new(|_| {})).unwrap();
    save(&log, &*state, 4, Box::new(|_| {}));
    // The next transaction is synced, and then power is lost.
    disk.pass_one();
    disk.wait_until_held();
    disk.pass_one();
    let lost = disk.without_power(1);
    disk.hold(false);
    drop((stores, log, state));
    let log = lost.open(folder.path()).log(GROUP).unwrap();
    let (last, snapshot) = (log.bounds().unwrap().last.unwrap().index, loaded(&log));
    assert!(last == 4 && snapshot.is_none_or(|snapshot| snapshot.through == at(4)), "{last}");
}

#[test]
fn each_group_has_its_own_rows() {
    let folder = tempfile::tempdir().unwrap();
    let stores = open(folder.path());
    for group in [1, 2, 3] {
        let (log, state) = (stores.log(GroupId(group)).unwrap(), stores.state(GroupId(group)).unwrap());
        put(&*state, 0..10, &[group as u8]);
        save(&log, &*state, 1, Box::new(|_| {}));
    }
    drop(stores);
    let stores = open(folder.path());
    for group in [1, 2, 3] {
        let rows = saved(&stores.log(GroupId(group)).unwrap());
        assert!(rows.len() == 10 && rows.values().all(|value| *value == [group as u8]));
    }
}

#[test]
fn rows_can_be_read_while_the_disk_is_full() {
    let (folder, disk) = (tempfile::tempdir().unwrap(), FaultyDisk::default());
    let stores = disk.open(folder.path());
    let (log, state) = (stores.log(GROUP).unwrap(), stores.state(GROUP).unwrap());
    put(&*state, 0..1_000, &[7; 2_000]);
    save_durably(&log, &*state, 1);
    let mut reader = log.snapshots().unwrap().load().unwrap().unwrap().1;
    disk.fill(true);
    put(&*state, 0..1, &[8; 3 << 20]);
    let (sender, saved) = channel();
    save(&log, &*state, 2, Box::new(move |result| sender.send(result.is_ok()).unwrap()));
    while !stores.is_full() {
        std::thread::yield_now();
    }
    assert!((1..1_000).all(|number| state.get(&key(number)).unwrap().is_some()));
    let batches = std::iter::from_fn(|| Some(reader.read(10_000).unwrap().rows()).filter(|rows| *rows > 0));
    assert_eq!(batches.sum::<u64>(), 1_000);
    assert_eq!(saved.try_recv(), Err(TryRecvError::Empty));
    disk.fill(false);
    assert_eq!(saved.recv(), Ok(true));
}

#[test]
fn a_forgotten_group_has_no_rows_when_it_is_opened_again() {
    let folder = tempfile::tempdir().unwrap();
    let stores = open(folder.path());
    for round in 0..3 {
        let (log, state) = (stores.log(GROUP).unwrap(), stores.state(GROUP).unwrap());
        assert_eq!(state.get(&key(5)).unwrap(), None, "round {round}");
        put(&*state, 0..5_000, &[7; 500]);
        save(&log, &*state, 10, Box::new(|_| {}));
        durable(|done| if round < 2 { stores.forget(GROUP, done) } else { stores.clear(done) }).unwrap();
    }
    assert_eq!(stores.state(GROUP).unwrap().get(&key(5)).unwrap(), None);
    assert_eq!(generations(stores, folder.path()), [], "nothing is left in the file");
}

#[test]
fn saving_a_snapshot_of_a_forgotten_group_fails() {
    let folder = tempfile::tempdir().unwrap();
    let stores = open(folder.path());
    for clears in [false, true] {
        let (log, state) = (stores.log(GROUP).unwrap(), stores.state(GROUP).unwrap());
        put(&*state, 0..10, b"old");
        durable(|done| if clears { stores.clear(done) } else { stores.forget(GROUP, done) }).unwrap();
        let late = StoredSnapshot { through: at(9), meta: "meta".into(), head: "head".into() };
        let saved = log.snapshots().unwrap().save(late, Some(state.freeze().unwrap()), Box::new(|_| {}));
        assert!(saved.unwrap_err().to_string().contains("forgotten"));
        assert_eq!(loaded(&stores.log(GROUP).unwrap()), None);
    }
}

/// Returns a random command of the test's log: the rows that it writes, and the rows that it deletes.
pub(super) fn command(rng: &mut StdRng, index: u64) -> Vec<(u64, Option<u64>)> {
    let rows = 0..rng.random_range(1..20);
    rows.map(|_| (rng.random_range(0..200), rng.random_bool(0.8).then_some(index))).collect()
}

/// Applies a command to a table and to the model of the table.
pub(super) fn apply(command: &[(u64, Option<u64>)], state: Option<&dyn StateStore>, model: &mut Rows) {
    for (number, value) in command {
        let (key, value) = (key(*number), value.map(|value| value.to_le_bytes().repeat(40)));
        if let Some(state) = state {
            state.write(&[value.as_ref().map_or(Change::Delete(&key), |value| Change::Put(&key, value))]).unwrap();
        }
        match value {
            Some(value) => drop(model.insert(key.to_vec(), value)),
            None => drop(model.remove(&key[..])),
        }
    }
}

#[test]
fn after_a_loss_of_power_the_state_is_the_last_snapshot_plus_the_later_log() {
    let (mut incomplete, mut replayed) = (0, 0);
    for seed in 0..60 {
        let mut rng = StdRng::seed_from_u64(seed);
        let (folder, disk) = (tempfile::tempdir().unwrap(), FaultyDisk::default());
        let stores = disk.open(folder.path());
        let (log, state) = (stores.log(GROUP).unwrap(), stores.state(GROUP).unwrap());
        let (mut commands, mut model) = (Vec::new(), Rows::new());
        // The number of durable entries, and the number of entries that a durable snapshot covers.
        let (appended, covered) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicU64::new(0)));
        let notifies = |counter: &Arc<AtomicU64>, count: u64| -> Flushed {
            let counter = counter.clone();
            Box::new(move |result| {
                assert!(result.is_ok());
                counter.fetch_max(count, SeqCst);
            })
        };
        let mut held = false;
        for index in 0..rng.random_range(5..80) {
            // Power is lost while a sync is held back, or a little later.
            if rng.random_bool(0.03) {
                held = true;
                disk.hold(true);
            }
            let command = command(&mut rng, index);
            let entry = LogEntry { at: at(index), payload: Payload::Command(index.to_string().into()) };
            log.append(vec![entry], notifies(&appended, index + 1)).unwrap();
            apply(&command, Some(&*state), &mut model);
            commands.push(command);
            match rng.random_range(0..8) {
                0 => save(&log, &*state, index, notifies(&covered, index + 1)),
                1 => {
                    if let Some(through) = covered.load(SeqCst).checked_sub(1) {
                        log.purge(at(through)).unwrap();
                    }
                }
                // A file cannot be read while a sync makes it grow.
                2 if !held => {
                    let number = rng.random_range(0..200);
                    let row = state.get(&key(number)).unwrap();
                    assert_eq!(row.as_deref(), model.get(&key(number)[..]).map(Vec::as_slice), "seed {seed}");
                }
                3 if !held => {
                    let vote = Vote { term: index, node: 1, committed: false };
                    durable(|done| log.save_vote(vote, done)).unwrap();
                }
                _ => {}
            }
        }
        let (appended, covered) = (appended.load(SeqCst), covered.load(SeqCst));
        let lost = disk.without_power(seed);
        disk.hold(false);
        drop((state, log, stores));
        let stores = lost.open(folder.path());
        let (log, state) = (stores.log(GROUP).unwrap(), stores.state(GROUP).unwrap());
        let through = loaded(&log).map_or(0, |snapshot| snapshot.through.index + 1);
        let entries = log.read(through..u64::MAX, u64::MAX).unwrap();
        let length = through + entries.len() as u64;
        assert!(through >= covered && length >= appended, "seed {seed}: {through} {length}");
        let last = log.bounds().unwrap().last.map_or(0, |last| last.index + 1);
        assert!(last >= through, "seed {seed}: the snapshot is ahead of the log");
        assert_eq!(entries.first().map_or(through, |entry| entry.at.index), through, "seed {seed}: no hole");
        let mut then = Rows::new();
        commands[..through as usize].iter().for_each(|command| apply(command, None, &mut then));
        assert_eq!(saved(&log), then, "seed {seed}: the rows are those of entry {through}");
        commands[through as usize..length as usize].iter().for_each(|command| apply(command, Some(&*state), &mut then));
        for number in 0..200 {
            let row = state.get(&key(number)).unwrap();
            assert_eq!(row.as_deref(), then.get(&key(number)[..]).map(Vec::as_slice), "seed {seed}: row {number}");
        }
        incomplete += usize::from(length < commands.len() as u64);
        replayed += usize::from(length > through && through > 0);
    }
    assert!(incomplete > 5 && replayed > 5, "in {incomplete} runs something was lost, in {replayed} replayed");
}

#[test]
fn a_checkpoint_reads_its_pages_several_at_a_time_and_not_on_the_thread_of_the_writer() {
    const ROWS: u64 = 2_000;
    let folder = tempfile::tempdir().unwrap();
    let disk = FaultyDisk::default();
    let stores = disk.open(folder.path());
    let log = stores.log(GROUP).unwrap();
    let state = stores.state(GROUP).unwrap();
    // The rows are eight times as large as the cache.
    put(&*state, 0..ROWS, &[1; 4_000]);
    save_durably(&log, &*state, 1);

    disk.hold_reads(true);
    put(&*state, 0..ROWS, b"new");
    let (done, saved_once) = channel();
    save(&log, &*state, 2, Box::new(move |result| done.send(result).unwrap()));
    disk.wait_for_reads(8);
    assert!(saved_once.try_recv().is_err());
    disk.hold_reads(false);
    saved_once.recv().unwrap().unwrap();
    assert_eq!(saved(&log), (0..ROWS).map(|number| (key(number).to_vec(), b"new".to_vec())).collect());
}
