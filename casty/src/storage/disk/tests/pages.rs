//! Tests of the checks of pages, of the scrub, and of the note that a file is damaged.

use std::fs;
use std::io;
use std::path::Path;
use std::time::Duration;

use futures_util::FutureExt;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tempfile::TempDir;
use tokio::time::sleep;

use super::super::damage::{NOTE, clear_if_sound, read_note};
use super::super::file::FILE;
use super::super::frames::JOURNAL;
use super::super::redb_format::{BLOCK_BYTES, HEADER_BYTES, SIGNATURE};
use super::super::scrub::ScrubProgress;
use super::super::unsynced::MARK;
use super::disk::FaultyDisk;
use super::rows::save_durably;
use super::unsynced::{killed, open_with};
use super::{GROUP, identity, open, scrub, snapshot};
use crate::storage::suite::{durable, entries};
use crate::storage::{
    Change, DiskSettings, DiskStores, Fsync, OfflineFile, SimulatedDisk, StoreError, Stores, Vote, durably,
};

const ROWS: u16 = 200;

/// The first bytes of each value, by which a test finds it in the file.
const VALUE: &[u8] = b"\xa7value\x5b";

fn value(number: u16, round: u64) -> Vec<u8> {
    // A few rows need a page of several blocks.
    let filler = vec![round as u8; if number % 100 == 50 { 9_000 } else { 100 }];
    [VALUE, &number.to_be_bytes(), &filler].concat()
}

fn vote(round: u64) -> Vote {
    Vote { term: round, node: 1, committed: true }
}

/// Changes all rows, the vote and the log. The rounds count from 1.
fn write_round(stores: &DiskStores, round: u64) {
    let (log, table) = (stores.log(GROUP).unwrap(), stores.state(GROUP).unwrap());
    durable(|done| stores.rise(1, "0.1.1", done)).unwrap();
    durable(|done| log.save_vote(vote(round), done)).unwrap();
    for number in 0..ROWS {
        table.write(&[Change::Put(&number.to_be_bytes(), &value(number, round))]).unwrap();
    }
    save_durably(&log, &*table, round);
    // This syncs the file with every kind of journal.
    durable(|done| stores.rise(1, "0.1.1", done)).unwrap();
    durable(|done| log.append(entries(1, 10 * (round - 1)..10 * round), done)).unwrap();
}

/// Reads everything, and panics if a value is not that of the round.
fn read_round(stores: &DiskStores, round: u64) -> io::Result<()> {
    let (log, table) = (stores.log(GROUP)?, stores.state(GROUP)?);
    assert_eq!(log.vote()?, Some(vote(round)));
    assert_eq!(log.read(0..u64::MAX, u64::MAX)?, entries(1, 0..10 * round));
    for number in 0..ROWS {
        assert!(table.get(&number.to_be_bytes())?.is_some_and(|found| found == value(number, round)), "row {number}");
    }
    assert_eq!(table.get(b"missing")?, None);
    Ok(())
}

#[track_caller]
fn assert_corrupted(why: &io::Error) {
    let cause = why.get_ref().and_then(|why| why.downcast_ref());
    assert!(matches!(cause, Some(StoreError::Corrupted { .. })), "{why:?}");
}

/// Returns a closed folder after two rounds, and its file after the first.
fn closed_folder() -> (TempDir, Vec<u8>) {
    let folder = tempfile::tempdir().unwrap();
    write_round(&open(folder.path()), 1);
    let earlier = fs::read(folder.path().join(FILE)).unwrap();
    write_round(&open(folder.path()), 2);
    (folder, earlier)
}

fn blocks_with(file: &[u8], pattern: &[u8]) -> Vec<usize> {
    let has_pattern = |block: &[u8]| block.windows(pattern.len()).any(|bytes| bytes == pattern);
    file.chunks(BLOCK_BYTES).enumerate().filter(|(_, block)| has_pattern(block)).map(|(number, _)| number).collect()
}

fn block(file: &mut [u8], number: usize) -> &mut [u8] {
    &mut file[number * BLOCK_BYTES..][..BLOCK_BYTES]
}

