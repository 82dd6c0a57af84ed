//! Tests that every implementation of the stores has to pass. Add one line for each set of tests to test a new implementation.

use std::io;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use bytes::Bytes;
use tempfile::TempDir;

use super::*;

pub(super) fn entry(term: u64, index: u64) -> LogEntry {
    let payload = Payload::Command(Bytes::from(format!("{term}/{index}")));
    LogEntry { at: LogPosition { term, index }, payload }
}

pub(super) fn entries(term: u64, range: std::ops::Range<u64>) -> Vec<LogEntry> {
    range.map(|index| entry(term, index)).collect()
}

/// Passes work to a store and waits until it is durable. The store must call the callback exactly once.
pub(super) fn durable(begin: impl FnOnce(Flushed) -> io::Result<()>) -> io::Result<()> {
    let (sender, receiver) = channel();
    begin(Box::new(move |result| sender.send(result).unwrap()))?;
    let result = receiver.recv_timeout(Duration::from_secs(20)).expect("the store calls the callback");
    assert_eq!(
        receiver.recv_timeout(Duration::from_secs(20)).unwrap_err(),
        RecvTimeoutError::Disconnected,
        "it calls the callback once"
    );
    result
}

fn append(log: &dyn LogStore, entries: Vec<LogEntry>) -> io::Result<()> {
    durable(|done| log.append(entries, done))
}

fn an_entry_is_read_as_it_was_appended(log: &dyn LogStore) {
    assert_eq!(log.bounds().unwrap(), LogBounds::default());
    let mut all = entries(1, 0..5);
    all[3].payload = Payload::Membership(Bytes::from_static(b"voters"));
    all[4].payload = Payload::Blank;
    append(log, all.clone()).unwrap();
    assert_eq!(log.read(0..100, u64::MAX).unwrap(), all);
    assert_eq!(log.read(2..4, u64::MAX).unwrap(), all[2..4]);
    assert_eq!(log.bounds().unwrap(), LogBounds { purged: None, last: Some(all[4].at) });
}

fn a_read_has_a_limited_size_and_at_least_one_entry(log: &dyn LogStore) {
    append(log, entries(1, 0..10)).unwrap();
    let one = entry(1, 0).bytes();
    assert_eq!(log.read(0..10, 0).unwrap().len(), 1);
    assert_eq!(log.read(0..10, 2 * one).unwrap().len(), 2);
    assert_eq!(log.read(3..10, u64::MAX).unwrap().len(), 7);
}

fn appending_after_a_gap_fails(log: &dyn LogStore) {
    append(log, entries(1, 0..3)).unwrap();
    assert!(append(log, entries(1, 4..6)).is_err());
    assert!(append(log, entries(1, 2..3)).is_err());
    assert_eq!(log.bounds().unwrap().last, Some(LogPosition { term: 1, index: 2 }));
}

fn truncated_entries_can_be_replaced(log: &dyn LogStore) {
    append(log, entries(1, 0..10)).unwrap();
    log.truncate_after(Some(5)).unwrap();
    append(log, entries(2, 6..8)).unwrap();
    assert_eq!(log.read(5..20, u64::MAX).unwrap(), [entry(1, 5), entry(2, 6), entry(2, 7)]);
    log.truncate_after(None).unwrap();
    assert_eq!(log.bounds().unwrap(), LogBounds::default());
}

fn indexes_continue_after_all_entries_were_purged(log: &dyn LogStore) {
    append(log, entries(1, 0..10)).unwrap();
    log.purge(LogPosition { term: 1, index: 3 }).unwrap();
    assert_eq!(log.read(0..5, u64::MAX).unwrap(), [entry(1, 4)]);
    // If a snapshot covers more than the log, the next entry follows the snapshot.
    let through = LogPosition { term: 2, index: 100 };
    log.purge(through).unwrap();
    assert_eq!(log.bounds().unwrap(), LogBounds { purged: Some(through), last: Some(through) });
    append(log, entries(2, 101..103)).unwrap();
    assert_eq!(log.read(0..200, u64::MAX).unwrap(), entries(2, 101..103));
    // An older purge changes nothing.
    log.purge(LogPosition { term: 1, index: 3 }).unwrap();
    log.truncate_after(Some(101)).unwrap();
    assert_eq!(log.bounds().unwrap().last, Some(LogPosition { term: 2, index: 101 }));
}

