//! Tests of files that are not synced at every commit.

use std::fs::{self, File};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use tempfile::TempDir;

#[cfg(target_os = "linux")]
use super::super::delayed_sync::DelayedSync;
use super::super::file::{FILE, StoreFile};
use super::super::frames::JOURNAL;
use super::super::lazy_journal::JOURNAL_BYTES;
use super::super::tables::read_epoch;
use super::super::unsynced::{GIVEN_UP, MARK};
use super::super::work::{Checkpoint, Work};
use super::{GROUP, at, identity, loaded, open, snapshot};
use crate::storage::suite::{durable, entries};
use crate::storage::{
    DiskSettings, DiskStores, Fsync, LogBounds, LogEntry, LogPosition, Payload, RowBatch, StoreError, Stores, Vote,
};

const MODES: [Fsync; 2] = [Fsync::Never, Fsync::Interval(Duration::from_millis(1))];

pub(super) fn open_with(folder: &Path, fsync: Fsync) -> DiskStores {
    DiskStores::open_with(folder, &identity(), &DiskSettings { fsync, ..DiskSettings::default() }).unwrap()
}

/// Returns a copy of the folder, as the next process finds it if this one is killed now.
pub(super) fn killed(folder: &Path) -> TempDir {
    let copy = tempfile::tempdir().unwrap();
    for entry in fs::read_dir(folder).unwrap() {
        let entry = entry.unwrap();
        fs::copy(entry.path(), copy.path().join(entry.file_name())).unwrap();
    }
    copy
}

fn save(stores: &DiskStores, record: &'static str) {
    durable(|done| stores.save_record(Bytes::from(record), done)).unwrap();
}

#[test]
fn stored_data_survives_a_crash_of_the_process_with_every_sync_mode() {
    for fsync in MODES {
        let folder = tempfile::tempdir().unwrap();
        let stores = open_with(folder.path(), fsync);
        save(&stores, "stored");
        let killed = killed(folder.path());
        let again = open_with(killed.path(), fsync);
        assert_eq!((again.record().unwrap(), again.has_lost()), (Some("stored".into()), false));
    }
}

#[test]
fn a_file_without_a_journal_is_set_aside_after_the_machine_has_stopped() {
    let folder = tempfile::tempdir().unwrap();
    save(&open(folder.path()), "stored");
    // The marker of the first release.
    fs::write(folder.path().join(MARK), "an earlier boot of the machine").unwrap();
    let again = open(folder.path());
    assert_eq!((again.record().unwrap(), again.has_lost()), (None, true));
    assert!(folder.path().join(format!("{GIVEN_UP}-1")).exists(), "the file is renamed and not deleted");
    drop(again);
    assert!(open(folder.path()).has_lost(), "the loss is reported until something is stored");
    save(&open(folder.path()), "new");
    assert!(!open(folder.path()).has_lost());
}

#[cfg(target_os = "linux")]
#[test]
fn a_file_without_a_journal_continues_after_a_kill() {
    let folder = tempfile::tempdir().unwrap();
    save(&open(folder.path()), "stored");
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap();
    fs::write(folder.path().join(MARK), boot.trim()).unwrap();
    assert_eq!(open_with(folder.path(), Fsync::Never).record().unwrap(), Some("stored".into()));
}

#[test]
fn a_proper_stop_syncs_the_file() {
    for fsync in MODES {
        let folder = tempfile::tempdir().unwrap();
        let stores = open_with(folder.path(), fsync);
        assert!(folder.path().join(MARK).exists() && folder.path().join(JOURNAL).exists());
        save(&stores, "stored");
        drop(stores);
        let left: Vec<_> = fs::read_dir(folder.path()).unwrap().map(|file| file.unwrap().file_name()).collect();
        assert!(!left.contains(&MARK.into()) && !left.contains(&JOURNAL.into()) && left.contains(&FILE.into()));
        assert_eq!(open(folder.path()).record().unwrap(), Some("stored".into()));
        assert!(!folder.path().join(MARK).exists(), "each commit is synced");
    }
}