/// Replaces the page of a row with its version of the first round. Each value in that page has a valid checksum.
fn put_back_page(folder: &Path, earlier: &mut [u8]) {
    let mut file = fs::read(folder.join(FILE)).unwrap();
    let stale = block(earlier, blocks_with(earlier, &value(120, 1))[0]);
    for number in blocks_with(&file, &value(120, 2)) {
        block(&mut file, number).copy_from_slice(stale);
    }
    fs::write(folder.join(FILE), file).unwrap();
}

#[test]
fn a_stale_page_is_reported_by_the_scrub_and_fails_only_the_read_that_needs_it() {
    let (folder, mut earlier) = closed_folder();
    put_back_page(folder.path(), &mut earlier);
    assert!(!clear_if_sound(folder.path()).unwrap());
    assert!(matches!(OfflineFile::open(folder.path()), Err(StoreError::Corrupted { .. })));

    let stores = open(folder.path());
    assert_eq!(scrub(&stores), ScrubProgress::Damaged);
    assert!(stores.damage().is_some() && stores.damage() == read_note(folder.path()).unwrap());
    assert!(stores.failure().now_or_never().is_none());
    drop(stores);

    let stores = open(folder.path());
    assert!(stores.damage().is_some(), "the note outlives the process");
    let table = stores.state(GROUP).unwrap();
    assert_eq!(table.get(&1_u16.to_be_bytes()).unwrap().unwrap(), value(1, 2));
    assert_corrupted(&table.get(&120_u16.to_be_bytes()).unwrap_err());
    assert_corrupted(&stores.failure().now_or_never().unwrap());
}

#[tokio::test]
async fn a_backup_or_a_rewrite_that_meets_a_stale_page_fails_the_store_and_leaves_no_copy() {
    let (folder, mut earlier) = closed_folder();
    put_back_page(folder.path(), &mut earlier);

    let (stores, backup) = (open(folder.path()), tempfile::tempdir().unwrap());
    assert!(stores.back_up(backup.path().to_owned()).await.unwrap_err().to_string().contains("it is damaged"));
    assert!(matches!(OfflineFile::find(backup.path()), Err(StoreError::Missing { .. })));
    assert_corrupted(&stores.failure().now_or_never().unwrap());
    stores.close().await;

    let stores = open(folder.path());
    assert_corrupted(&stores.rewrite().await.unwrap_err());
    assert_corrupted(&stores.failure().now_or_never().unwrap());
    stores.close().await;
    assert!(!clear_if_sound(folder.path()).unwrap(), "no copy has replaced the file");
}

#[tokio::test]
async fn the_scrub_finds_damage_in_pages_that_this_process_has_written_even_after_a_rewrite() {
    for is_rewritten in [false, true] {
        let folder = tempfile::tempdir().unwrap();
        let stores = open(folder.path());
        write_round(&stores, 1);
        if is_rewritten {
            stores.rewrite().await.unwrap();
        }
        assert_eq!(scrub(&stores), ScrubProgress::Sound);

        let whole = fs::read(folder.path().join(FILE)).unwrap();
        let overwrite = |bytes: &[u8]| {
            let mut file = fs::File::options().write(true).open(folder.path().join(FILE)).unwrap();
            io::Write::write_all(&mut file, bytes).unwrap();
        };
        for at in [HEADER_BYTES - 1, blocks_with(&whole, &value(120, 1))[0] * BLOCK_BYTES + 30] {
            let mut damaged = whole.clone();
            damaged[at] ^= 1;
            overwrite(&damaged);
            assert_eq!(scrub(&stores), ScrubProgress::Damaged);
            // redb has the page in its cache.
            read_round(&stores, 1).unwrap();

            overwrite(&whole);
            assert_eq!(scrub(&stores), ScrubProgress::Sound);
            assert_eq!((stores.damage(), read_note(folder.path()).unwrap()), (None, None));
        }
    }
}

#[test]
fn an_unreadable_page_is_damage_and_a_failed_write_is_none() {
    let (folder, disk) = (tempfile::tempdir().unwrap(), FaultyDisk::default());
    let stores = disk.open(folder.path());
    write_round(&stores, 1);
    disk.fail();
    durable(|done| stores.log(GROUP)?.save_vote(vote(2), done)).unwrap_err();
    assert_eq!((scrub(&stores), stores.damage()), (ScrubProgress::Stopped, None));

    let disk = disk.without_power(0);
    let stores = disk.open(folder.path());
    disk.fail_reads();
    assert_eq!(scrub(&stores), ScrubProgress::Damaged);
    assert!(stores.damage().unwrap().contains("the disk cannot be read"));
}

