//! Tests of the rewrite of an open file.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::{fs, io, thread};

use redb::backends::FileBackend;
use redb::{BackendError, StorageBackend};
use tempfile::TempDir;

use super::super::file::{FILE, UNFINISHED};
use super::super::frames::JOURNAL;
use super::super::rewrite::{Stage, rewrite, rewrite_on};
use super::super::unsynced::{GIVEN_UP, MARK};
use super::rows::{Rows, key, put, save_durably, saved};
use super::unsynced::{killed, open_with};
use super::{GROUP, at};
use crate::base::GroupId;
use crate::storage::suite::{durable, entries};
use crate::storage::{Change, DiskStores, Fsync, LogEntry, LogStore, Payload, RowBatch, StateStore, Stores, Vote};

const SECRET: &str = "2 Erased Street";
const VOTE: Vote = Vote { term: 1, node: 1, committed: true };
const ROWS: u64 = 250;

/// A store whose table and log have had the secret, and a model of its content.
struct Filled {
    stores: DiskStores,
    log: Arc<dyn LogStore>,
    state: Box<dyn StateStore>,
    rows: Rows,
    /// The index after the last entry.
    end: u64,
    fsync: Fsync,
    folder: TempDir,
}

impl Filled {
    fn new(fsync: Fsync) -> Self {
        let mut filled = Self::with_secret(fsync);
        filled.delete_secret();
        filled
    }

    fn with_secret(fsync: Fsync) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let stores = open_with(folder.path(), fsync);
        durable(|done| stores.rise(1, "0.1.1", done)).unwrap();
        let log = stores.log(GROUP).unwrap();
        let state = stores.state(GROUP).unwrap();
        durable(|done| log.save_vote(VOTE, done)).unwrap();
        let entry = LogEntry { at: at(0), payload: Payload::Command(SECRET.repeat(2_000).into()) };
        durable(|done| log.append(vec![entry], done)).unwrap();
        put(&*state, 0..ROWS, &[7; 300]);
        state.write(&[Change::Put(SECRET.as_bytes(), SECRET.repeat(2_000).as_bytes())]).unwrap();
        save_durably(&log, &*state, 0);
        // This syncs the file with each kind of journal.
        durable(|done| stores.rise(1, "0.1.1", done)).unwrap();
        let rows = (0..ROWS).map(|number| (key(number).to_vec(), vec![7; 300])).collect();
        Self { stores, log, state, rows, end: 1, fsync, folder }
    }

    fn delete_secret(&mut self) {
        self.state.write(&[Change::Delete(SECRET.as_bytes())]).unwrap();
        self.change();
        self.log.purge(at(0)).unwrap();
        self.stores.writer.wait().unwrap();
    }

    /// Changes rows at both ends of the table, and leaves an entry in the journal.
    fn change(&mut self) {
        let step = self.end % 31;
        for number in [step, ROWS - step] {
            self.state.write(&[Change::Put(&key(number), &key(self.end)), Change::Delete(&key(number + 1))]).unwrap();
            self.rows.insert(key(number).to_vec(), key(self.end).to_vec());
            self.rows.remove(&key(number + 1)[..]);
        }
        self.append();
        save_durably(&self.log, &*self.state, self.end - 1);
        self.append();
    }

    fn append(&mut self) {
        durable(|done| self.log.append(entries(1, self.end..self.end + 1), done)).unwrap();
        self.end += 1;
    }

    /// Starts from a copy of the folder, as after a crash at this moment.
    fn check_crash(&self) {
        let folder = killed(self.folder.path());
        if self.fsync == Fsync::EveryCommit {
            fs::write(folder.path().join(MARK), "journal an earlier boot").unwrap();
        }
        let log = open_with(folder.path(), self.fsync).log(GROUP).unwrap();
        assert_eq!(log.read(1..u64::MAX, u64::MAX).unwrap(), entries(1, 1..self.end));
        assert_eq!(log.vote().unwrap(), Some(VOTE));
        // Other systems have no boot id, so a kill counts as a loss of power there.
        if cfg!(target_os = "linux") || self.fsync == Fsync::EveryCommit {
            assert_eq!(log.forgotten().unwrap(), None);
        }
        // With a lazy journal, a crash may lose the last snapshots, whose entries are in the log.
        assert!(self.fsync != Fsync::EveryCommit || saved(&log) == self.rows);
        assert!(!folder.path().join(UNFINISHED).exists());
    }

    fn check_writable(&mut self) {
        self.append();
        self.check_crash();
        self.change();
        assert!(saved(&self.log) == self.rows);
        assert!(!self.folder.path().join(UNFINISHED).exists());
    }

    fn has_secret(&self) -> [bool; 2] {
        let files = [FILE, JOURNAL].map(|name| fs::read(self.folder.path().join(name)).unwrap());
        files.map(|bytes| String::from_utf8_lossy(&bytes).contains(SECRET))
    }
}

#[test]
fn deleted_bytes_go_and_a_crash_at_any_stage_loses_no_write() {
    for fsync in [Fsync::EveryCommit, Fsync::Never] {
        let mut filled = Filled::new(fsync);
        assert_eq!(filled.has_secret(), [true; 2]);
        let mut stages = Vec::new();
        rewrite(&filled.stores.writer.clone(), &mut |stage| {
            if stage == Stage::Copying {
                filled.change();
            }
            filled.check_crash();
            stages.push(stage);
            Ok(())
        })
        .unwrap();
        assert!(stages.starts_with(&[Stage::Copying; 4]) && stages.ends_with(&[Stage::Replaced]), "{stages:?}");
        assert_eq!(filled.has_secret(), [false; 2]);
        filled.check_writable();
    }
}

