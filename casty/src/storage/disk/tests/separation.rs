//! Tests of the separation of rows after splits: what it saves, how much space it takes, and how it meets other work.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use super::super::rewrite::rewrite;
use super::super::rows::{self, Generation, ROWS};
use super::super::separation::SeparationStep;
use super::super::separation_planner::{DiskBytes, SeparationPlanner};
use super::super::tables;
use super::super::work::Work;
use super::disk::FaultyDisk;
use super::rows::{Rows, key, put, save_durably, saved};
use super::unsynced::open_with;
use super::{GROUP, at, identity, open, snapshot};
use crate::base::{BUCKETS, GroupId, Level};
use crate::storage::bucket::owns;
use crate::storage::disk::checked::PageChecks;
use crate::storage::disk::file::{FILE, StoreFile};
use crate::storage::suite::{durable, entries};
use crate::storage::{
    Change, ChildGroup, DiskSettings, DiskStores, Fsync, MemoryBudget, SeparationState, StateStore, Stores, Vote,
    private,
};

const VALUE: [u8; 392] = [7; 392];
const ROW_BYTES: u64 = 400;

/// Returns a planner for a store whose writer has none.
pub(super) fn planner(stores: &DiskStores, step_bytes: usize) -> SeparationPlanner {
    SeparationPlanner::new(&stores.writer.file().unwrap(), stores.writer.numbers.clone(), Some(step_bytes))
}

/// Writes the next step, and returns it.
pub(super) fn step(
    stores: &DiskStores,
    planner: &mut SeparationPlanner,
    disk: DiskBytes<'_>,
) -> Option<SeparationStep> {
    let step = planner.next_step(&stores.writer.file().unwrap(), disk).unwrap()?;
    durable(|done| stores.writer.queue(Work::Separate(step), Some(done))).unwrap();
    Some(step)
}

/// Opens a real file, whose rows are separated only by the steps of the test.
pub(super) fn open_without_planner(folder: &Path) -> DiskStores {
    let path = folder.join(FILE);
    let file = private::open_file(&path).unwrap();
    let backend = redb::backends::FileBackend::new(file);
    let file = StoreFile::open_on(path, &identity(), &DiskSettings::default(), None, PageChecks::default(), backend);
    DiskStores::start(folder, file.unwrap(), &identity(), MemoryBudget::default()).unwrap()
}

/// Gives the buckets `first..end` of a table to a new group, and returns that.
pub(super) fn split(
    stores: &DiskStores,
    (group, state): (GroupId, &dyn StateStore),
    index: u64,
    first: u8,
    end: u8,
) -> GroupId {
    let id = group.at(first).unwrap();
    let vote = Vote { term: 1, node: 0, committed: false };
    let child = ChildGroup { group: id, end, snapshot: snapshot(0, 10), vote };
    assert!(state.split_off(first).is_none());
    durable(|done| stores.split(group, (snapshot(index, 10), state.freeze().unwrap()), child, done)).unwrap();
    id
}

pub(super) fn state_of(stores: &DiskStores) -> SeparationState {
    stores.vitals().unwrap().separation
}

pub(super) fn stored_rows(stores: &DiskStores) -> u64 {
    stores.writer.read(|read| Ok(redb::ReadableTableMetadata::len(&read.open_table(ROWS)?)?)).unwrap()
}

pub(super) fn has_shared_generation(stores: &DiskStores) -> bool {
    let places = stores.writer.read(tables::snapshot_places).unwrap();
    let mut generations: Vec<Generation> = places.iter().map(|(_, place)| place.generation).collect();
    generations.sort();
    generations.windows(2).any(|pair| pair[0] == pair[1])
}

