//! The replicated state of one group: a table of byte keys and byte values.

use std::any::Any;
use std::io;

use bytes::Bytes;

use super::{Flushed, KeyScan, RowBatch};
use crate::base::RangeScan;

/// One change of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change<'a> {
    /// Sets the value of a key, whether the row existed or not.
    Put(&'a [u8], &'a [u8]),
    /// Deletes the row of a key, if it existed.
    Delete(&'a [u8]),
}

/// The table of one group. The group's state machine writes it, and others may read it at the same time.
pub trait StateStore: Send + Sync + 'static {
    /// Returns the value of a key. This may read a disk and block while it does.
    ///
    /// # Errors
    ///
    /// Returns an error if the store has failed. [`Stores::failure`](super::Stores::failure) then stops the node, and requests
    /// that need the row wait for another node. A store that can continue after damage to a single row returns
    /// [`InvalidData`](io::ErrorKind::InvalidData) for that row. [`DiskStores`](super::DiskStores) cannot: damage fails it.
    fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>>;

    /// Returns whether reads have had to wait for a disk lately. Rows are then read ahead, several at a time and on other threads.
    #[doc(hidden)]
    fn reads_slowly(&self) -> bool {
        false
    }

    /// Returns whether [`get`](Self::get) needs no disk for this key.
    #[doc(hidden)]
    fn is_in_memory(&self, _key: &[u8]) -> bool {
        true
    }

    /// Applies all changes of a batch, in order. A reader sees either none or all of them.
    fn write(&self, batch: &[Change<'_>]) -> io::Result<()>;

    /// Changes the value of a key. `change` is called once, unless the row cannot be read. It gets the value, which is empty if there is
    /// no row, and returns whether it has changed it. The default uses [`get`](Self::get) and [`write`](Self::write), which copy the value.
    fn update(&self, key: &[u8], change: &mut dyn FnMut(&mut Vec<u8>) -> bool) -> io::Result<()> {
        let mut value = self.get(key)?.map_or_else(Vec::new, Vec::from);
        if change(&mut value) { self.write(&[Change::Put(key, &value)]) } else { Ok(()) }
    }

    /// Offers `scan` at least the rows that it covers. A row that changes meanwhile may be offered as it was before or after. This may
    /// take milliseconds, and delays writes only briefly. The default fails.
    fn scan(&self, _scan: &mut KeyScan) -> io::Result<()> {
        Err(io::Error::new(io::ErrorKind::Unsupported, "this store cannot list its rows"))
    }

    /// Offers `scan` the rows of its range, whose keys are ordered ones. The same holds as for [`scan`](Self::scan).
    fn range(&self, _scan: &mut RangeScan) -> io::Result<()> {
        Err(io::Error::new(io::ErrorKind::Unsupported, "this store cannot read a range of its rows"))
    }

    /// Returns the current rows, while the table continues to change. The time that this takes does not depend on the number of
    /// rows.
    fn freeze(&self) -> io::Result<FrozenRows>;

    /// Starts a set of rows that will replace all rows of the table.
    fn stage(&self) -> io::Result<Box<dyn StagedRows>>;

    /// Returns whether the table implements [`split_off`](Self::split_off). Otherwise its group never splits.
    fn can_split(&self) -> bool {
        false
    }

    /// Gives up the rows of the buckets from `end` on. A table in memory returns them, and a table on a disk leaves them for
    /// [`Stores::split`](super::Stores::split). The time that this takes does not depend on the number of rows.
    fn split_off(&self, _end: u8) -> Option<Box<dyn StateStore>> {
        None
    }

    /// Returns whether the keys and values have more than about this many bytes. The first call may read all of them from a disk.
    fn is_larger_than(&self, _bytes: u64) -> io::Result<bool> {
        Ok(false)
    }

    /// Returns all current rows, to compare tables. It does not change the table.
    #[cfg(any(test, feature = "sim-core"))]
    #[doc(hidden)]
    fn all_rows(&self) -> io::Result<RowBatch> {
        match self.freeze()? {
            FrozenRows::Here(mut rows) => rows.read(usize::MAX),
            FrozenRows::Unsaved(_) => Err(io::Error::other("the rows are not in memory")),
        }
    }

    /// Returns the size in bytes of the changes since the last [`freeze`](Self::freeze), if the store holds changes in memory
    /// until a snapshot saves them. Returns 0 if the store keeps all rows in memory anyway.
    fn unsaved_bytes(&self) -> u64 {
        0
    }
}

/// All rows of a table at one point in time.
pub enum FrozenRows {
    /// The rows can be read directly.
    Here(Box<dyn RowReader>),
    /// The rows must be passed to [`SnapshotStore::save`](super::SnapshotStore::save) of the same group, which knows the type in
    /// the box. This must happen before the table is frozen again. When the snapshot is durable, the rows can be read from it.
    Unsaved(Box<dyn Any + Send>),
}

impl FrozenRows {
    /// Returns a reader of the rows, without saving them. The table must not be frozen again before this returns. This may wait for a
    /// write to the disk.
    pub(crate) fn into_reader(self) -> io::Result<Box<dyn RowReader>> {
        match self {
            Self::Here(rows) => Ok(rows),
            Self::Unsaved(rows) => super::disk::read_unsaved(rows),
        }
    }
}

/// Reads all rows of a table at one point in time, in batches. Each row is returned once.
pub trait RowReader: Send + 'static {
    /// Returns the next rows. The batch ends with the row that reaches `bytes_max`, and it is empty after the last row.
    ///
    /// This may read a disk, so do not call it on a thread that must not block.
    fn read(&mut self, bytes_max: usize) -> io::Result<RowBatch>;
}

/// Rows that will replace those of a table. The table keeps its own rows until [`adopt`](Self::adopt), and dropping the staged
/// rows discards them.
pub trait StagedRows: Send + 'static {
    /// Returns whether all staged rows are held in memory.
    fn in_memory(&self) -> bool;

    /// Adds rows. No call blocks on a disk.
    fn put(&mut self, rows: RowBatch, done: Flushed) -> io::Result<()>;

    /// Replaces all rows of the table with the staged rows. Call this only after [`Flushed`] was called for every
    /// [`put`](Self::put).
    ///
    /// After a restart the store still has the old rows, unless the table was frozen and saved again.
    fn adopt(self: Box<Self>) -> io::Result<()>;
}

/// Lets the function of an [update](StateStore::update) change a value in memory, without copying it.
pub(super) fn update_in_place(value: &mut Box<[u8]>, change: &mut dyn FnMut(&mut Vec<u8>) -> bool) -> bool {
    let mut bytes = std::mem::take(value).into_vec();
    let is_changed = change(&mut bytes);
    *value = bytes.into_boxed_slice();
    is_changed
}
