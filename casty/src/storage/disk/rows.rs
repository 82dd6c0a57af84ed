//! The table rows in the file.

use std::ops::{Bound, RangeInclusive};
use std::sync::atomic::{AtomicU32, Ordering};

use bytes::Bytes;
use redb::{CursorError, ReadOnlyTable, ReadTransaction, ReadableTable, StorageError, Table, TableDefinition};

use super::checksum::Place;
use super::cursor::{Cursor, Row, key_after};
use super::separation::RowCopy;
use crate::base::{BUCKETS, Buckets, Direction, GroupId, RangeScan};
use crate::storage::bucket::{bucket_of_key, owns};
use crate::storage::{KeyScan, RowBatch, RowBatchBuilder};

/// The rows of all groups and their checksums, by group, generation and key.
pub(super) const ROWS: TableDefinition<'_, RowKey, RowValue> = TableDefinition::new("rows");

/// The first byte of a preserved row that existed. The preserved value of a row that did not exist is empty.
const EXISTS: u8 = 1;

pub(super) type RowKey = (u16, u32, &'static [u8]);
pub(super) type RowValue = (u64, &'static [u8]);

/// All groups.
pub(super) const ALL: RangeInclusive<GroupId> = GroupId(0)..=GroupId(u16::MAX);

/// The size in bytes of the rows that one transaction removes. It is limited so that other work does not wait long.
pub(super) const SWEEP_BYTES: usize = 512 << 10;

/// The size in bytes of the rows after which a scan ends, even if it has found no key.
const SCAN_BYTES: usize = 4 << 20;

pub(super) type RowsTable<'a> = Table<'a, RowKey, RowValue>;
pub(super) type RowsView = ReadOnlyTable<RowKey, RowValue>;

/// The generation and the key of a row.
pub(super) type RowAddress = (Generation, Vec<u8>);

/// A row, with its value unless it is removed.
pub(super) type AddressedRow = (RowAddress, Option<Bytes>);

/// A complete set of rows of a group. A snapshot from another node fills a new generation, which then replaces the current one at
/// once.
///
/// No two generations have the same number, even in different groups. So work that is left for an old generation can never affect
/// a new one.
///
/// When a group splits, both halves keep its generation. They write the rows of different buckets, and skip the others when they read,
/// until their rows are [separated](super::separation).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Generation {
    pub(super) group: GroupId,
    pub(super) number: u32,
}

impl Generation {
    pub(super) fn key(self, key: &[u8]) -> (u16, u32, &[u8]) {
        (self.group.0, self.number, key)
    }

    /// Returns the key after all rows of the generation.
    pub(super) fn end(self) -> (u16, u32, &'static [u8]) {
        // The number cannot overflow: see `GenerationNumbers::next`.
        (self.group.0, self.number.saturating_add(1), &[])
    }
}

/// The highest generation number so far.
pub(super) struct GenerationNumbers(AtomicU32);

impl GenerationNumbers {
    pub(super) fn after(newest: u32) -> Self {
        Self(newest.into())
    }

    /// Returns a new generation.
    pub(super) fn next(&self, group: GroupId) -> Generation {
        // Numbers cannot run out: there is one for each received snapshot, each group that is opened for the first time, each copy
        // after a split, and each reader.
        Generation { group, number: self.0.fetch_add(1, Ordering::Relaxed).saturating_add(1) }
    }
}

pub(super) fn get(view: &RowsView, of: Generation, key: &[u8]) -> Result<Option<Bytes>, redb::Error> {
    let Some(row) = view.get(of.key(key))? else { return Ok(None) };
    Ok(Some(Bytes::copy_from_slice(value(of, key, row.value())?)))
}

/// Checks a row and returns its value.
pub(super) fn value<'a>(
    of: Generation,
    key: &[u8],
    (checksum, value): (u64, &'a [u8]),
) -> Result<&'a [u8], StorageError> {
    Place::Row(of, key).check(checksum, &[], value)?;
    Ok(value)
}

/// Returns the rows of some buckets after a key, up to about `bytes_max` bytes, and the last key if more rows may follow. Rows
/// that were [preserved](preserve) are returned as they were.
pub(super) fn read_after(
    view: &RowsView,
    (of, buckets): (Generation, Buckets),
    preserved: Generation,
    after: Option<&[u8]>,
    bytes_max: usize,
) -> Result<(RowBatchBuilder, Option<Vec<u8>>), redb::Error> {
    let first = after.map_or_else(Vec::new, key_after);
    let mut now = Cursor::up_from(view, of, &first)?;
    let mut before = Cursor::up_from(view, preserved, &first)?;
    now.advance()?;
    before.advance()?;

    let mut batch = RowBatch::builder();
    while let Some(key) = now.row().into_iter().chain(before.row()).map(Row::key).min().map(<[u8]>::to_vec) {
        let has_key = |row: &&Row| row.key() == key;
        let value = match before.row().filter(has_key) {
            Some(was) => was.value().strip_prefix(&[EXISTS]),
            None => now.row().map(Row::value),
        };
        if let Some(value) = value
            && owns(buckets, &key)
        {
            batch.push(&key, value)?;
        }

        for cursor in [&mut now, &mut before] {
            if cursor.row().filter(has_key).is_some() {
                cursor.advance()?;
            }
        }
        if batch.bytes() >= bytes_max {
            return Ok((batch, Some(key)));
        }
    }
    Ok((batch, None))
}