/// Saves this many rows in one group, and splits it into equal ones.
fn fill_and_split(stores: &DiskStores, rows: u64, count: u8) -> Vec<GroupId> {
    let log = stores.log(GROUP).unwrap();
    let state = stores.state(GROUP).unwrap();
    // The rows arrive in no order, like those of entities. Small checkpoints leave few free pages.
    let mut index = 0;
    for count in 1..=rows {
        let number = count * 7_919 % rows;
        put(&*state, number..number + 1, &VALUE);
        if count % 200 == 0 || count == rows {
            index += 1;
            save_durably(&log, &*state, index);
        }
    }

    let width = BUCKETS / count;
    let mut groups = vec![GROUP];
    for number in (1..count).rev() {
        index += 1;
        groups.push(split(stores, (GROUP, &*state), index, number * width, (number + 1) * width));
    }
    groups
}

fn all_saved(stores: &DiskStores, groups: &[GroupId]) -> Rows {
    groups.iter().flat_map(|group| saved(&stores.log(*group).unwrap())).collect()
}

fn filled_rows(rows: u64) -> Rows {
    (0..rows).map(|number| (key(number).to_vec(), VALUE.to_vec())).collect()
}

/// Returns how many bytes a process reads from the disk to back up the groups.
fn bytes_of_backup(disk: &FaultyDisk, folder: &Path, groups: &[GroupId], rows: u64) -> u64 {
    let disk = disk.without_power(0);
    let stores = disk.open(folder);
    let before = disk.bytes_read();
    assert!(all_saved(&stores, groups) == filled_rows(rows));
    (disk.bytes_read() - before) as u64
}

fn wait_until_separated(stores: &DiskStores) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while state_of(stores) != SeparationState::Finished {
        assert!(Instant::now() < deadline, "the separation finishes");
        thread::yield_now();
    }
}

#[test]
fn separated_groups_read_no_more_than_groups_that_have_never_split() {
    const COUNT: u64 = 8_000;
    let folder = tempfile::tempdir().unwrap();
    let disk = FaultyDisk::default();
    let stores = disk.open_at(folder.path(), Level::TABLE_SIZES);
    let groups = fill_and_split(&stores, COUNT, 8);
    let mixed = bytes_of_backup(&disk, folder.path(), &groups, COUNT);
    let mut planner = planner(&stores, 256 << 10);
    while step(&stores, &mut planner, &|| None).is_some() {}
    let separated = bytes_of_backup(&disk, folder.path(), &groups, COUNT);

    let other = FaultyDisk::default();
    let whole = fill_and_split(&other.open_at(folder.path(), Level::TABLE_SIZES), COUNT, 1);
    let founded = bytes_of_backup(&other, folder.path(), &whole, COUNT);
    assert!(mixed > 6 * founded, "{mixed} bytes before, and {founded} without splits");
    assert!(separated <= founded * 3 / 2 && separated <= 4 * COUNT * ROW_BYTES, "{separated} and {founded} bytes");
    assert_eq!(stored_rows(&stores), COUNT);

    // The stored sizes hold for the copies too.
    let state = stores.state(groups[1]).unwrap();
    let bytes = saved(&stores.log(groups[1]).unwrap()).len() as u64 * ROW_BYTES;
    disk.fail_reads();
    assert!(state.is_larger_than(bytes - 1).unwrap() && !state.is_larger_than(bytes).unwrap());
}

#[test]
fn a_store_that_an_earlier_release_has_split_separates_itself_while_it_is_used() {
    for fsync in [Fsync::EveryCommit, Fsync::Never] {
        let folder = tempfile::tempdir().unwrap();
        let groups = fill_and_split(&open_without_planner(folder.path()), 4_000, 4);
        let stores = open_with(folder.path(), fsync);
        durable(|done| stores.rise(Level::TABLE_SIZES, "0.1.1", done)).unwrap();
        let log = stores.log(groups[1]).unwrap();
        let state = stores.state(groups[1]).unwrap();
        let own: Vec<u64> = (0..4_000).filter(|number| owns(groups[1].until(BUCKETS), &key(*number))).collect();

        let mut expected = filled_rows(4_000);
        thread::scope(|scope| {
            scope.spawn(|| {
                while state_of(&stores) != SeparationState::Finished {
                    assert!(own.iter().all(|number| state.get(&key(*number)).unwrap().is_some()));
                }
            });
            for (index, number) in (1..=30).zip(own.iter().step_by(31)) {
                durable(|done| log.append(entries(1, index..index + 1), done)).unwrap();
                put(&*state, *number..number + 1, b"new");
                expected.insert(key(*number).to_vec(), b"new".to_vec());
                save_durably(&log, &*state, index);
            }
            wait_until_separated(&stores);
        });
        drop((log, state, stores));

        let stores = open_without_planner(folder.path());
        assert!(all_saved(&stores, &groups) == expected);
        assert!(!has_shared_generation(&stores));
        assert_eq!(stored_rows(&stores), 4_000);
    }
}