#[test]
fn a_scrub_removes_a_note_unless_damage_is_reported_while_it_runs() {
    let (folder, disk) = (tempfile::tempdir().unwrap(), FaultyDisk::default());
    let stores = disk.open(folder.path());
    durable(|done| stores.log(GROUP)?.snapshots().unwrap().save(snapshot(1, 1_500_000), None, done)).unwrap();

    let mut first = stores.writer.new_scrub(&stores.writer.file().unwrap());
    assert_eq!(first.step(), ScrubProgress::UnderWay);
    stores.writer.damage.report("a false alarm");
    let end = std::iter::repeat_with(|| first.step()).find(|progress| *progress != ScrubProgress::UnderWay);
    assert_eq!(end, Some(ScrubProgress::Damaged));
    assert_eq!((scrub(&stores), stores.damage()), (ScrubProgress::Sound, None));
}

#[test]
fn a_file_that_is_empty_truncated_or_behind_its_journal_is_refused_with_a_note() {
    for fsync in [Fsync::EveryCommit, Fsync::Never] {
        let (folder, earlier) = closed_folder();
        let stores = open_with(folder.path(), fsync);
        write_round(&stores, 3);
        let file = fs::read(folder.path().join(FILE)).unwrap();

        for bytes in [&[], &file[..100], &file[..2 * BLOCK_BYTES], &file[1..], &earlier] {
            let copy = killed(folder.path());
            fs::write(copy.path().join(FILE), bytes).unwrap();
            let refused = DiskStores::open(copy.path(), &identity()).err();
            assert!(matches!(refused, Some(StoreError::Corrupted { .. })), "{} bytes: {refused:?}", bytes.len());
            assert!(!clear_if_sound(copy.path()).unwrap());
            assert!(read_note(copy.path()).unwrap().is_some(), "{} bytes", bytes.len());
        }
    }
}

#[test]
fn a_damaged_marker_or_lazy_journal_loses_no_entry_in_silence() {
    let folder = tempfile::tempdir().unwrap();
    let stores = open_with(folder.path(), Fsync::Never);
    write_round(&stores, 1);
    let log = stores.log(GROUP).unwrap();

    for marker in [Some(&b"jourmal 1"[..]), Some(b"\xff\xfe"), Some(b""), None] {
        let copy = killed(folder.path());
        match marker {
            Some(marker) => fs::write(copy.path().join(MARK), marker).unwrap(),
            None => fs::remove_file(copy.path().join(MARK)).unwrap(),
        }
        read_round(&open(copy.path()), 1).unwrap();
    }

    durable(|done| log.append(entries(1, 10..11), done)).unwrap();
    durable(|done| log.append(entries(1, 11..12), done)).unwrap();
    let copy = killed(folder.path());
    let mut journal = fs::read(copy.path().join(JOURNAL)).unwrap();
    let end = super::super::frames::ends(&journal)[0];
    journal[end as usize + 1] ^= 1;
    fs::write(copy.path().join(JOURNAL), journal).unwrap();
    assert!(open(copy.path()).log(GROUP).unwrap().forgotten().unwrap().is_some(), "the node doubts its log");
}

/// Damages a file as a disk can, and says how. `earlier` is an earlier version of it.
fn damage_at_random(file: &mut Vec<u8>, earlier: &mut Vec<u8>, rng: &mut StdRng) -> String {
    earlier.resize(file.len(), 0);
    let used: Vec<_> = (1..file.len() / BLOCK_BYTES).filter(|number| file[number * BLOCK_BYTES] != 0).collect();
    let [first, second] = [(); 2].map(|()| used[rng.random_range(0..used.len())]);
    let kind = rng.random_range(0..8);
    match kind {
        0 => block(file, first)[rng.random_range(0..BLOCK_BYTES)] ^= 1 << rng.random_range(0..8),
        1 => block(file, first)[rng.random_range(0..64)] ^= 1 << rng.random_range(0..8),
        2 => block(file, first).fill(0),
        3 => block(file, first).copy_from_slice(block(earlier, first)),
        4 => {
            for byte in 0..BLOCK_BYTES {
                file.swap(first * BLOCK_BYTES + byte, second * BLOCK_BYTES + byte);
            }
        }
        5 => file.truncate(first * BLOCK_BYTES + if rng.random() { 0 } else { rng.random_range(0..BLOCK_BYTES) }),
        6 => file[rng.random_range(0..HEADER_BYTES)] ^= 1 << rng.random_range(0..8),
        _ => file[rng.random_range(SIGNATURE.len()..32)] ^= 1 << rng.random_range(0..8),
    }
    format!("damage of kind {kind} in the blocks {first} and {second}")
}

