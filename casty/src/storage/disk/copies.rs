//! Copies a file, or single groups of it.

use redb::{Database, Key, KeyRange, ReadTransaction, ReadableTable, TableDefinition, Value};

use super::changes::Tables;
use super::point_in_time::Moments;
use super::rows::{Generation, ROWS, read_after};
use super::synced_journal::Backlog;
use super::tables::{self, ENTRIES, FORGOTTEN, NODE, PARTS, PURGED, SNAPSHOTS, VOTES};
use super::work::Work;
use crate::base::GroupId;

/// The number of rows that are copied in one transaction.
const ROWS_AT_ONCE: usize = 4_096;

/// The size of the rows of a table that are copied in one transaction.
const BYTES_AT_ONCE: usize = 4 << 20;

/// Copies everything, as of one point in time. The source file can be written at the same time.
pub(super) fn whole(read: &ReadTransaction, backlog: &Backlog, to: &Database) -> Result<(), redb::Error> {
    all_but_rows(read, to)?;
    copy(read, to, ROWS, ..)?;
    let write = to.begin_write()?;
    Tables::open(&write, &Moments::default())?.append_all(backlog)?;
    // The copy needs no journal.
    tables::begin_next_epoch(&write, false)?;
    Ok(write.commit()?)
}

/// Copies the logs, the votes, the heads of the snapshots, and the data of the node itself.
pub(super) fn all_but_rows(read: &ReadTransaction, to: &Database) -> Result<(), redb::Error> {
    copy(read, to, NODE, ..)?;
    copy(read, to, ENTRIES, ..)?;
    copy(read, to, PURGED, ..)?;
    copy(read, to, VOTES, ..)?;
    if tables::forgotten(read)?.is_some() {
        copy(read, to, FORGOTTEN, ..)?;
    }
    copy(read, to, SNAPSHOTS, ..)?;
    copy(read, to, PARTS, ..)
}

/// Copies a group, for a node that has never had a log of the group.
pub(super) fn group(read: &ReadTransaction, to: &Database, group: GroupId) -> Result<(), redb::Error> {
    let GroupId(id) = group;
    copy(read, to, ENTRIES, (id, 0)..=(id, u64::MAX))?;
    copy(read, to, PURGED, id..=id)?;
    copy(read, to, VOTES, id..=id)?;
    let Some((snapshot, place)) = tables::read_snapshot(read, group)? else { return Ok(()) };
    // Groups that share a generation may come from different files, so each gets one of its own.
    let (own, none) = (Generation { group, ..place.generation }, Generation { group, number: 0 });
    let (view, moments, mut after) = (read.open_table(ROWS)?, Moments::default(), None);
    loop {
        let (write, (batch, last)) =
            (to.begin_write()?, read_after(&view, place.rows(), none, after.as_deref(), BYTES_AT_ONCE)?);
        let mut tables = Tables::open(&write, &moments)?;
        tables.apply(&Work::Stage(own, batch.build()))?;
        if last.is_none() {
            tables.put_snapshot(group, &snapshot, (own, place.buckets))?;
        }
        drop(tables);
        write.commit()?;
        after = last;
        if after.is_none() {
            return Ok(());
        }
    }
}

fn copy<K: Key + 'static, V: Value + 'static>(
    read: &ReadTransaction,
    to: &Database,
    table: TableDefinition<'_, K, V>,
    range: impl KeyRange<K>,
) -> Result<(), redb::Error> {
    let from = read.open_table(table)?;
    let mut rows = from.range(range)?.peekable();
    // An empty table has to be created, too.
    loop {
        let write = to.begin_write()?;
        let mut copy = write.open_table(table)?;
        for row in rows.by_ref().take(ROWS_AT_ONCE) {
            let (key, value) = row?;
            copy.insert(key.value(), value.value())?;
        }
        drop(copy);
        write.commit()?;
        if rows.peek().is_none() {
            return Ok(());
        }
    }
}