/// Returns a copy of the folder, as the next process finds it if the machine stops now, and only `length` bytes of the journal are on
/// the disk.
pub(super) fn stopped(folder: &Path, length: u64) -> TempDir {
    let copy = killed(folder);
    fs::write(copy.path().join(MARK), "journal an earlier boot").unwrap();
    File::options().write(true).open(copy.path().join(JOURNAL)).unwrap().set_len(length).unwrap();
    copy
}

#[test]
fn after_a_loss_of_power_the_file_has_a_part_of_the_log_and_knows_that_the_end_may_be_missing() {
    let folder = tempfile::tempdir().unwrap();
    let stores = open_with(folder.path(), Fsync::Never);
    let log = stores.log(GROUP).unwrap();
    let vote = Vote { term: 4, node: 1, committed: true };
    durable(|done| log.save_vote(vote, done)).unwrap();
    let journal = || fs::metadata(folder.path().join(JOURNAL)).unwrap().len();
    let mut lengths = vec![journal()];
    for index in 0..10 {
        durable(|done| log.append(entries(4, index..index + 1), done)).unwrap();
        lengths.push(journal());
    }
    for length in lengths[0]..=lengths[10] {
        let whole = lengths.iter().filter(|end| **end <= length).count() as u64 - 1;
        let again = open(stopped(folder.path(), length).path());
        let log = again.log(GROUP).unwrap();
        assert_eq!((log.vote().unwrap(), log.read(0..20, u64::MAX).unwrap()), (Some(vote), entries(4, 0..whole)));
        let doubts = (whole > 0).then_some(LogPosition { term: 4, index: u64::MAX });
        assert_eq!(log.forgotten().unwrap(), doubts);
    }
    let stopped = stopped(folder.path(), lengths[5]);
    for known in [LogPosition { term: 4, index: u64::MAX }, LogPosition { term: 5, index: 7 }] {
        let stores = open(stopped.path());
        let log = stores.log(GROUP).unwrap();
        assert_eq!(log.forgotten().unwrap().unwrap().term, 4, "the doubt outlives the process");
        if !known.is_unknown() {
            durable(|done| log.set_forgotten(known, done)).unwrap();
        }
    }
    assert_eq!(open(stopped.path()).log(GROUP).unwrap().forgotten().unwrap(), Some(LogPosition { term: 5, index: 7 }));
}

#[test]
fn a_killed_process_loses_nothing_however_much_it_has_written() {
    let folder = tempfile::tempdir().unwrap();
    let stores = open_with(folder.path(), Fsync::Never);
    let log = stores.log(GROUP).unwrap();
    let large = |index| LogEntry { at: at(index), payload: Payload::Command(Bytes::from(vec![index as u8; 1 << 20])) };
    for index in 0..3 * (JOURNAL_BYTES >> 20) {
        durable(|done| log.append(vec![large(index)], done)).unwrap();
        assert!(fs::metadata(folder.path().join(JOURNAL)).unwrap().len() <= JOURNAL_BYTES);
        let again = open(killed(folder.path()).path());
        let last = again.log(GROUP).unwrap().read(index..index + 1, u64::MAX).unwrap();
        assert!(last == [large(index)], "entry {index}");
        assert_eq!(again.log(GROUP).unwrap().forgotten().unwrap(), None);
    }
}