fn the_last_vote_is_stored(log: &dyn LogStore) {
    assert_eq!(log.vote().unwrap(), None);
    for committed in [false, true] {
        let vote = Vote { term: 3, node: 7, committed };
        durable(|done| log.save_vote(vote, done)).unwrap();
        assert_eq!(log.vote().unwrap(), Some(vote));
    }
}

/// A table, and the store of its snapshots if it is on a disk.
struct TestTable {
    state: Box<dyn StateStore>,
    snapshots: Option<Arc<dyn SnapshotStore>>,
    saved: std::cell::Cell<u64>,
    _folder: Option<TempDir>,
}

type Rows = std::collections::BTreeMap<Vec<u8>, Vec<u8>>;

impl TestTable {
    fn in_memory() -> Self {
        let state = Box::new(MemoryState::new());
        Self { state, snapshots: None, saved: Default::default(), _folder: None }
    }

    fn on_disk() -> Self {
        let OnDisk { log, state, folder } = OnDisk::new();
        Self { state, snapshots: log.snapshots(), saved: Default::default(), _folder: Some(folder) }
    }

    /// Returns a reader for all current rows.
    fn freeze(&self) -> Box<dyn RowReader> {
        let rows = self.state.freeze().unwrap();
        let snapshots = match (rows, &self.snapshots) {
            (FrozenRows::Here(reader), None) => return reader,
            (rows, Some(snapshots)) => {
                self.saved.set(self.saved.get() + 1);
                let through = LogPosition { term: 1, index: self.saved.get() };
                let snapshot = StoredSnapshot { through, meta: Bytes::new(), head: Bytes::new() };
                durable(|done| snapshots.save(snapshot, Some(rows), done)).unwrap();
                snapshots
            }
            (FrozenRows::Unsaved(_), None) => panic!("there is no store for the rows"),
        };
        snapshots.load().unwrap().unwrap().1
    }

    fn put(&self, rows: std::ops::Range<u32>, value: &[u8]) {
        let keys: Vec<_> = rows.map(u32::to_be_bytes).collect();
        let batch: Vec<_> = keys.iter().map(|key| Change::Put(key, value)).collect();
        self.state.write(&batch).unwrap();
    }
}

/// Reads all rows in small batches, and checks that each row is returned once.
fn read(mut reader: Box<dyn RowReader>) -> Rows {
    let mut rows = Rows::new();
    loop {
        let batch = reader.read(100).unwrap();
        assert!(batch.bytes().len() < 100 + 1_000, "the batch has a limited size");
        if batch.is_empty() {
            return rows;
        }
        for (key, value) in batch.iter() {
            assert_eq!(rows.insert(key.to_vec(), value.to_vec()), None, "{key:?} is returned once");
        }
    }
}

fn rows(range: std::ops::Range<u32>, value: &[u8]) -> Rows {
    range.map(|key| (key.to_be_bytes().to_vec(), value.to_vec())).collect()
}

fn batch(rows: &Rows) -> RowBatch {
    let mut batch = RowBatch::builder();
    rows.iter().for_each(|(key, value)| batch.push(key, value).unwrap());
    batch.build()
}

fn an_update_changes_a_row_wherever_it_is_and_no_frozen_copy(table: &TestTable) {
    let append = |key: u32, keeps: bool| {
        let mut change = |value: &mut Vec<u8>| {
            value.extend(keeps.then_some(b'+'));
            keeps
        };
        table.state.update(&key.to_be_bytes(), &mut change).unwrap();
    };
    table.put(0..2, b"old");
    append(0, true);
    append(9, false);
    let unsaved = table.state.unsaved_bytes();
    assert!(matches!(unsaved, 0 | 15), "two keys and their values, on a disk: {unsaved}");
    let frozen = table.freeze();
    [0, 0, 1, 2].into_iter().for_each(|key| append(key, true));
    let expected = |values: &[&str]| {
        (0_u32..).zip(values).map(|(key, it)| (key.to_be_bytes().into(), it.as_bytes().into())).collect()
    };
    assert_eq!(
        [read(frozen), read(table.freeze())],
        [&["old+", "old"][..], &["old+++", "old+", "+"]].map::<_, Rows>(expected)
    );
}