#[test]
fn a_store_continues_after_a_rewrite_that_ends_at_any_stage() {
    for fsync in [Fsync::EveryCommit, Fsync::Never] {
        let mut filled = Filled::new(fsync);
        for last in [Stage::Copying, Stage::JournalEmptied, Stage::Complete, Stage::Replaced] {
            let mut check = |stage| if stage == last { Err(io::ErrorKind::Interrupted.into()) } else { Ok(()) };
            rewrite(&filled.stores.writer, &mut check).unwrap_err();
            filled.check_writable();
        }
    }
}

/// A file on a disk that is full after a number of changes.
#[derive(Debug)]
struct Scarce(FileBackend, Arc<AtomicI64>);

impl Scarce {
    fn spend(&self) -> Result<(), BackendError> {
        let has_room = self.1.fetch_sub(1, Ordering::SeqCst) > 0;
        if has_room { Ok(()) } else { Err(BackendError::Io(io::ErrorKind::StorageFull.into())) }
    }
}

impl StorageBackend for Scarce {
    fn len(&self) -> Result<u64, BackendError> {
        self.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.0.read(offset, out)
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        self.spend().and_then(|()| self.0.set_len(length))
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.spend()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.spend().and_then(|()| self.0.write(offset, data))
    }
}

#[test]
fn a_full_disk_ends_only_the_copy_and_later_lets_writes_to_the_new_file_wait() {
    let mut filled = Filled::new(Fsync::EveryCommit);
    let room = Arc::new(AtomicI64::new(0));
    let backend = |file| Scarce(FileBackend::new(file), room.clone());
    let mut failures = 0;
    while rewrite_on(&filled.stores.writer, backend, &mut |_| Ok(())).is_err() {
        assert!(!filled.stores.is_full() && !filled.folder.path().join(UNFINISHED).exists());
        filled.append();
        failures += 1;
        assert!(failures < 1_000);
        room.store(failures, Ordering::SeqCst);
    }
    assert!(failures > 20, "{failures}");
    room.store(0, Ordering::SeqCst);
    thread::scope(|scope| {
        let vote = scope.spawn(|| durable(|done| filled.log.save_vote(VOTE, done)).unwrap());
        while !filled.stores.is_full() && !vote.is_finished() {
            thread::yield_now();
        }
        let refused = rewrite(&filled.stores.writer, &mut |_| Ok(()));
        room.store(i64::MAX, Ordering::SeqCst);
        assert_eq!(refused.unwrap_err().kind(), io::ErrorKind::StorageFull);
    });
    filled.check_writable();
}

#[test]
fn a_rewrite_waits_for_a_reader_that_still_has_a_deleted_row() {
    let mut filled = Filled::with_secret(Fsync::EveryCommit);
    let mut reader = filled.log.snapshots().unwrap().load().unwrap();
    filled.delete_secret();
    rewrite(&filled.stores.writer, &mut |stage| {
        if stage == Stage::Waiting {
            reader = None;
        }
        Ok(())
    })
    .unwrap();
    assert!(reader.is_none());
    assert_eq!(filled.has_secret(), [false; 2]);
}

#[test]
fn rewrites_lose_nothing_beside_writes_readers_staged_rows_and_sweeps() {
    let mut filled = Filled::new(Fsync::EveryCommit);
    let writer = filled.stores.writer.clone();
    // Its rows are copied first.
    let other = filled.stores.state(GroupId(0)).unwrap();
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::SeqCst) {
                let mut staged = other.stage().unwrap();
                let mut batch = RowBatch::builder();
                batch.push(b"staged", b"row").unwrap();
                durable(|done| staged.put(batch.build(), done)).unwrap();
                let (_, mut reader) = filled.log.snapshots().unwrap().load().unwrap().unwrap();
                let before = filled.rows.clone();
                filled.change();
                let read = reader.read(usize::MAX).unwrap();
                assert!(read.iter().eq(before.iter().map(|(key, value)| (&**key, &**value))));
            }
        });
        let rewritten = (0..20).try_for_each(|_| rewrite(&writer, &mut |_| Ok(())));
        is_done.store(true, Ordering::SeqCst);
        rewritten.unwrap();
    });
    // This waits for the last sweeps, so that the folder can be copied.
    rewrite(&writer, &mut |_| Ok(())).unwrap();
    filled.check_writable();
}

#[test]
fn a_store_that_closes_ends_its_rewrite() {
    let filled = Filled::new(Fsync::EveryCommit);
    let mut close = |_| {
        filled.stores.writer.close();
        Ok(())
    };
    rewrite(&filled.stores.writer, &mut close).unwrap_err();
    assert!(saved(&open_with(filled.folder.path(), filled.fsync).log(GROUP).unwrap()) == filled.rows);
}

#[test]
fn a_file_that_was_set_aside_is_named() {
    let filled = Filled::new(Fsync::EveryCommit);
    fs::write(filled.folder.path().join(format!("{GIVEN_UP}-1")), SECRET).unwrap();
    let error = rewrite(&filled.stores.writer, &mut |_| Ok(())).unwrap_err();
    assert!(error.to_string().contains(GIVEN_UP), "{error}");
}
