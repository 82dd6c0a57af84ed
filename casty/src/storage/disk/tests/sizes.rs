//! Tests of the sizes of tables.

use std::path::Path;

use super::super::rows::Generation;
use super::super::sizes::Sizes;
use super::super::tables::SnapshotPlace;
use super::disk::FaultyDisk;
use super::rows::{key, put, save_durably};
use super::{GROUP, at, snapshot};
use crate::base::{BUCKETS, Buckets, GroupId, Level};
use crate::storage::bucket::owns;
use crate::storage::suite::durable;
use crate::storage::{Change, ChildGroup, DiskStores, RowBatch, StateStore, Stores, Vote};

const ROWS: u64 = 2_000;
const VALUE: [u8; 92] = [7; 92];
const ROW_BYTES: u64 = 100;

/// Returns a store with a saved table of [`ROWS`] rows, some of which were replaced and deleted on the way.
fn filled(disk: &FaultyDisk, folder: &Path, level: u16) -> (DiskStores, Box<dyn StateStore>) {
    let stores = disk.open_at(folder, level);
    let log = stores.log(GROUP).unwrap();
    let state = stores.state(GROUP).unwrap();
    put(&*state, 0..ROWS + 1, b"earlier");
    save_durably(&log, &*state, 1);
    put(&*state, 0..ROWS, &VALUE);
    state.write(&[Change::Delete(&key(ROWS))]).unwrap();
    save_durably(&log, &*state, 2);
    (stores, state)
}

#[track_caller]
fn assert_size(state: &dyn StateStore, bytes: u64) {
    assert!(state.is_larger_than(bytes - 1).unwrap());
    assert!(!state.is_larger_than(bytes).unwrap());
}

#[test]
fn a_start_knows_the_size_of_a_table_without_reading_its_rows() {
    let folder = tempfile::tempdir().unwrap();
    let disk = FaultyDisk::default();
    drop(filled(&disk, folder.path(), Level::TABLE_SIZES));

    let stores = disk.open(folder.path());
    let state = stores.state(GROUP).unwrap();
    disk.fail_reads();
    assert_size(&*state, ROWS * ROW_BYTES);
}

#[test]
fn both_halves_of_a_split_know_their_sizes_without_reading_their_rows() {
    const CHILD: GroupId = GroupId(0x8040);
    let folder = tempfile::tempdir().unwrap();
    let disk = FaultyDisk::default();
    let (stores, state) = filled(&disk, folder.path(), Level::TABLE_SIZES);
    // The split saves these rows of both halves.
    put(&*state, ROWS..2 * ROWS, &VALUE);
    assert!(state.split_off(64).is_none());
    let vote = Vote { term: 1, node: 0, committed: false };
    let child = ChildGroup { group: CHILD, end: BUCKETS, snapshot: snapshot(0, 10), vote };
    durable(|done| stores.split(GROUP, (snapshot(3, 10), state.freeze().unwrap()), child, done)).unwrap();
    drop((state, stores));

    let stores = disk.open(folder.path());
    let lower = stores.state(GROUP).unwrap();
    let upper = stores.state(CHILD).unwrap();
    disk.fail_reads();
    let lower_rows = (0..2 * ROWS).filter(|number| owns(GROUP.until(64), &key(*number))).count() as u64;
    assert_size(&*lower, lower_rows * ROW_BYTES);
    assert_size(&*upper, (2 * ROWS - lower_rows) * ROW_BYTES);
}

#[test]
fn rows_from_another_node_replace_the_size() {
    let folder = tempfile::tempdir().unwrap();
    let disk = FaultyDisk::default();
    let (_stores, state) = filled(&disk, folder.path(), Level::TABLE_SIZES);
    let mut batch = RowBatch::builder();
    for number in 0..10 {
        batch.push(&key(number), &VALUE).unwrap();
    }
    let mut staged = state.stage().unwrap();
    durable(|done| staged.put(batch.build(), done)).unwrap();
    staged.adopt().unwrap();
    assert_size(&*state, 10 * ROW_BYTES);
}

#[test]
fn an_earlier_level_stores_no_sizes() {
    let folder = tempfile::tempdir().unwrap();
    let disk = FaultyDisk::default();
    drop(filled(&disk, folder.path(), Level::TABLE_SIZES - 1));

    let stores = disk.open(folder.path());
    let state = stores.state(GROUP).unwrap();
    disk.fail_reads();
    assert!(state.is_larger_than(1).is_err(), "the rows were not read");
}

#[test]
fn a_table_of_an_earlier_level_is_measured_until_a_snapshot_has_its_size() {
    let folder = tempfile::tempdir().unwrap();
    let disk = FaultyDisk::default();
    drop(filled(&disk, folder.path(), Level::TABLE_SIZES - 1));

    let stores = disk.open_at(folder.path(), Level::TABLE_SIZES);
    let log = stores.log(GROUP).unwrap();
    let state = stores.state(GROUP).unwrap();
    assert_size(&*state, ROWS * ROW_BYTES);
    put(&*state, ROWS..ROWS + 1, &VALUE);
    save_durably(&log, &*state, 3);
    drop((log, state, stores));

    let stores = disk.open(folder.path());
    let state = stores.state(GROUP).unwrap();
    disk.fail_reads();
    assert_size(&*state, (ROWS + 1) * ROW_BYTES);
}

#[test]
fn stored_sizes_keep_their_format_and_hold_only_for_their_snapshot() {
    let place = |index| SnapshotPlace {
        through: at(index),
        generation: Generation { group: GROUP, number: 1 },
        buckets: Buckets::ALL,
    };
    let mut sizes = Sizes::EMPTY;
    for number in 0..ROWS {
        sizes.count(&key(number), None, Some(VALUE.len()));
    }
    let fixture = include_bytes!("../../../../../tests/fixtures/8e07ee94/sizes.bin");
    assert_eq!(sizes.encode(GROUP, place(2)), fixture);
    assert_eq!(Sizes::decode(fixture, GROUP, place(2)), Some(sizes));
    assert_eq!(Sizes::decode(fixture, GROUP, place(3)), None);
}