fn scans_find_each_wanted_key_once_wherever_its_row_is(table: &TestTable) {
    // The first rows are more than one scan of a file reads.
    table.put(250..262, &vec![0; 1 << 20]);
    table.put(262..520, &[1]);
    drop(table.freeze());
    table.put(270..280, &[0]);
    table.put(257..259, &[1]);
    table.state.write(&[Change::Delete(&300u32.to_be_bytes())]).unwrap();
    let wanted = (257..259).chain(262..270).chain(280..300).chain(301..512u32);
    let wanted: Vec<_> = wanted.map(|key| key.to_be_bytes().to_vec()).collect();
    for (keys_max, bytes_max) in [(1, 100), (7, 100), (1_000, 40), (1_000, 1), (1_000, 10_000)] {
        let (mut found, mut next) = (Vec::new(), Some(Vec::new()));
        while let Some(from) = next {
            let mut scan = super::KeyScan::new(vec![0, 0, 1], from, |_, value| value[0] == 1, keys_max, bytes_max);
            table.state.scan(&mut scan).unwrap();
            let keys;
            (keys, next) = scan.finish();
            assert!(keys.len() <= keys_max.min(bytes_max / 4).max(1));
            found.extend(keys);
        }
        assert_eq!(found, wanted, "{keys_max} keys, {bytes_max} bytes");
    }
}

fn ranges_have_each_row_once_in_both_directions_wherever_it_is(table: &TestTable) {
    use crate::base::{Direction, RangeScan, Span};
    let key = |number: u16| [&ORDERED[..], &number.to_be_bytes(), &[(number % 128) as u8]].concat();
    let mut expected = std::collections::BTreeMap::new();
    // The first round reaches the file, and the last one does not.
    for (round, step) in [(1_u8, 1), (2, 3), (3, 7)] {
        drop(table.freeze());
        for number in (0..5_000).step_by(step) {
            let is_removed = round > 1 && (number % 2 == 0 || (900..1_200).contains(&number));
            let value = [round];
            let key = key(number);
            table.state.write(&[if is_removed { Change::Delete(&key) } else { Change::Put(&key, &value) }]).unwrap();
            _ = if is_removed { expected.remove(&key) } else { expected.insert(key, Bytes::from(vec![round])) };
        }
    }
    for buckets in [128, 64] {
        if buckets < 128 {
            drop(table.state.split_off(buckets));
        }
        let whole = Span { from: key(100), until: Some(key(4_900)) };
        let is_wanted = |(key, _): &(Vec<u8>, Bytes)| whole.contains(key) && key[key.len() - 1] < buckets;
        let mut wanted: Vec<_> = expected.clone().into_iter().filter(is_wanted).collect();
        for (direction, rows_max) in
            [(Direction::Up, 7), (Direction::Down, 7), (Direction::Up, 9_999), (Direction::Down, 9_999)]
        {
            let mut found = Vec::new();
            let mut rest = Some(whole.clone());
            while let Some(span) = rest {
                let mut scan = RangeScan::new(span, direction, rows_max, usize::MAX);
                table.state.range(&mut scan).unwrap();
                let page = scan.finish();
                found.extend(page.rows);
                rest = page.rest;
            }
            assert!(found == wanted, "{direction:?} with {rows_max} rows of {buckets} buckets");
            wanted.reverse();

            let mut counted = 0;
            let mut rest = Some(whole.clone());
            while let Some(span) = rest {
                let mut scan = RangeScan::counting(span, direction, rows_max, usize::MAX);
                table.state.range(&mut scan).unwrap();
                let (count, unread) = scan.count();
                counted += count;
                rest = unread;
            }
            assert_eq!(counted, wanted.len(), "{direction:?} with {rows_max} rows of {buckets} buckets");
        }
    }
}

fn a_row_has_the_last_written_value(table: &TestTable) {
    let state = &table.state;
    for _ in 0..2 {
        state.write(&[Change::Put(b"a", b"1"), Change::Put(b"b", b"22"), Change::Put(b"a", b"3")]).unwrap();
        assert_eq!(state.get(b"a").unwrap().as_deref(), Some(b"3".as_slice()));
        drop(table.freeze());
        assert_eq!(state.get(b"a").unwrap().as_deref(), Some(b"3".as_slice()));
        state.write(&[Change::Put(b"b", b"longer"), Change::Delete(b"a"), Change::Delete(b"none")]).unwrap();
        assert_eq!(state.get(b"a").unwrap(), None);
        assert_eq!(state.get(b"b").unwrap().as_deref(), Some(b"longer".as_slice()));
        let left = Rows::from([(b"b".to_vec(), b"longer".to_vec())]);
        assert_eq!(read(table.freeze()), left);
        assert_eq!(state.get(b"a").unwrap(), None);
    }
}

