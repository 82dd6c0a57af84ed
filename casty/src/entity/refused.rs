//! The entities in databases that this node has refused, because they are stored in a newer version. A node cannot list the rows of a
//! database, so these are the only ones that its health can count.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;

use crate::base::{EntityId, GroupId, stable_hash};

/// The most refused entities that a node counts for each version of a type in a group.
const REFUSED_COUNTED_MAX: usize = 1_000;

/// The hashes of the ids by version.
type ByVersion = BTreeMap<u32, BTreeSet<u64>>;

/// The refused entities by group and entity type.
#[derive(Default)]
pub(crate) struct Refused(Mutex<BTreeMap<(GroupId, u32), ByVersion>>);

impl Refused {
    pub(super) fn add(&self, group: GroupId, entity_type: u32, version: u32, id: &EntityId) {
        let mut refused = self.0.lock();
        let ids = refused.entry((group, entity_type)).or_default().entry(version).or_default();
        if ids.len() < REFUSED_COUNTED_MAX {
            ids.insert(stable_hash(id.as_str().as_bytes()));
        }
    }

    /// Returns the number of refused entities in each version.
    pub(crate) fn count(&self, group: GroupId, entity_type: u32) -> BTreeMap<u32, u64> {
        let refused = self.0.lock();
        let versions = refused.get(&(group, entity_type)).into_iter().flatten();
        versions.map(|(version, ids)| (*version, ids.len() as u64)).collect()
    }
}
