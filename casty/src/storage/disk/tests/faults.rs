//! Tests of slow disks, broken disks and loss of power.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::mpsc::{TryRecvError, channel};
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::disk::FaultyDisk;
use super::{GROUP, at, loaded, snapshot};
use crate::base::{GroupId, repetitions};
use crate::storage::suite::{durable, entries};
use crate::storage::{Change, LogBounds, LogEntry, LogStore, RowBatch, StoredSnapshot, Stores, Vote};

const SOON: Duration = Duration::from_secs(20);

/// Runs tests without a journal and with one.
macro_rules! at_both_levels {
    ($($name:ident)*) => {
        $(mod $name {
            #[test]
            fn without_a_journal() {
                super::$name(0);
            }

            #[test]
            fn with_a_journal() {
                super::$name(1);
            }
        })*
    };
}

at_both_levels! {
    writes_are_acknowledged_after_the_sync_and_can_be_read_before_it
    writes_that_arrive_together_share_one_sync
    after_a_failed_write_every_call_fails_and_names_the_file
    a_loss_of_power_loses_no_acknowledged_write
    on_a_full_disk_writes_wait_until_there_is_space
    data_is_written_again_after_a_sync_that_found_the_disk_full
    a_store_on_a_full_disk_can_be_closed
}

fn writes_are_acknowledged_after_the_sync_and_can_be_read_before_it(level: u16) {
    let (folder, disk) = (tempfile::tempdir().unwrap(), FaultyDisk::default());
    let stores = disk.open_at(folder.path(), level);
    let log = stores.log(GROUP).unwrap();
    disk.hold(true);
    let (sender, receiver) = channel();
    let vote = Vote { term: 1, node: 2, committed: false };
    let notifies = || {
        let sender = sender.clone();
        Box::new(move |result: std::io::Result<()>| sender.send(result.is_ok()).unwrap())
    };
    log.append(entries(1, 0..3), notifies()).unwrap();
    disk.wait_until_held();
    log.save_vote(vote, notifies()).unwrap();
    assert_eq!(log.read(0..9, u64::MAX).unwrap(), entries(1, 0..3));
    assert_eq!(log.vote().unwrap(), Some(vote));
    assert_eq!(receiver.try_recv(), Err(TryRecvError::Empty));
    disk.hold(false);
    for _ in 0..2 {
        assert_eq!(receiver.recv_timeout(SOON), Ok(true));
    }
}

#[test]
fn a_level_is_reported_after_it_is_synced() {
    let (folder, disk) = (tempfile::tempdir().unwrap(), FaultyDisk::default());
    let stores = disk.open(folder.path());
    disk.hold(true);
    let (sender, receiver) = channel();
    stores.rise(1, "0.2.0", Box::new(move |result| sender.send(result.is_ok()).unwrap())).unwrap();
    disk.wait_until_held();
    assert_eq!(stores.level(), None, "an earlier release could still open the file");
    disk.hold(false);
    assert_eq!(receiver.recv_timeout(SOON), Ok(true));
    assert_eq!(stores.level(), Some((1, "0.2.0".to_owned())));
}

fn writes_that_arrive_together_share_one_sync(level: u16) {
    let (folder, disk) = (tempfile::tempdir().unwrap(), FaultyDisk::default());
    let stores = disk.open_at(folder.path(), level);
    let logs: Vec<_> = (0..10).map(|group| stores.log(GroupId(group)).unwrap()).collect();
    disk.hold(true);
    logs[0].append(entries(1, 0..1), Box::new(|_| {})).unwrap();
    disk.wait_until_held();
    let (sender, receiver) = channel();
    for log in &logs[1..] {
        for index in 0..20 {
            let sender = sender.clone();
            log.append(entries(1, index..index + 1), Box::new(move |result| sender.send(result).unwrap())).unwrap();
        }
    }
    let before = disk.syncs();
    disk.hold(false);
    for _ in 0..180 {
        receiver.recv_timeout(SOON).unwrap().unwrap();
    }
    assert_eq!(disk.syncs(), before + 2, "one for the first entry, one for all others");
}