fn a_frozen_table_does_not_change(table: &TestTable) {
    table.put(0..3_000, b"old");
    let mut frozen = table.freeze();
    let mut seen = frozen.read(10_000).unwrap().rows();
    table.put(1_000..4_000, b"new");
    table.state.write(&[Change::Delete(&5u32.to_be_bytes())]).unwrap();
    let later = table.freeze();
    while let Some(batch) = Some(frozen.read(10_000).unwrap()).filter(|batch| !batch.is_empty()) {
        assert!(batch.iter().all(|(_, value)| value == b"old"));
        seen += batch.rows();
    }
    assert_eq!(seen, 3_000);
    let mut now = rows(0..1_000, b"old");
    now.remove(5u32.to_be_bytes().as_slice());
    now.extend(rows(1_000..4_000, b"new"));
    assert_eq!(read(later), now);
}

fn adopted_rows_replace_all_others_at_once(table: &TestTable) {
    table.put(0..2_000, b"old");
    drop(table.freeze());
    table.put(2_000..2_010, b"old");
    let mut staged = table.state.stage().unwrap();
    let new = rows(1_000..3_000, b"new");
    durable(|done| staged.put(batch(&new), done)).unwrap();
    table.put(2_010..2_020, b"old");
    assert_eq!(read(table.freeze()), rows(0..2_020, b"old"), "the table has not changed yet");
    staged.adopt().unwrap();
    assert_eq!(table.state.get(&5u32.to_be_bytes()).unwrap(), None);
    assert_eq!(table.state.get(&2_999u32.to_be_bytes()).unwrap().as_deref(), Some(b"new".as_slice()));
    assert_eq!(read(table.freeze()), new);
    table.put(0..1, b"newer");
    assert_eq!(read(table.freeze()).len(), 2_001);
}

fn dropped_staged_rows_change_nothing(table: &TestTable) {
    table.put(0..10, b"old");
    let mut staged = table.state.stage().unwrap();
    durable(|done| staged.put(batch(&rows(5..500, b"new")), done)).unwrap();
    drop(staged);
    assert_eq!(read(table.freeze()), rows(0..10, b"old"));
    let mut staged = table.state.stage().unwrap();
    durable(|done| staged.put(batch(&rows(7..8, b"new")), done)).unwrap();
    staged.adopt().unwrap();
    assert_eq!(read(table.freeze()), rows(7..8, b"new"));
}

macro_rules! suite {
    ($make:expr => $($name:ident)*) => {
        $(#[test]
        fn $name() {
            super::$name(&*$make);
        })*
    };
}

/// A log on the disk, and the folder that has to exist as long as the log.
struct OnDisk {
    log: Arc<dyn LogStore>,
    state: Box<dyn StateStore>,
    folder: TempDir,
}

impl OnDisk {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let identity = Identity { node: "node".into(), cluster: "cluster".to_owned() };
        let stores = DiskStores::open(folder.path(), &identity).unwrap();
        let group = crate::base::GroupId(3);
        Self { log: stores.log(group).unwrap(), state: stores.state(group).unwrap(), folder }
    }
}

impl Deref for OnDisk {
    type Target = dyn LogStore;

    fn deref(&self) -> &Self::Target {
        &*self.log
    }
}

macro_rules! logs {
    ($make:expr) => {
        suite!($make => an_entry_is_read_as_it_was_appended a_read_has_a_limited_size_and_at_least_one_entry
            appending_after_a_gap_fails truncated_entries_can_be_replaced
            indexes_continue_after_all_entries_were_purged the_last_vote_is_stored);
    };
}

macro_rules! tables {
    ($make:expr) => {
        suite!($make => a_row_has_the_last_written_value a_frozen_table_does_not_change
            adopted_rows_replace_all_others_at_once dropped_staged_rows_change_nothing
            an_update_changes_a_row_wherever_it_is_and_no_frozen_copy scans_find_each_wanted_key_once_wherever_its_row_is
            ranges_have_each_row_once_in_both_directions_wherever_it_is);
    };
}

mod memory_log {
    logs!(Box::new(super::MemoryLog::new()));
}

mod disk_log {
    logs!(super::OnDisk::new());
}

mod memory_state {
    tables!(Box::new(super::TestTable::in_memory()));
}

mod disk_state {
    tables!(Box::new(super::TestTable::on_disk()));
}
