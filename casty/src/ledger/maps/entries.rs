//! The stored entries of one entity's maps: those in the overlay, and the rows of the table below them.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::{entry_name, map_name};
use crate::base::{BoxError, RangeScan, RequestId, stable_hash_parts};
use crate::ledger::overlay::Overlay;
use crate::ledger::{GroupView, NoTable, Owner, Space};
use crate::state::StoredEntries;

/// The maps in the entity's fields share this, and read through it without a ledger.
pub(super) struct Entries {
    pub(super) owner: Arc<dyn Owner>,
    pub(super) group: Arc<dyn GroupView>,
    pub(super) overlay: Arc<Mutex<Overlay>>,
    /// The maps that the entity has after its last record.
    pub(super) maps: Mutex<Vec<u64>>,
}

/// The rows of the map are being removed.
#[derive(Debug, thiserror::Error)]
#[error("an earlier handler has moved the map out of its entity")]
struct Dropped;

impl Entries {
    fn check_kept(&self, map: u64) -> Result<(), Dropped> {
        if self.maps.lock().contains(&map) { Ok(()) } else { Err(Dropped) }
    }
}

impl StoredEntries for Entries {
    fn get(&self, map: u64, key: &[u8]) -> Result<Option<Bytes>, BoxError> {
        self.check_kept(map)?;
        let name = entry_name(map, key);
        if let Some(change) = self.overlay.lock().get(Space::Entries, &name) {
            return Ok(change.content().cloned());
        }
        let row = self.group.rows()?.row(self.group.entity_type(), self.owner.id(), Space::Entries, &name)?;
        Ok(row.map(|row| row.content))
    }

    fn scan(&self, map: u64, scan: &mut RangeScan) -> Result<(), BoxError> {
        self.check_kept(map)?;
        let prefix = map_name(map);
        let names = scan.next_layer().within(&prefix);
        let overlay = self.overlay.lock();
        let changes = overlay.range(Space::Entries, &names);
        scan.offer_all(changes.map(|(name, change)| (&name[prefix.len()..], change.content().map(|entry| &**entry))));
        // The table may read a disk.
        drop(overlay);
        Ok(self.group.rows()?.scan(self.group.entity_type(), self.owner.id(), Space::Entries, &prefix, scan)?)
    }

    fn has_moved(&self) -> bool {
        matches!(self.group.rows(), Err(NoTable::NotLeading))
    }

    fn running_handler(&self) -> Option<RequestId> {
        Some(self.owner.request())
    }

    fn owner_hash(&self) -> u64 {
        let cluster = self.group.cluster_id().to_le_bytes();
        let owner = self.owner.id().as_str().as_bytes();
        match self.group.loss_term() {
            // The cursors of earlier releases have no term.
            0 => stable_hash_parts(&[&cluster, owner]),
            term => stable_hash_parts(&[&cluster, owner, &term.to_le_bytes()]),
        }
    }
}