/// Returns the rows of the whole file after an address. They have at least `bytes_min` bytes, unless they are the last ones.
pub(super) fn of_all_groups(
    read: &ReadTransaction,
    after: Option<&RowAddress>,
    bytes_min: usize,
) -> Result<Vec<AddressedRow>, redb::Error> {
    let first = after.map_or(Bound::Unbounded, |(of, key)| Bound::Excluded(of.key(key)));
    let mut rows: Vec<AddressedRow> = Vec::new();
    let mut bytes = 0;
    for row in read.open_table(ROWS)?.range((first, Bound::Unbounded))? {
        let (key, row) = row?;
        let (group, number, key) = key.value();
        let of = Generation { group: GroupId(group), number };
        // Otherwise the caller could go round in a circle.
        let previous = rows.last().map(|(address, _)| address).or(after);
        if previous.is_some_and(|(before, before_key)| before.key(before_key) >= of.key(key)) {
            return Err(out_of_place(of.key(key)).into());
        }

        let row = ((of, key.to_vec()), Some(Bytes::copy_from_slice(value(of, key, row.value())?)));
        bytes += size_of_row(&row);
        rows.push(row);
        if bytes >= bytes_min {
            break;
        }
    }
    Ok(rows)
}

pub(super) fn size_of_row(((_, key), value): &AddressedRow) -> usize {
    key.len() + value.as_ref().map_or(0, Bytes::len)
}

/// Calls `show` for each row of some buckets, in the order of the keys.
pub(super) fn each(
    read: &ReadTransaction,
    (of, buckets): (Generation, Buckets),
    mut show: impl FnMut(&[u8], &[u8]),
) -> Result<(), redb::Error> {
    let view = read.open_table(ROWS)?;
    let mut cursor = Cursor::up_from(&view, of, &[])?;
    while let Some(row) = cursor.advance()? {
        if owns(buckets, row.key()) {
            show(row.key(), row.value());
        }
    }
    Ok(())
}

/// Offers `scan` the rows of a generation that it covers, except for those that have changed since.
pub(super) fn scan(
    view: &RowsView,
    of: Generation,
    scan: &mut KeyScan,
    has_changed: &dyn Fn(&[u8]) -> bool,
) -> Result<(), redb::Error> {
    let mut bytes = 0;
    let mut cursor = Cursor::up_from(view, of, scan.start())?;
    while let Some(row) = cursor.advance_if(|key| scan.covers(key))? {
        let key = row.key();
        if bytes >= SCAN_BYTES {
            scan.end_before(key);
            break;
        }
        bytes += key.len() + row.value().len();
        if !has_changed(key) {
            scan.offer(key, row.value());
        }
    }
    Ok(())
}

/// Offers `scan` the rows of a generation in its range. Those of other buckets count as removed rows.
pub(super) fn range(
    view: &RowsView,
    (of, buckets): (Generation, Buckets),
    scan: &mut RangeScan,
) -> Result<(), redb::Error> {
    let span = scan.next_layer();
    if span.is_empty() {
        return Ok(());
    }
    let mut cursor = match scan.direction() {
        Direction::Up => Cursor::up_from(view, of, &span.from)?,
        Direction::Down => Cursor::down_from(view, of, span.until.as_deref())?,
    };
    if scan.is_counting() {
        return Ok(cursor.visit_keys(|key| span.contains(key) && scan.offer(key, owns(buckets, key).then_some(&[])))?);
    }
    while let Some(row) = cursor.advance_if(|key| span.contains(key))? {
        if !scan.offer(row.key(), owns(buckets, row.key()).then(|| row.value())) {
            break;
        }
    }
    Ok(())
}

/// Returns the generations of these groups that have rows.
pub(super) fn generations(
    rows: &impl ReadableTable<RowKey, RowValue>,
    groups: RangeInclusive<GroupId>,
) -> Result<Vec<Generation>, StorageError> {
    let (mut found, mut from) = (Vec::new(), (groups.start().0, 0));
    while let Some(row) = rows.range((from.0, from.1, &[][..])..)?.next() {
        let (key, row) = row?;
        let (group, number, key) = key.value();
        let of = Generation { group: GroupId(group), number };
        // A damaged key would name a generation without an owner, and its sweep would remove the row.
        value(of, key, row.value())?;
        // A damaged inner page would lead to the same generation without end.
        if (group, number) < from {
            return Err(out_of_place(of.key(key)));
        }

        if group > groups.end().0 {
            break;
        }
        found.push(of);
        from = (group, number.saturating_add(1));
    }
    Ok(found)
}

/// Returns the size of the value that the row had.
pub(super) fn put(
    rows: &mut RowsTable<'_>,
    of: Generation,
    key: &[u8],
    value: &[u8],
) -> Result<Option<usize>, StorageError> {
    Ok(rows.insert(of.key(key), (Place::Row(of, key).checksum(&[], value), value))?.map(|old| old.value().1.len()))
}

