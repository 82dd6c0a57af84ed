//! Reads the table of a group in a file that no node uses.

use std::io;
use std::sync::Arc;

use bytes::Bytes;

use super::OfflineFile;
use super::rows::{self, Generation, RowsView};
use super::tables;
use crate::base::{Buckets, GroupId, RangeScan};
use crate::storage::bucket::owns;
use crate::storage::{Change, FrozenRows, KeyScan, StagedRows, StateStore};

/// The rows of a group as of its snapshot. They cannot be changed.
struct OfflineTable {
    file: Arc<OfflineFile>,
    /// After a split, the generation also has the rows of other groups, so each read keeps to these buckets.
    place: (Generation, Buckets),
}

impl OfflineFile {
    /// Returns the table of a group as of its snapshot, if it has one.
    pub(crate) fn table(self: &Arc<Self>, group: GroupId) -> io::Result<Option<Box<dyn StateStore>>> {
        let place = self.store.read(|read| tables::snapshot_place(read, group))?;
        Ok(place.map(|place| Box::new(OfflineTable { file: self.clone(), place: place.rows() }) as _))
    }
}

impl OfflineTable {
    fn read<T>(&self, read: impl FnOnce(&RowsView) -> Result<T, redb::Error>) -> io::Result<T> {
        Ok(self.file.store.read_rows(read)?)
    }
}

impl StateStore for OfflineTable {
    fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>> {
        if !owns(self.place.1, key) {
            return Ok(None);
        }
        self.read(|view| rows::get(view, self.place.0, key))
    }

    fn scan(&self, scan: &mut KeyScan) -> io::Result<()> {
        scan.restrict(self.place.1);
        self.read(|view| rows::scan(view, self.place.0, scan, &|_| false))
    }

    fn range(&self, scan: &mut RangeScan) -> io::Result<()> {
        self.read(|view| rows::range(view, self.place, scan))
    }

    fn write(&self, _: &[Change<'_>]) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn freeze(&self) -> io::Result<FrozenRows> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn stage(&self) -> io::Result<Box<dyn StagedRows>> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
}