#[test]
fn after_a_failed_read_all_reads_and_writes_fail() {
    let (folder, disk) = (tempfile::tempdir().unwrap(), FaultyDisk::default());
    let stores = disk.open(folder.path());
    let (log, state) = (stores.log(GROUP).unwrap(), stores.state(GROUP).unwrap());
    // Write more than the cache holds.
    for key in 0..100_u8 {
        state.write(&[Change::Put(&[key], &[key; 100_000])]).unwrap();
    }
    let rows = state.freeze().unwrap();
    durable(|done| log.snapshots().unwrap().save(snapshot(1, 1), Some(rows), done)).unwrap();
    disk.fail_reads();
    let read = (0..100_u8).map(|key| state.get(&[key])).collect::<std::io::Result<Vec<_>>>().unwrap_err();
    let written = durable(|done| log.append(entries(1, 2..3), done)).unwrap_err();
    let failed = stores.failure().now_or_never().expect("it has failed");
    for error in [read, written, failed] {
        let text = error.to_string();
        assert!(text.contains("casty.redb") && text.contains("the disk cannot be read"), "{text}");
    }
}

fn after_a_failed_write_every_call_fails_and_names_the_file(level: u16) {
    let (folder, disk) = (tempfile::tempdir().unwrap(), FaultyDisk::default());
    let stores = disk.open_at(folder.path(), level);
    let (log, other) = (stores.log(GROUP).unwrap(), stores.log(GroupId(2)).unwrap());
    let state = stores.state(GROUP).unwrap();
    let mut staged = state.stage().unwrap();
    durable(|done| log.append(entries(1, 0..3), done)).unwrap();
    assert!(stores.failure().now_or_never().is_none());
    disk.fail();
    let failed = durable(|done| log.append(entries(1, 3..5), done)).unwrap_err();
    let errors = [
        failed,
        durable(|done| other.append(entries(1, 0..1), done)).unwrap_err(),
        durable(|done| other.save_vote(Vote { term: 1, node: 1, committed: false }, done)).unwrap_err(),
        durable(|done| log.snapshots().unwrap().save(snapshot(1, 1), None, done)).unwrap_err(),
        durable(|done| stores.save_record("record".into(), done)).unwrap_err(),
        log.snapshots().unwrap().load().err().unwrap(),
        log.bounds().unwrap_err(),
        log.read(0..9, u64::MAX).unwrap_err(),
        log.vote().unwrap_err(),
        log.truncate_after(None).unwrap_err(),
        log.purge(at(2)).unwrap_err(),
        stores.record().unwrap_err(),
        stores.log(GroupId(3)).err().unwrap(),
        state.get(b"a").unwrap_err(),
        state.write(&[Change::Put(b"a", b"1")]).unwrap_err(),
        state.freeze().err().unwrap(),
        state.stage().err().unwrap(),
        durable(|done| staged.put(RowBatch::default(), done)).unwrap_err(),
        staged.adopt().unwrap_err(),
        stores.failure().now_or_never().expect("it has failed"),
    ];
    for error in errors {
        let text = error.to_string();
        assert!(text.contains("casty.redb") && text.contains("the disk is broken"), "{text}");
    }
    let mended = disk.without_power(1);
    drop((stores, log, other, state));
    let log = mended.open(folder.path()).log(GROUP).unwrap();
    assert_eq!(log.read(0..3, u64::MAX).unwrap(), entries(1, 0..3), "the acknowledged entries are there");
}

/// All data of a group except its snapshot.
#[derive(Clone, Debug, PartialEq)]
struct LogContent {
    bounds: LogBounds,
    entries: Vec<LogEntry>,
    vote: Option<Vote>,
}

impl LogContent {
    fn of(log: &Arc<dyn LogStore>) -> Self {
        let entries = log.read(0..u64::MAX, u64::MAX).unwrap();
        Self { bounds: log.bounds().unwrap(), entries, vote: log.vote().unwrap() }
    }

    /// Returns whether this is the content at `moment`, except that it still has entries which were purged by then.
    fn lacks_only_purge_of(&self, moment: &Self) -> bool {
        let first = self.bounds.purged.map_or(0, |purged| purged.index + 1);
        let Some(purged) = moment.bounds.purged.filter(|purged| purged.index >= first) else { return false };

        let unpurged = [entries(1, first..purged.index + 1), moment.entries.clone()].concat();
        self.vote == moment.vote && self.bounds.last == moment.bounds.last && self.entries == unpurged
    }
}