#[test]
fn after_random_damage_each_read_gives_the_right_value_or_says_that_the_file_is_damaged() {
    let (closed, mut earlier) = closed_folder();
    let running = killed(closed.path());
    let stores = open(running.path());
    write_round(&stores, 3);
    let seeds = std::env::var("CASTY_DAMAGED_FILES").map_or(80, |seeds| seeds.parse().unwrap());

    let mut found = 0;
    for seed in 0..seeds {
        let (copy, round) = if seed % 2 == 1 { (killed(running.path()), 3) } else { (killed(closed.path()), 2) };
        let mut file = fs::read(copy.path().join(FILE)).unwrap();
        let damage = damage_at_random(&mut file, &mut earlier, &mut StdRng::seed_from_u64(seed));
        fs::write(copy.path().join(FILE), file).unwrap();
        eprintln!("seed {seed}: {damage}");

        let offline = OfflineFile::open(copy.path()).and_then(|file| file.group(GROUP));
        match &offline {
            Ok(group) => assert_eq!(group.log.entries, entries(1, 0..10 * round)),
            Err(why) => assert!(matches!(why, StoreError::Corrupted { .. }), "{why:?}"),
        }

        let used = DiskStores::open(copy.path(), &identity()).map_err(io::Error::from).and_then(|stores| {
            let is_sound = scrub(&stores) == ScrubProgress::Sound;
            read_round(&stores, round).inspect_err(|_| assert!(!is_sound, "the scrub has missed the damage"))?;
            durable(|done| stores.log(GROUP)?.save_vote(vote(9), done))?;
            assert_eq!(stores.writer.damage.unknown_pages(), 0);
            Ok(())
        });
        if let Err(why) = used {
            assert_corrupted(&why);
            assert!(!why.to_string().contains("panicked"), "{why}");
            assert!(copy.path().join(NOTE).exists() && offline.is_err(), "{why}");
            found += 1;
        }
    }
    assert!(found > seeds / 4, "only {found} files were found to be damaged");
}

#[test]
fn reused_and_truncated_pages_raise_no_alarm_while_a_scrub_runs() {
    for fsync in [Fsync::EveryCommit, Fsync::Never] {
        let (folder, _) = closed_folder();
        let log = open(folder.path()).log(GROUP).unwrap();
        durable(|done| log.snapshots().unwrap().save(snapshot(2, 300_000), None, done)).unwrap();
        drop(log);

        // Without a cache, redb also reads the pages of its own transaction from the file.
        let stores =
            DiskStores::open_with(folder.path(), &identity(), &DiskSettings { cache_bytes: 0, fsync }).unwrap();
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| (3..6).for_each(|round| write_round(&stores, round)));
            while !writer.is_finished() {
                assert_eq!(scrub(&stores), ScrubProgress::Sound, "{:?}", stores.damage());
            }
        });
        read_round(&stores, 5).unwrap();
        assert_eq!((scrub(&stores), stores.writer.damage.unknown_pages()), (ScrubProgress::Sound, 0));

        let copy = killed(folder.path());
        fs::write(copy.path().join(NOTE), "a false alarm").unwrap();
        assert!(clear_if_sound(copy.path()).unwrap());
        let again = open(copy.path());
        read_round(&again, 5).unwrap();
        assert_eq!((again.damage(), again.writer.damage.unknown_pages()), (None, 0));
    }
}

