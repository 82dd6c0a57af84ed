//! The size of a table's rows in the file, which decides when its group splits.
//!
//! Each snapshot stores it, so that a start reads no rows. It is counted by bucket, so that both halves of a split know theirs.

use std::sync::Arc;

use parking_lot::Mutex;
use redb::{ReadTransaction, StorageError, Table};

use super::checksum::Place;
use super::tables::{NODE, SnapshotPlace, level_in};
use crate::base::{BUCKETS, Buckets, GroupId, Level};
use crate::storage::bucket::bucket_of_key;

/// The bytes of the keys and values in each bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Sizes([u64; BUCKETS as usize]);

/// The sizes of a table, which the writer keeps current. They are `None` until the rows of a snapshot without sizes are measured.
pub(super) type SharedSizes = Arc<Mutex<Option<Sizes>>>;

impl Sizes {
    pub(super) const EMPTY: Self = Self([0; BUCKETS as usize]);

    /// Counts the change of a row, given the length of its value before and after. A row that does not exist has none.
    pub(super) fn count(&mut self, key: &[u8], before: Option<usize>, after: Option<usize>) {
        let of_row = |value: Option<usize>| value.map_or(0, |bytes| (key.len() + bytes) as u64);
        let size = &mut self.0[usize::from(bucket_of_key(key))];
        // A measurement may have missed a row that was written meanwhile.
        *size = (*size + of_row(after)).saturating_sub(of_row(before));
    }

    pub(super) fn sum(&self, buckets: Buckets) -> u64 {
        self.0[usize::from(buckets.first)..usize::from(buckets.end)].iter().sum()
    }

    /// Returns the sizes that were stored with a snapshot.
    pub(super) fn read(
        read: &ReadTransaction,
        group: GroupId,
        snapshot: SnapshotPlace,
    ) -> Result<Option<Self>, redb::Error> {
        let row = read.open_table(NODE)?.get_owned(&*key_of(group))?;
        Ok(row.and_then(|row| Self::decode(row.value(), group, snapshot)))
    }

    /// Stores the sizes of a snapshot, if the level of the file allows it.
    pub(super) fn write(
        &self,
        node: &mut Table<'_, &'static str, &'static [u8]>,
        group: GroupId,
        snapshot: SnapshotPlace,
    ) -> Result<(), StorageError> {
        if level_in(node)?.is_some_and(|(level, _)| level >= Level::TABLE_SIZES) {
            node.insert(&*key_of(group), &*self.encode(group, snapshot))?;
        }
        Ok(())
    }

    pub(super) fn encode(&self, group: GroupId, snapshot: SnapshotPlace) -> Vec<u8> {
        let bytes: Vec<u8> = self.0.iter().flat_map(|size| size.to_le_bytes()).collect();
        [&checksum(group, snapshot, &bytes).to_le_bytes()[..], &bytes].concat()
    }

    /// Returns `None` if the row is damaged, or belongs to another snapshot. The table is then measured again.
    pub(super) fn decode(row: &[u8], group: GroupId, snapshot: SnapshotPlace) -> Option<Self> {
        let (stored, bytes) = row.split_first_chunk()?;
        if u64::from_le_bytes(*stored) != checksum(group, snapshot, bytes) {
            return None;
        }
        let mut sizes = Self::EMPTY;
        for (size, bytes) in sizes.0.iter_mut().zip(bytes.as_chunks().0) {
            *size = u64::from_le_bytes(*bytes);
        }
        Some(sizes)
    }
}

/// Returns the key of a group's sizes in [`NODE`].
pub(super) fn key_of(group: GroupId) -> String {
    format!("sizes {}", group.0)
}

fn checksum(group: GroupId, SnapshotPlace { through, generation, .. }: SnapshotPlace, bytes: &[u8]) -> u64 {
    Place::Node(&key_of(group)).checksum(&[through.term, through.index, generation.number.into()], bytes)
}