#[test]
fn a_snapshot_that_replaced_a_log_survives_a_kill() {
    let folder = tempfile::tempdir().unwrap();
    let stores = open_with(folder.path(), Fsync::Never);
    let log = stores.log(GROUP).unwrap();
    durable(|done| log.append(entries(1, 0..5), done)).unwrap();
    durable(|done| log.snapshots().unwrap().save(snapshot(50, 10), None, done)).unwrap();
    assert_eq!(loaded(&open(killed(folder.path()).path()).log(GROUP).unwrap()), Some(snapshot(50, 10)));
    log.purge(at(50)).unwrap();
    durable(|done| log.append(entries(1, 51..53), done)).unwrap();
    let again = open(killed(folder.path()).path()).log(GROUP).unwrap();
    assert_eq!(again.bounds().unwrap(), LogBounds { purged: Some(at(50)), last: Some(at(52)) });
    // The group begins again on this node.
    durable(|done| stores.forget(GROUP, done)).unwrap();
    let log = stores.log(GROUP).unwrap();
    durable(|done| log.append(entries(2, 0..2), done)).unwrap();
    let again = open(killed(folder.path()).path()).log(GROUP).unwrap();
    assert_eq!(again.read(0..99, u64::MAX).unwrap(), entries(2, 0..2));
}

#[test]
fn a_kill_between_the_journal_and_the_file_leaves_no_gap_in_a_log() {
    let folder = tempfile::tempdir().unwrap();
    let settings = DiskSettings { fsync: Fsync::Never, ..DiskSettings::default() };
    let file = StoreFile::open(folder.path(), &identity(), &settings, 0).unwrap();
    let received = Work::Checkpoint(Checkpoint { group: GROUP, snapshot: snapshot(50, 10), rows: None, child: None });
    file.write([Work::Append(GROUP, entries(1, 0..5)), received].iter()).unwrap();
    let before = killed(folder.path());
    file.write([Work::Purge(GROUP, at(50)), Work::Append(GROUP, entries(1, 51..53))].iter()).unwrap();
    fs::copy(folder.path().join(JOURNAL), before.path().join(JOURNAL)).unwrap();
    let bounds = open(before.path()).log(GROUP).unwrap().bounds().unwrap();
    assert_eq!(bounds, LogBounds { purged: None, last: Some(at(4)) });
}

#[test]
fn rows_from_another_node_do_not_wait_in_memory_for_a_sync() {
    let folder = tempfile::tempdir().unwrap();
    let stores = open_with(folder.path(), Fsync::Never);
    let mut staged = stores.state(GROUP).unwrap().stage().unwrap();
    let rows = 2 * (JOURNAL_BYTES >> 20);
    for row in 0..rows {
        let mut batch = RowBatch::builder();
        batch.push(&row.to_be_bytes(), &vec![7; 1 << 20]).unwrap();
        durable(|done| staged.put(batch.build(), done)).unwrap();
    }
    // Each sync begins an epoch.
    let (synced, _) = StoreFile::salvage(killed(folder.path()).path().join(FILE), None).unwrap();
    assert_eq!(synced.read(read_epoch).unwrap().number, 2);
}

#[test]
fn an_earlier_release_does_not_open_the_file_of_a_killed_node_after_a_rise() {
    let folder = tempfile::tempdir().unwrap();
    let stores = DiskStores::open_at(
        folder.path(),
        &identity(),
        &DiskSettings { fsync: Fsync::Never, ..DiskSettings::default() },
        Default::default(),
        1,
    );
    let stores = stores.unwrap();
    durable(|done| stores.rise(1, "0.2.0", done)).unwrap();
    save(&stores, "later");
    let refused =
        DiskStores::open_at(killed(folder.path()).path(), &identity(), &DiskSettings::default(), Default::default(), 0)
            .err()
            .unwrap();
    assert!(matches!(refused, StoreError::Later { level: 1, .. }), "{refused}");
}

#[cfg(target_os = "linux")]
#[test]
fn after_a_failed_delayed_sync_every_request_fails() {
    // `/dev/null` can be written, but a sync of it fails. The file itself is then synced at each commit.
    let file = File::options().write(true).open("/dev/null").unwrap();
    let delayed = DelayedSync::start(file, Duration::from_millis(1)).unwrap();
    while delayed.request().is_ok() {
        std::thread::yield_now();
    }
    assert!(delayed.request().is_err());
}
