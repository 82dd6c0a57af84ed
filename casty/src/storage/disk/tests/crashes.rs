//! Tests of the start after a crash: how much it reads, and which damage is found then.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use tempfile::TempDir;

use super::super::file::FILE;
use super::super::scrub::ScrubProgress;
use super::disk::FaultyDisk;
use super::rows::{put, save_durably};
use super::unsynced::{killed, open_with};
use super::{GROUP, at, identity, open, scrub, snapshot};
use crate::storage::suite::{durable, entries};
use crate::storage::{Change, DiskSettings, DiskStores, Fsync, LogEntry, Payload, StoreError, Stores};

const ROWS: u16 = 600;

/// The first bytes of each key and of each value, by which a test finds them in the file.
const KEY: &[u8] = b"\xa7key\x5b";
const VALUE: &[u8] = b"\xa7value\x5b";

fn key(number: u16) -> Vec<u8> {
    [KEY, &number.to_be_bytes()].concat()
}

/// Returns the folder of a killed node, whose last transaction has the rows.
fn killed_with_rows(fsync: Fsync) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    let stores = open_with(folder.path(), fsync);
    durable(|done| stores.rise(1, "0.1.1", done)).unwrap();
    let table = stores.state(GROUP).unwrap();
    let value = [VALUE, &[0; 100]].concat();
    for number in 0..ROWS {
        table.write(&[Change::Put(&key(number), &value)]).unwrap();
    }
    // A snapshot beyond the log is synced with every kind of journal.
    save_durably(&stores.log(GROUP).unwrap(), &*table, 1);
    killed(folder.path())
}

/// Returns a copy of a folder, with a changed bit in its file.
fn damaged(folder: &Path, at: usize) -> TempDir {
    let copy = killed(folder);
    let mut bytes = fs::read(copy.path().join(FILE)).unwrap();
    bytes[at] ^= 0x40;
    fs::write(copy.path().join(FILE), bytes).unwrap();
    copy
}

fn positions(folder: &Path, pattern: &[u8]) -> Vec<usize> {
    let bytes = fs::read(folder.join(FILE)).unwrap();
    (0..bytes.len()).filter(|at| bytes[*at] == pattern[0] && bytes[*at..].starts_with(pattern)).collect()
}

/// Returns whether the start or a scrub finds damage.
fn finds_damage(folder: &Path, fsync: Fsync) -> bool {
    match DiskStores::open_with(folder, &identity(), &DiskSettings { fsync, ..DiskSettings::default() }) {
        Ok(stores) => scrub(&stores) == ScrubProgress::Damaged,
        Err(why) => matches!(why, StoreError::Corrupted { .. }),
    }
}

#[test]
fn a_start_after_a_loss_of_power_reads_no_more_of_a_large_file_than_of_a_small_one() {
    let [small, large] = [200, 4_000].map(|rows| {
        let folder = tempfile::tempdir().unwrap();
        let disk = FaultyDisk::default();
        let stores = disk.open_at(folder.path(), 1);
        let table = stores.state(GROUP).unwrap();
        put(&*table, 0..rows, &[7; 2_000]);
        save_durably(&stores.log(GROUP).unwrap(), &*table, 1);

        // The second loss follows the start at once.
        let again = disk.without_power(0);
        let _stores = again.open(folder.path());
        let third = again.without_power(0);
        drop(third.open(folder.path()));
        again.bytes_read().max(third.bytes_read())
    });
    assert!(large <= small * 3 / 2, "{large} bytes of the large file, and {small} of the small one");
}

#[test]
fn a_damaged_row_does_not_delay_the_start_and_is_found_without_being_used() {
    for fsync in [Fsync::EveryCommit, Fsync::Never] {
        let folder = killed_with_rows(fsync);
        assert!(!finds_damage(killed(folder.path()).path(), fsync));

        let rows = positions(folder.path(), VALUE);
        let copy = damaged(folder.path(), rows[rows.len() / 2]);
        assert_eq!(scrub(&open_with(copy.path(), fsync)), ScrubProgress::Damaged, "{fsync:?}");
    }
}

#[test]
fn a_damaged_key_is_found_in_a_row_and_in_an_inner_page() {
    let folder = killed_with_rows(Fsync::EveryCommit);
    // The last key of each page of rows also stands in the page above it.
    let copies = (0..ROWS).map(|number| positions(folder.path(), &key(number))).find(|copies| copies.len() == 2);
    for at in copies.expect("the rows take several pages") {
        let copy = damaged(folder.path(), at + 1);
        assert!(finds_damage(copy.path(), Fsync::EveryCommit), "the key at {at}");
    }
}

#[test]
fn a_start_after_a_shutdown_finds_damage_by_itself_too() {
    let folder = killed_with_rows(Fsync::EveryCommit);
    let stores = open(folder.path());
    durable(|done| stores.log(GROUP)?.append(entries(1, 0..1), done)).unwrap();
    drop(stores);

    let rows = positions(folder.path(), VALUE);
    let copy = damaged(folder.path(), rows[rows.len() / 2]);
    let stores = open(copy.path());
    let deadline = Instant::now() + Duration::from_secs(20);
    while stores.damage().is_none() {
        assert!(Instant::now() < deadline, "the scrub finds the damage");
        std::thread::yield_now();
    }
}

/// Returns a disk whose log has this many entries of 10 kB, with a snapshot before the last ten.
fn disk_with_log(folder: &Path, count: u64) -> FaultyDisk {
    let disk = FaultyDisk::default();
    let log = disk.open_at(folder, 1).log(GROUP).unwrap();
    let entry = |index: u64| {
        let command = [VALUE, &index.to_be_bytes(), &[0; 10_000]].concat();
        LogEntry { at: at(index), payload: Payload::Command(command.into()) }
    };
    durable(|done| log.append((0..count).map(entry).collect(), done)).unwrap();
    durable(|done| log.snapshots().unwrap().save(snapshot(count - 11, 10), None, done)).unwrap();
    disk.without_power(0)
}

#[test]
fn a_start_reads_no_more_of_a_long_log_than_of_a_short_one_and_the_skipped_entries_are_still_there() {
    let [short, long] = [150, 1_000].map(|count| {
        let folder = tempfile::tempdir().unwrap();
        let disk = disk_with_log(folder.path(), count);
        let log = disk.open(folder.path()).log(GROUP).unwrap();
        // Consensus looks at single entries, to find where each term begins.
        assert_eq!(log.read(0..1, u64::MAX).unwrap()[0].at, at(0));
        let bytes_read = disk.bytes_read();

        assert_eq!(log.read(1..u64::MAX, 25_000).unwrap().len(), 3);
        assert_eq!(log.sizes(0..u64::MAX).unwrap().len() as u64, count);
        bytes_read
    });
    assert!(long <= short * 3 / 2, "{long} bytes of the long log, and {short} of the short one");
}

#[test]
fn a_damaged_entry_that_the_start_has_skipped_fails_the_store_when_the_log_is_measured() {
    let folder = tempfile::tempdir().unwrap();
    let disk = disk_with_log(folder.path(), 200);
    disk.damage(&[VALUE, &5_u64.to_be_bytes()].concat());
    let stores = disk.open(folder.path());
    let why = stores.log(GROUP).unwrap().sizes(0..u64::MAX).unwrap_err();
    assert!(why.to_string().contains("is not the one that was written"), "{why}");
    assert!(stores.failure().now_or_never().is_some());
}
