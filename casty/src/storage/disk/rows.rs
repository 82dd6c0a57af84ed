//! The table rows in the file.

use std::ops::{Bound, RangeInclusive};

use bytes::Bytes;
use redb::{AccessGuard, Range, ReadOnlyTable, ReadTransaction, ReadableTable, StorageError, Table, TableDefinition};

use super::checksum::Place;
use crate::base::{Buckets, Direction, GroupId, RangeScan};
use crate::storage::bucket::{bucket_of_key, owns};
use crate::storage::{KeyScan, RowBatch, RowBatchBuilder};

/// The rows of all groups and their checksums, by group, generation and key.
pub(super) const ROWS: TableDefinition<'_, RowKey, RowValue> = TableDefinition::new("rows");

/// The first byte of a preserved row that existed. The preserved value of a row that did not exist is empty.
const EXISTS: u8 = 1;

type RowKey = (u16, u32, &'static [u8]);
type RowValue = (u64, &'static [u8]);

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
/// When a group splits, both halves keep its generation. They write the rows of different buckets, and skip the others when they read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Generation {
    pub(super) group: GroupId,
    pub(super) number: u32,
}

impl Generation {
    fn key(self, key: &[u8]) -> (u16, u32, &[u8]) {
        (self.group.0, self.number, key)
    }

    /// Returns the key after all rows of the generation.
    fn end(self) -> (u16, u32, &'static [u8]) {
        // The number cannot overflow: see `Writer::new_generation`.
        (self.group.0, self.number.saturating_add(1), &[])
    }
}

pub(super) fn get(view: &RowsView, of: Generation, key: &[u8]) -> Result<Option<Bytes>, redb::Error> {
    let Some(row) = view.get(of.key(key))? else { return Ok(None) };
    Ok(Some(Bytes::copy_from_slice(value(of, key, row.value())?)))
}

/// Checks a row and returns its value.
fn value<'a>(of: Generation, key: &[u8], (checksum, value): (u64, &'a [u8])) -> Result<&'a [u8], StorageError> {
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
    let (mut now, mut before) = (Cursor::after(view, of, after)?, Cursor::after(view, preserved, after)?);
    let mut batch = RowBatch::builder();
    while let Some(key) = now.key().into_iter().chain(before.key()).min().map(<[u8]>::to_vec) {
        match (before.take(&key)?, now.take(&key)?) {
            _ if !owns(buckets, &key) => {}
            (Some(was), _) => {
                if let Some(value) = value(preserved, &key, was.value())?.strip_prefix(&[EXISTS]) {
                    batch.push(&key, value)?;
                }
            }
            (None, Some(row)) => batch.push(&key, value(of, &key, row.value())?)?,
            (None, None) => {}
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
    let mut rows = Vec::new();
    let mut bytes = 0;
    for row in read.open_table(ROWS)?.range((first, Bound::Unbounded))? {
        let (key, row) = row?;
        let (group, number, key) = key.value();
        let of = Generation { group: GroupId(group), number };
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

/// A position in the rows of a generation.
struct Cursor {
    rows: Range<'static, RowKey, RowValue>,
    next: Option<(AccessGuard<'static, RowKey>, AccessGuard<'static, RowValue>)>,
}

impl Cursor {
    /// Returns a cursor before the first row after a key.
    fn after(view: &RowsView, of: Generation, key: Option<&[u8]>) -> Result<Self, StorageError> {
        let first = key.map_or(Bound::Included(of.key(&[])), |key| Bound::Excluded(of.key(key)));
        let mut rows = view.range((first, Bound::Excluded(of.end())))?;
        let next = rows.next().transpose()?;
        Ok(Self { rows, next })
    }

    /// Returns the key of the next row.
    fn key(&self) -> Option<&[u8]> {
        self.next.as_ref().map(|(key, _)| key.value().2)
    }

    /// Returns the value of the next row and moves on, if the row has this key.
    fn take(&mut self, key: &[u8]) -> Result<Option<AccessGuard<'static, RowValue>>, StorageError> {
        if self.key() != Some(key) {
            return Ok(None);
        }
        let row = std::mem::replace(&mut self.next, self.rows.next().transpose()?);
        Ok(row.map(|(_, row)| row))
    }
}

/// Calls `show` for each row of some buckets, in the order of the keys.
pub(super) fn each(
    read: &ReadTransaction,
    (of, buckets): (Generation, Buckets),
    mut show: impl FnMut(&[u8], &[u8]),
) -> Result<(), redb::Error> {
    for row in read.open_table(ROWS)?.range(of.key(&[])..of.end())? {
        let (key, row) = row?;
        let (_, _, key) = key.value();
        if owns(buckets, key) {
            show(key, value(of, key, row.value())?);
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
    for row in view.range(of.key(scan.start())..of.end())? {
        let (key, row) = row?;
        let ((_, _, key), row) = (key.value(), row.value());
        if !scan.covers(key) {
            break;
        }
        if bytes >= SCAN_BYTES {
            scan.end_before(key);
            break;
        }
        bytes += key.len() + row.1.len();
        if !has_changed(key) {
            scan.offer(key, value(of, key, row)?);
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
    let end = span.until.as_deref().map_or(of.end(), |until| of.key(until));
    let mut rows = view.range(of.key(&span.from)..end)?;
    while let Some(row) = if scan.direction() == Direction::Up { rows.next() } else { rows.next_back() } {
        let (key, row) = row?;
        let (_, _, key) = key.value();
        let value = owns(buckets, key).then(|| value(of, key, row.value())).transpose()?;
        if !scan.offer(key, value) {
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
        let (group, number, _) = row?.0.value();
        if group > groups.end().0 {
            break;
        }
        found.push(Generation { group: GroupId(group), number });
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

/// Returns the size of the value that the row had.
pub(super) fn delete(rows: &mut RowsTable<'_>, of: Generation, key: &[u8]) -> Result<Option<usize>, StorageError> {
    Ok(rows.remove(of.key(key))?.map(|old| old.value().1.len()))
}

/// Removes some of the rows of a generation from a key on, except for those whose buckets have a bit in `kept`. Returns the next key if
/// there are more.
pub(super) fn sweep(
    rows: &mut RowsTable<'_>,
    of: Generation,
    from: &[u8],
    kept: u128,
    removed: &dyn Fn(&[u8]),
) -> Result<Option<Vec<u8>>, StorageError> {
    let until = sweep_end(rows, of, from)?;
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

/// Returns the key before which a [`sweep`] from `from` ends, if more rows follow.
pub(super) fn sweep_end(
    rows: &impl ReadableTable<RowKey, RowValue>,
    of: Generation,
    from: &[u8],
) -> Result<Option<Vec<u8>>, StorageError> {
    let mut bytes = 0;
    for row in rows.range(of.key(from)..of.end())? {
        let (key, value) = row?;
        if bytes >= SWEEP_BYTES {
            return Ok(Some(key.value().2.to_vec()));
        }
        bytes += key.value().2.len() + value.value().1.len();
    }
    Ok(None)
}