#[cfg(unix)]
#[test]
fn the_files_of_all_releases_raise_no_alarm() {
    use std::process::Command;

    use super::super::checked::PageChecks;
    use super::super::database::OpenDatabase;
    use super::super::full_disk::PatientFile;
    use super::super::read_only::ReadOnlyFile;

    let mut above = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().map(|folder| folder.join("tests/fixtures"));
    let releases = fs::read_dir(above.find(|folder| folder.is_dir()).unwrap()).unwrap();
    let files = releases.filter_map(|release| fs::read_dir(release.unwrap().path()).ok()).flatten();
    let names = files.map(|file| file.unwrap().path().display().to_string());
    let names: Vec<_> = names.filter_map(|name| name.strip_suffix(".redb.gz").map(str::to_owned)).collect();
    assert!(names.len() >= 37, "{names:?}");

    for name in names {
        let folder = tempfile::tempdir().unwrap();
        for (from, to) in [(format!("{name}.redb.gz"), FILE), (format!("{name}.journal.gz"), JOURNAL)] {
            if Path::new(&from).exists() {
                fs::write(folder.path().join(to), Command::new("gzip").args(["-dc", &from]).output().unwrap().stdout)
                    .unwrap();
            }
        }

        let (path, checks) = (folder.path().join(FILE), PageChecks::default());
        let damage = checks.damage.clone();
        let file = PatientFile::plain(Box::new(ReadOnlyFile::open(&path).unwrap()));
        let open = OpenDatabase::open(&path, file, checks, 0).unwrap();
        open.pages.start_scrub();
        assert_eq!(open.pages.scrub(usize::MAX), Ok(false), "{name}");
        // This reads every page.
        open.database.begin_write().unwrap().stats().unwrap();
        assert_eq!(damage.unknown_pages(), 0, "{name}");
        assert!(matches!(clear_if_sound(folder.path()), Ok(true) | Err(StoreError::Format { .. })), "{name}");
    }
}

/// Writes rows to a simulated disk, with a loss of power at a random moment.
async fn write_until_power_loss(disk: &SimulatedDisk, seed: u64) -> SimulatedDisk {
    let stores = disk.open(&identity()).unwrap();
    disk.set_delay(Duration::from_millis(10));
    let (log, table) = (stores.log(GROUP).unwrap(), stores.state(GROUP).unwrap());
    let mut rng = StdRng::seed_from_u64(seed);
    let patience = Duration::from_millis(rng.random_range(100..200));
    let write = async {
        // Level 0 commits in one phase.
        if seed % 8 == 4 {
            durably(|done| stores.rise(1, "0.1.1", done)).await.unwrap();
        }
        for round in 1..u64::MAX {
            for number in (0..10).map(|_| rng.random_range(0..ROWS)) {
                table.write(&[Change::Put(&number.to_be_bytes(), &value(number, round))]).unwrap();
            }
            let (snapshot, rows) = (snapshot(round, rng.random_range(0..40_000)), table.freeze().unwrap());
            durably(|done| log.snapshots().unwrap().save(snapshot, Some(rows), done)).await.unwrap();
            sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(patience, write).await.unwrap_err();
    assert_eq!(stores.damage(), None);
    disk.after_power_loss(seed)
}

#[tokio::test(start_paused = true)]
async fn losses_of_power_raise_no_alarm() {
    for first in [0, 8, 16, 24] {
        let mut disk = if first < 16 { SimulatedDisk::default() } else { SimulatedDisk::lazy() };
        for seed in first..first + 8 {
            disk = write_until_power_loss(&disk, seed).await;
            // The verdict stays on a copy, so the next start uses the checksums of the parents.
            let next = disk.after_power_loss(0);
            assert!(disk.after_kill().clear_if_sound().unwrap(), "seed {seed}");
            disk = next;
        }
        assert_eq!((disk.damage_note(), disk.unknown_pages()), (None, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn redb_overrules_a_wrong_check() {
    let mut disk = write_until_power_loss(&SimulatedDisk::default(), 4).await;
    disk.set_wrong_check(true);
    assert!(matches!(disk.open(&identity()), Err(StoreError::Corrupted { .. })));
    let disk = disk.after_power_loss(0);
    assert!(disk.damage_note().is_some());

    assert!(disk.clear_if_sound().unwrap());
    let stores = disk.open(&identity()).unwrap();
    stores.state(GROUP).unwrap().all_rows().unwrap();
    sleep(Duration::from_secs(60)).await;
    assert_eq!((stores.damage(), disk.damage_note(), disk.unknown_pages()), (None, None, 0));

    let disk = disk.after_kill();
    assert!(disk.open(&identity()).is_err(), "the verdict holds for one start");
}
