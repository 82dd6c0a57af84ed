//! Tests of two tables that share their rows after a split.

use std::path::Path;

use super::super::file::StoreFile;
use super::super::rows;
use super::rows::{Rows, generations, key, put, save_durably, saved};
use super::separation::open_without_planner;
use super::{GROUP, at, identity, snapshot};
use crate::base::{BUCKETS, Buckets, GroupId, Level};
use crate::storage::bucket::owns;
use crate::storage::suite::durable;
use crate::storage::{ChildGroup, DiskSettings, DiskStores, StateStore, Stores, Vote};

const CHILD: GroupId = GroupId(0x8040);
const LOWER: Buckets = Buckets { first: 0, end: 64 };
const UPPER: Buckets = Buckets { first: 64, end: BUCKETS };
const VOTE: Vote = Vote { term: 1, node: 0, committed: false };

/// Returns a store whose group has split, and the table of that group. Half of the rows were not saved before.
fn split(folder: &Path) -> (DiskStores, Box<dyn StateStore>) {
    let stores = open_without_planner(folder);
    let (log, state) = (stores.log(GROUP).unwrap(), stores.state(GROUP).unwrap());
    put(&*state, 0..100, b"old");
    save_durably(&log, &*state, 1);
    put(&*state, 100..200, b"old");
    assert!(state.split_off(64).is_none());
    let child = ChildGroup { group: CHILD, end: BUCKETS, snapshot: snapshot(0, 10), vote: VOTE };
    durable(|done| stores.split(GROUP, (snapshot(2, 10), state.freeze().unwrap()), child, done)).unwrap();
    (stores, state)
}

fn rows_of(buckets: Buckets, value: &[u8]) -> Rows {
    (0..200).map(key).filter(|key| owns(buckets, key)).map(|key| (key.to_vec(), value.to_vec())).collect()
}

/// Returns the number of rows in a closed file.
fn rows_in(folder: &Path) -> u64 {
    let file = StoreFile::open(folder, &identity(), &DiskSettings::default(), Level::NEWEST).unwrap();
    file.read(|read| Ok(redb::ReadableTableMetadata::len(&read.open_table(rows::ROWS)?)?)).unwrap()
}

#[test]
fn each_half_has_its_own_rows_without_a_copy() {
    let folder = tempfile::tempdir().unwrap();
    let (stores, parent) = split(folder.path());
    let (log, child) = (stores.log(CHILD).unwrap(), stores.state(CHILD).unwrap());
    assert_eq!((log.vote().unwrap(), log.bounds().unwrap().last), (Some(VOTE), Some(at(0))));
    (0..200).filter(|number| owns(UPPER, &key(*number))).for_each(|number| put(&*child, number..number + 1, b"new"));
    save_durably(&log, &*child, 1);
    save_durably(&stores.log(GROUP).unwrap(), &*parent, 3);
    drop((log, parent, child));
    assert_eq!((generations(stores, folder.path()).len(), rows_in(folder.path())), (1, 200));
    let stores = open_without_planner(folder.path());
    assert_eq!(saved(&stores.log(GROUP).unwrap()), rows_of(LOWER, b"old"));
    assert_eq!(saved(&stores.log(CHILD).unwrap()), rows_of(UPPER, b"new"));
}

#[test]
fn a_half_that_is_forgotten_takes_only_its_own_rows_along() {
    for (gone, stays, buckets) in [(GROUP, CHILD, UPPER), (CHILD, GROUP, LOWER)] {
        let folder = tempfile::tempdir().unwrap();
        let (stores, _) = split(folder.path());
        durable(|done| stores.forget(gone, done)).unwrap();
        drop(stores);
        // An opening finishes a sweep that was interrupted.
        let stores = open_without_planner(folder.path());
        assert_eq!(saved(&stores.log(stays).unwrap()), rows_of(buckets, b"old"));
        assert!(stores.log(CHILD).unwrap().forgotten().unwrap().is_some() || gone == GROUP);
        drop(stores);
        assert_eq!(rows_in(folder.path()), rows_of(buckets, b"old").len() as u64);
        let stores = open_without_planner(folder.path());
        durable(|done| stores.forget(stays, done)).unwrap();
        assert_eq!(generations(stores, folder.path()), []);
    }
}