fn a_loss_of_power_loses_no_acknowledged_write(level: u16) {
    let (seeds, mut incomplete) = (repetitions(30, 100), 0);
    for seed in 0..seeds {
        let mut rng = StdRng::seed_from_u64(seed);
        let (folder, disk) = (tempfile::tempdir().unwrap(), FaultyDisk::default());
        let stores = disk.open_at(folder.path(), level);
        let log = stores.log(GROUP).unwrap();
        let (mut moments, mut saved) = (vec![LogContent::of(&log)], Vec::new());
        let durable = Arc::new(AtomicU64::new(0));
        let (sender, receiver) = channel();
        for step in 0..rng.random_range(1..40) {
            // Power is lost while a sync is held back, or a little later.
            if rng.random_bool(0.1) {
                disk.hold(true);
            }
            let number = moments.len();
            let sender = sender.clone();
            let done = Box::new(move |result: std::io::Result<()>| sender.send((number, result.is_ok())).unwrap());
            let bounds = log.bounds().unwrap();
            let next = bounds.last.map_or(0, |last| last.index + 1);
            match rng.random_range(0..6) {
                0 => log.save_vote(Vote { term: step, node: 1, committed: false }, done).unwrap(),
                1 if next > 0 => {
                    // Entries that a snapshot covers are committed, so they are never truncated.
                    let covered = saved.last().map(|saved: &StoredSnapshot| saved.through);
                    let first = bounds.purged.max(covered).map_or(0, |last| last.index + 1);
                    log.truncate_after(rng.random_range(first..=next).checked_sub(1)).unwrap();
                }
                2 if next > 0 => {
                    let through = next - 1;
                    let bytes = rng.random_range(0..2_500_000);
                    let saved_entries = durable.clone();
                    let done = Box::new(move |result: std::io::Result<()>| {
                        assert!(result.is_ok());
                        saved_entries.fetch_max(through + 1, SeqCst);
                    });
                    log.snapshots().unwrap().save(snapshot(through, bytes), None, done).unwrap();
                    if saved.last().is_none_or(|saved: &StoredSnapshot| saved.through.index < through) {
                        saved.push(snapshot(through, bytes));
                    }
                }
                3 => {
                    // The entries of a durable snapshot may be purged.
                    if let Some(through) = durable.load(SeqCst).checked_sub(1) {
                        log.purge(at(through)).unwrap();
                    }
                }
                _ => log.append(entries(1, next..next + rng.random_range(1..30)), done).unwrap(),
            }
            moments.push(LogContent::of(&log));
            if !rng.random_bool(0.3) {
                // Let the writer run, so that some work shares a transaction and some does not.
                std::thread::yield_now();
            }
        }
        let acknowledged = std::iter::from_fn(|| receiver.try_recv().ok()).map(|(number, ok)| {
            assert!(ok);
            number
        });
        // This order matters: writes that are acknowledged after the loss of power need not be there.
        let (acknowledged, durable) = (acknowledged.max().unwrap_or(0), durable.load(SeqCst));
        let lost = disk.without_power(seed);
        disk.hold(false);
        drop((log, stores));
        let log = lost.open(folder.path()).log(GROUP).unwrap();
        assert_eq!(log.forgotten().unwrap(), None, "seed {seed}: the node knows that it has all it acknowledged");
        let (left, snapshot) = (LogContent::of(&log), loaded(&log));
        // Entries in the journal don't wait for an earlier purge.
        let moment =
            moments.iter().rposition(|moment| *moment == left || level > 0 && left.lacks_only_purge_of(moment));
        let moment = moment.unwrap_or_else(|| panic!("seed {seed}: the store never had this state: {:?}", left.bounds));
        assert!(moment >= acknowledged, "seed {seed}: moment {moment}, acknowledged {acknowledged}");
        incomplete += u64::from(moment + 1 < moments.len());
        // The same holds for snapshots, but a snapshot may become durable later than the log.
        let through = snapshot.as_ref().map_or(0, |snapshot| snapshot.through.index + 1);
        assert!(through >= durable, "seed {seed}");
        assert!(snapshot.is_none_or(|snapshot| saved.contains(&snapshot)), "seed {seed}: a snapshot is whole");
        assert!(left.bounds.purged.is_none_or(|purged| purged.index < through), "seed {seed}: the state is missing");
        assert!(left.bounds.last.map_or(0, |last| last.index + 1) >= through, "seed {seed}: it is ahead of the log");
    }
    assert!(incomplete > seeds / 10, "in {incomplete} runs something was lost");
}

