//! Tests that damage to a key, or to an inner page of the tree, never makes a read or a write miss a row.

use std::fs;
use std::ops::{Range, RangeInclusive};
use std::path::Path;

use bytes::Bytes;
use redb::backends::InMemoryBackend;
use redb::{Database, ReadableDatabase, StorageBackend};

use super::super::checked::PageChecks;
use super::super::database::{OpenDatabase, guarded};
use super::super::full_disk::PatientFile;
use super::super::rows::{self, Generation, ROWS, RowsView};
use super::GROUP;
use crate::base::{Buckets, Direction, RangeScan, Span};
use crate::storage::KeyScan;

const GENERATION: Generation = Generation { group: GROUP, number: 1 };
const PAGE_BYTES: usize = 4_096;
const ROW_COUNT: usize = 150;

/// The start of each key, by which the test finds the pages of the tree.
const PREFIX: &[u8] = b"hidden-";

/// The first byte of an inner page of redb.
const INNER_PAGE: u8 = 2;

/// A way to read keys, and the numbers of the rows that it has to find.
type Read = (Box<dyn Fn(&RowsView) -> Result<Vec<Vec<u8>>, redb::Error>>, Range<usize>);

fn key(number: usize) -> Vec<u8> {
    [PREFIX, format!("{number:03}").as_bytes()].concat()
}

/// Returns a file whose rows take several leaves below one inner page.
fn filled_file() -> Vec<u8> {
    let file = tempfile::NamedTempFile::new().unwrap();
    let database = Database::create(file.path()).unwrap();
    let write = database.begin_write().unwrap();
    let mut table = write.open_table(ROWS).unwrap();
    for number in 0..ROW_COUNT {
        rows::put(&mut table, GENERATION, &key(number), &[7; 150]).unwrap();
    }
    drop(table);
    write.commit().unwrap();
    drop(database);
    fs::read(file.path()).unwrap()
}

fn get(number: usize) -> Read {
    let read = move |view: &RowsView| {
        let value: Option<Bytes> = rows::get(view, GENERATION, &key(number))?;
        Ok(value.map(|_| key(number)).into_iter().collect())
    };
    (Box::new(read), number..number + 1)
}

fn range(first: usize, end: usize, direction: Direction) -> Read {
    let read = move |view: &RowsView| {
        let span = Span { from: key(first), until: Some(key(end)) };
        let mut scan = RangeScan::new(span, direction, usize::MAX, usize::MAX);
        rows::range(view, (GENERATION, Buckets::ALL), &mut scan)?;
        let mut keys: Vec<_> = scan.finish().rows.into_iter().map(|(key, _)| key).collect();
        keys.sort();
        Ok(keys)
    };
    (Box::new(read), first..end)
}

fn scan() -> Read {
    let read = |view: &RowsView| {
        let mut scan = KeyScan::new(PREFIX.to_vec(), Vec::new(), |_, _| true, usize::MAX, usize::MAX);
        rows::scan(view, GENERATION, &mut scan, &|_| false)?;
        Ok(scan.finish().0.into_iter().collect())
    };
    (Box::new(read), 0..ROW_COUNT)
}

/// Reads the table as a node does that sends it to another.
fn transfer() -> Read {
    let read = |view: &RowsView| {
        let none = Generation { number: 0, ..GENERATION };
        let (batch, _) = rows::read_after(view, (GENERATION, Buckets::ALL), none, None, usize::MAX)?;
        Ok(batch.build().iter().map(|(key, _)| key.to_vec()).collect())
    };
    (Box::new(read), 0..ROW_COUNT)
}

fn all_reads() -> Vec<Read> {
    let mut reads: Vec<Read> = (0..ROW_COUNT).map(get).collect();
    for first in (0..ROW_COUNT).step_by(10) {
        reads.extend([Direction::Up, Direction::Down].map(|direction| range(first, first + 10, direction)));
    }
    reads.extend([scan(), transfer()]);
    reads
}

fn open(file: &[u8]) -> OpenDatabase {
    let backend = InMemoryBackend::new();
    backend.set_len(file.len() as u64).unwrap();
    backend.write(0, file).unwrap();
    OpenDatabase::open(Path::new("damaged"), PatientFile::plain(Box::new(backend)), PageChecks::default(), 1 << 20)
        .unwrap()
}

fn view(open: &OpenDatabase) -> Result<RowsView, redb::Error> {
    Ok(open.database.begin_read()?.open_table(ROWS)?)
}

