//! The entities in databases that this node has met in a newer version than its own. A node cannot list the rows of a
//! database, so these are the only ones that its health can count.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;

use crate::base::{EntityId, GroupId, stable_hash};

/// The most newer entities that a node counts for each version of a type in a group.
const NEWER_COUNTED_MAX: usize = 1_000;

/// The hashes of the ids by version.
type ByVersion = BTreeMap<u32, BTreeSet<u64>>;

/// The newer entities by group and entity type.
#[derive(Default)]
pub(crate) struct NewerRows(Mutex<BTreeMap<(GroupId, u32), ByVersion>>);

impl NewerRows {
    pub(super) fn add(&self, group: GroupId, entity_type: u32, version: u32, id: &EntityId) {
        let mut newer = self.0.lock();
        let ids = newer.entry((group, entity_type)).or_default().entry(version).or_default();
        if ids.len() < NEWER_COUNTED_MAX {
            ids.insert(stable_hash(id.as_str().as_bytes()));
        }
    }

    /// Returns the number of newer entities in each version.
    pub(crate) fn count(&self, group: GroupId, entity_type: u32) -> BTreeMap<u32, u64> {
        let newer = self.0.lock();
        let versions = newer.get(&(group, entity_type)).into_iter().flatten();
        versions.map(|(version, ids)| (*version, ids.len() as u64)).collect()
    }
}