fn on_a_full_disk_writes_wait_until_there_is_space(level: u16) {
    let (folder, disk) = (tempfile::tempdir().unwrap(), FaultyDisk::default());
    let stores = disk.open_at(folder.path(), level);
    let log = stores.log(GROUP).unwrap();
    durable(|done| log.append(entries(1, 0..3), done)).unwrap();
    for round in 0..3 {
        assert!(!stores.is_full() && !log.is_full());
        disk.fill(true);
        let (sender, receiver) = channel();
        let first = 3 + round * 20_000;
        for index in first..first + 20_000 {
            let sender = sender.clone();
            log.append(entries(1, index..index + 1), Box::new(move |result| sender.send(result).unwrap())).unwrap();
        }
        let started = Instant::now();
        while !log.is_full() {
            assert!(started.elapsed() < SOON, "the store does not report that the disk is full");
            std::thread::yield_now();
        }
        assert!(stores.is_full());
        assert_eq!(log.read(first..first + 1, u64::MAX).unwrap().len(), 1, "reads are served");
        assert!(receiver.try_recv().is_err());
        disk.fill(false);
        for _ in 0..20_000 {
            receiver.recv_timeout(SOON).unwrap().unwrap();
        }
    }
    drop((log, stores));
    let log = disk.open(folder.path()).log(GROUP).unwrap();
    assert_eq!(log.read(0..u64::MAX, u64::MAX).unwrap(), entries(1, 0..60_003));
}

fn data_is_written_again_after_a_sync_that_found_the_disk_full(level: u16) {
    let (folder, disk) = (tempfile::tempdir().unwrap(), FaultyDisk::default());
    let stores = disk.open_at(folder.path(), level);
    let log = stores.log(GROUP).unwrap();
    // The file has free pages now. If it had to grow, the disk would be found full before the entries are written.
    durable(|done| log.append(entries(1, 0..2_000), done)).unwrap();
    disk.fill_at_sync(true);
    let (sender, receiver) = channel();
    log.append(entries(1, 2_000..2_010), Box::new(move |result| sender.send(result.is_ok()).unwrap())).unwrap();
    while !log.is_full() {
        std::thread::yield_now();
    }
    assert_eq!(receiver.try_recv(), Err(TryRecvError::Empty));
    disk.fill_at_sync(false);
    assert_eq!(receiver.recv_timeout(SOON), Ok(true));
    let lost = disk.without_power(1);
    drop((log, stores));
    let log = lost.open(folder.path()).log(GROUP).unwrap();
    assert_eq!(log.read(0..u64::MAX, u64::MAX).unwrap(), entries(1, 0..2_010));
}

fn a_store_on_a_full_disk_can_be_closed(level: u16) {
    let (folder, disk) = (tempfile::tempdir().unwrap(), FaultyDisk::default());
    let stores = disk.open_at(folder.path(), level);
    let log = stores.log(GROUP).unwrap();
    durable(|done| log.append(entries(1, 0..3), done)).unwrap();
    disk.fill(true);
    let (sender, receiver) = channel();
    log.append(entries(1, 3..5), Box::new(move |result| sender.send(result.is_ok()).unwrap())).unwrap();
    while !log.is_full() {
        std::thread::yield_now();
    }
    drop((log, stores));
    assert_eq!(receiver.recv_timeout(SOON), Ok(false), "the entries were not written");
    disk.fill(false);
    let log = disk.open(folder.path()).log(GROUP).unwrap();
    assert_eq!(log.read(0..3, u64::MAX).unwrap(), entries(1, 0..3));
}