#[test]
fn a_split_starts_the_separation() {
    let folder = tempfile::tempdir().unwrap();
    let stores = open(folder.path());
    wait_until_separated(&stores);
    let groups = fill_and_split(&stores, 500, 4);
    wait_until_separated(&stores);
    assert!(!has_shared_generation(&stores));
    assert!(all_saved(&stores, &groups) == filled_rows(500));
}

#[test]
fn a_disk_that_is_60_percent_full_keeps_a_fifth_free() {
    const COUNT: u64 = 16_000;
    let folder = tempfile::tempdir().unwrap();
    let disk = FaultyDisk::default();
    let stores = disk.open_at(folder.path(), Level::TABLE_SIZES);
    let groups = fill_and_split(&stores, COUNT, 16);
    let capacity = disk.used_bytes() * 100 / 60;
    // A disk as small as this one would have to keep half of its space free.
    let bytes = || {
        let used = disk.used_bytes();
        Some((used << 12, (capacity - used) << 12))
    };

    let mut planner = planner(&stores, 64 << 10);
    let mut passes = 0;
    while let Some(step) = step(&stores, &mut planner, &bytes) {
        passes += u32::from(step == SeparationStep::Switch);
    }
    let used = disk.used_bytes() * 100 / capacity;
    assert_eq!(state_of(&stores), SeparationState::Finished, "{used} % are used after {passes} passes");
    assert!(used < 80 && (2..=6).contains(&passes), "{used} % are used after {passes} passes");
    assert!(all_saved(&stores, &groups) == filled_rows(COUNT));
    assert_eq!(stored_rows(&stores), COUNT);
}

#[test]
fn a_separation_without_space_leaves_no_copy_and_continues_when_there_is_some() {
    const GIB: u64 = 1 << 30;
    let folder = tempfile::tempdir().unwrap();
    let stores = FaultyDisk::default().open(folder.path());
    let groups = fill_and_split(&stores, 500, 4);
    let with_free = |free| move || Some(((100 - free) * GIB, free * GIB));
    let mut planner = planner(&stores, 16 << 10);
    assert_eq!(step(&stores, &mut planner, &with_free(19)), None);
    assert_eq!(state_of(&stores), SeparationState::LacksSpace);

    // Something else fills the disk in the middle of the copy.
    assert!(matches!(step(&stores, &mut planner, &with_free(30)), Some(SeparationStep::Copy(_))));
    assert!(stored_rows(&stores) > 500);
    while step(&stores, &mut planner, &with_free(19)).is_some() {}
    assert_eq!((state_of(&stores), stored_rows(&stores)), (SeparationState::LacksSpace, 500));
    assert_eq!(step(&stores, &mut planner, &with_free(30)), None, "this much has not been enough");

    while step(&stores, &mut planner, &with_free(50)).is_some() {}
    assert_eq!(state_of(&stores), SeparationState::Finished);
    assert!(all_saved(&stores, &groups) == filled_rows(500));
}

#[test]
fn entries_are_stored_during_a_step() {
    let folder = tempfile::tempdir().unwrap();
    let disk = FaultyDisk::default();
    let stores = disk.open_at(folder.path(), Level::TABLE_SIZES);
    let groups = fill_and_split(&stores, 100, 2);
    let log = stores.log(groups[1]).unwrap();
    let step = planner(&stores, 1 << 20).next_step(&stores.writer.file().unwrap(), &|| None).unwrap().unwrap();

    disk.hold_file();
    stores.writer.queue(Work::Separate(step), None).unwrap();
    disk.wait_until_held();
    durable(|done| log.append(entries(1, 1..2), done)).unwrap();
    let lost = disk.without_power(0);
    assert_eq!(stored_rows(&stores), 100, "the step is not complete");
    disk.hold(false);
    assert_eq!(lost.open(folder.path()).log(groups[1]).unwrap().bounds().unwrap().last, Some(at(1)));
}