/// Copies a row of `of` to the generation `preserved`, or records there that the row does not exist. Does nothing if that was
/// done before.
pub(super) fn preserve(
    rows: &mut RowsTable<'_>,
    of: Generation,
    preserved: Generation,
    key: &[u8],
) -> Result<(), StorageError> {
    if rows.get(preserved.key(key))?.is_some() {
        return Ok(());
    }
    let was = match rows.get(of.key(key))? {
        Some(row) => [&[EXISTS], value(of, key, row.value())?].concat(),
        None => Vec::new(),
    };
    put(rows, preserved, key, &was).map(drop)
}

/// Puts or deletes a row that may exist. Returns the size of the value that it had.
pub(super) fn change(
    rows: &mut RowsTable<'_>,
    of: Generation,
    key: &[u8],
    value: Option<&[u8]>,
) -> Result<Option<usize>, StorageError> {
    match value {
        Some(value) => put(rows, of, key, value),
        None => delete(rows, of, key),
    }
}

/// Returns the size of the value that the row had.
fn delete(rows: &mut RowsTable<'_>, of: Generation, key: &[u8]) -> Result<Option<usize>, StorageError> {
    Ok(rows.remove(of.key(key))?.map(|old| old.value().1.len()))
}

/// Appends about `bytes_max` bytes of a generation, from a key on, to the copies that have their buckets. Returns the next key if there are
/// more.
pub(super) fn copy(
    rows: &mut RowsTable<'_>,
    (of, from): (Generation, &[u8]),
    bytes_max: usize,
    copies: &[RowCopy],
    added: &dyn Fn(Generation, &[u8]),
) -> Result<Option<Vec<u8>>, StorageError> {
    let mut copy_of_bucket = [None; BUCKETS as usize];
    for (position, copy) in copies.iter().enumerate() {
        copy_of_bucket[usize::from(copy.buckets.first)..usize::from(copy.buckets.end)].fill(Some(position));
    }
    let mut found = vec![Vec::new(); copies.len()];
    let next = visit_part(rows, (of, from), bytes_max, &mut |key, value| {
        if let Some(position) = copy_of_bucket[usize::from(bucket_of_key(key))] {
            found[position].push((key.to_vec(), value.to_vec()));
        }
    })?;

    for (RowCopy { target, .. }, found) in copies.iter().zip(found) {
        // A cursor fills its pages, while `insert` would leave them half empty.
        let mut end = rows.lower_bound_mut(Bound::Included(target.end()))?;
        for (key, value) in &found {
            added(*target, key);
            let row = (Place::Row(*target, key).checksum(&[], value), &**value);
            match end.insert_before(target.key(key), row) {
                Ok(()) => {}
                Err(CursorError::Storage(why)) => return Err(why),
                Err(_) => return Err(out_of_place(of.key(key))),
            }
        }
        end.close()?;
    }
    Ok(next)
}

/// Removes about `bytes_max` bytes of a generation from a key on, except for the rows whose buckets have a bit in `kept`. Returns the next
/// key if there are more.
pub(super) fn sweep(
    rows: &mut RowsTable<'_>,
    (of, from): (Generation, &[u8]),
    bytes_max: usize,
    kept: u128,
    removed: &dyn Fn(&[u8]),
) -> Result<Option<Vec<u8>>, StorageError> {
    // This checks the rows. One with a damaged key may only seem to have no owner.
    let until = visit_part(rows, (of, from), bytes_max, &mut |_, _| {})?;
    let end = until.as_deref().map_or(of.end(), |until| of.key(until));
    rows.retain_in(of.key(from)..end, |(.., key), _| {
        let is_kept = kept >> bucket_of_key(key) & 1 == 1;
        if !is_kept {
            removed(key);
        }
        is_kept
    })?;
    Ok(until)
}

/// Checks and visits about `bytes_max` bytes of a generation from a key on. Returns the next key if more rows follow.
pub(super) fn visit_part(
    rows: &impl ReadableTable<RowKey, RowValue>,
    (of, from): (Generation, &[u8]),
    bytes_max: usize,
    visit: &mut dyn FnMut(&[u8], &[u8]),
) -> Result<Option<Vec<u8>>, StorageError> {
    let mut bytes = 0;
    for row in rows.range(of.key(from)..of.end())? {
        let (key, row) = row?;
        let (_, _, key) = key.value();
        if key < from {
            return Err(out_of_place(of.key(key)));
        }
        if bytes >= bytes_max {
            return Ok(Some(key.to_vec()));
        }
        let value = value(of, key, row.value())?;
        bytes += key.len() + value.len();
        visit(key, value);
    }
    Ok(None)
}

/// Ends a loop that would not end otherwise. An earlier release can have copied a damaged key into a page with a valid checksum.
fn out_of_place((group, _, key): (u16, u32, &[u8])) -> StorageError {
    StorageError::Corrupted(format!("the rows of group {group} around \"{}\" are out of place", key.escape_ascii()))
}