/// Returns the positions of the used bytes of the inner page.
fn inner_page(file: &[u8]) -> RangeInclusive<usize> {
    let has_keys = |page: &[u8]| page.windows(PREFIX.len()).any(|bytes| bytes == PREFIX);
    let first = PAGE_BYTES * file.chunks(PAGE_BYTES).position(|page| page[0] == INNER_PAGE && has_keys(page)).unwrap();
    first..=first + file[first..first + PAGE_BYTES].iter().rposition(|byte| *byte != 0).unwrap()
}

/// Returns the position of the last key in the inner page.
fn last_separator(file: &[u8]) -> usize {
    inner_page(file).rfind(|byte| file[*byte..].starts_with(PREFIX)).unwrap()
}

/// Checks that each read of a file either fails or finds its rows. Returns whether any has failed.
fn is_damage_reported(file: &[u8], reads: &[Read], what: &str) -> bool {
    let path = Path::new("damaged");
    let open = open(file);
    let Ok(view) = view(&open) else { return true };

    let mut is_reported = false;
    for (position, (read, numbers)) in reads.iter().enumerate() {
        match guarded(path, || read(&view)) {
            Ok(keys) => assert!(keys.into_iter().eq(numbers.clone().map(key)), "{what}: read {position} misses rows"),
            Err(_) => is_reported = true,
        }
    }
    is_reported
}

/// Changes one bit at a time, and returns how many of these changes were reported.
fn count_reported(mut file: Vec<u8>, bits: impl IntoIterator<Item = (usize, usize)>) -> usize {
    let reads = all_reads();
    assert!(!is_damage_reported(&file, &reads, "no damage"));

    let mut reported = 0;
    for (byte, bit) in bits {
        file[byte] ^= 1 << bit;
        reported += usize::from(is_damage_reported(&file, &reads, &format!("bit {bit} of byte {byte}")));
        file[byte] ^= 1 << bit;
    }
    reported
}

#[test]
fn a_row_with_a_damaged_key_is_never_taken_for_a_missing_one() {
    let file = filled_file();
    let is_in_leaf = |byte: &usize| file[byte / PAGE_BYTES * PAGE_BYTES] != INNER_PAGE;
    let keys: Vec<_> = (0..file.len()).filter(|byte| file[*byte..].starts_with(PREFIX)).filter(is_in_leaf).collect();
    assert_eq!(keys.len(), ROW_COUNT);

    // The changed byte and bit differ from row to row, so some keys grow and others shrink.
    let bits = keys.iter().enumerate().map(|(number, first)| (first + number % key(0).len(), number % 7));
    assert_eq!(count_reported(file.clone(), bits), ROW_COUNT);
}

#[test]
fn a_damaged_inner_page_never_hides_rows() {
    let file = filled_file();

    // Low bits turn the number of a child into that of another leaf.
    let bits = inner_page(&file).flat_map(|byte| [(byte, 0), (byte, 1)]);
    assert!(count_reported(file.clone(), bits) > 100);
}

#[test]
fn a_lookup_or_a_write_that_is_led_to_the_leaf_beside_its_row_fails() {
    let whole = filled_file();
    let separator = last_separator(&whole)..last_separator(&whole) + key(0).len();
    let last_of_leaf = (0..ROW_COUNT).find(|number| key(*number) == whole[separator.clone()]).unwrap();

    // The separator moves by one row, in each direction.
    for (damaged, hidden) in [(last_of_leaf + 1, last_of_leaf + 1), (last_of_leaf - 1, last_of_leaf)] {
        let mut file = whole.clone();
        file[separator.clone()].copy_from_slice(&key(damaged));
        assert!(view(&open(&file)).and_then(|view| rows::get(&view, GENERATION, &key(hidden))).is_err());

        for value in [None, Some(&b"new"[..])] {
            let open = open(&file);
            let write = open.database.begin_write().unwrap();
            let changed = guarded(Path::new("damaged"), || {
                Ok(rows::change(&mut write.open_table(ROWS)?, GENERATION, &key(hidden), value)?)
            });
            assert!(changed.is_err(), "row {hidden} stays beside {value:?}");
        }
    }
}

#[test]
fn the_list_of_generations_ends_at_a_separator_that_leads_back() {
    let mut file = filled_file();
    // The highest byte of the number of the generation.
    let damaged = last_separator(&file) - 1;
    file[damaged] ^= 0x80;

    assert!(view(&open(&file)).and_then(|view| Ok(rows::generations(&view, rows::ALL)?)).is_err());
}