#[test]
fn a_rewrite_erases_a_deleted_row_that_was_copied_already() {
    const SECRET: &[u8] = b"2 Erased Street";
    for steps in 1..=8 {
        let folder = tempfile::tempdir().unwrap();
        let stores = open_without_planner(folder.path());
        let groups = fill_and_split(&stores, 100, 2);
        let log = stores.log(groups[1]).unwrap();
        let state = stores.state(groups[1]).unwrap();
        let row = (0..).map(key).find(|key| owns(groups[1].until(BUCKETS), key)).unwrap();
        state.write(&[Change::Put(&row, SECRET)]).unwrap();
        save_durably(&log, &*state, 1);
        let mut planner = planner(&stores, 15_000);
        for _ in 0..steps {
            step(&stores, &mut planner, &|| None);
        }

        state.write(&[Change::Delete(&row)]).unwrap();
        save_durably(&log, &*state, 2);
        // The sweep of the old rows continues while the rewrite waits for it.
        let mut take_step = |_| {
            let step = planner.next_step(&stores.writer.file().unwrap(), &|| None).unwrap();
            step.map_or(Ok(()), |step| durable(|done| stores.writer.queue(Work::Separate(step), Some(done))))
        };
        rewrite(&stores.writer, &mut take_step).unwrap();
        let bytes = std::fs::read(folder.path().join(FILE)).unwrap();
        assert!(!bytes.windows(SECRET.len()).any(|part| part == SECRET), "after {steps} steps");

        while step(&stores, &mut planner, &|| None).is_some() {}
        assert_eq!((all_saved(&stores, &groups).len(), stored_rows(&stores)), (99, 99));
    }
}

#[test]
fn a_changed_row_is_preserved_only_for_the_reader_of_its_own_group() {
    let folder = tempfile::tempdir().unwrap();
    let stores = FaultyDisk::default().open(folder.path());
    let groups = fill_and_split(&stores, 100, 4);
    let _readers: Vec<_> =
        groups.iter().map(|group| stores.log(*group).unwrap().snapshots().unwrap().load().unwrap()).collect();
    let state = stores.state(groups[1]).unwrap();
    let row = (0..).map(key).find(|key| owns(groups[1].until(BUCKETS), key)).unwrap();
    state.write(&[Change::Put(&row, b"new")]).unwrap();
    save_durably(&stores.log(groups[1]).unwrap(), &*state, 1);
    assert_eq!(stored_rows(&stores), 101);
}

#[test]
fn a_store_that_closes_leaves_a_long_sweep_to_the_next_start() {
    let folder = tempfile::tempdir().unwrap();
    let disk = FaultyDisk::default();
    let stores = disk.open(folder.path());
    let state = stores.state(GROUP).unwrap();
    let log = stores.log(GROUP).unwrap();
    // Each row takes a step of its own. One save of all rows can take so long on a busy machine that it counts as hanging.
    for part in 0..10 {
        put(&*state, part * 8..(part + 1) * 8, &vec![1; rows::SWEEP_BYTES]);
        save_durably(&log, &*state, part + 1);
    }
    drop(log);
    disk.hold(true);
    stores.forget(GROUP, Box::new(|_| {})).unwrap();
    thread::scope(|scope| {
        scope.spawn(|| stores.writer.close());
        while stores.writer.file().is_ok() {
            thread::yield_now();
        }
        disk.hold(false);
    });

    let left =
        || disk.file(folder.path()).read(|read| Ok(rows::generations(&read.open_table(ROWS)?, rows::ALL)?)).unwrap();
    assert_eq!(left().len(), 1);
    drop(disk.open(folder.path()));
    assert_eq!(left(), []);
}
