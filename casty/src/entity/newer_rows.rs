//! The entities in databases that this node has met in a newer version than its own. A node cannot list the rows of a
//! database, so these are the only ones that its health can count.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;

use super::table::VariantUsers;
use crate::base::{CollectTree, EntityId, GroupId, SmallMap, stable_hash};
use crate::state::Need;

/// The most newer entities that a node counts for each version of a type in a group.
const NEWER_COUNTED_MAX: usize = 1_000;

/// The hashes of the ids by version.
type ByVersion = BTreeMap<u32, BTreeSet<u64>>;

/// The version whose variants each entity uses.
type Needs = BTreeMap<EntityId, u32>;

/// The newer entities by group and entity type.
#[derive(Default)]
pub(crate) struct NewerRows {
    versions: Mutex<SmallMap<(GroupId, u32), ByVersion>>,
    variants: Mutex<SmallMap<(GroupId, u32), Needs>>,
}

impl NewerRows {
    pub(super) fn add(&self, group: GroupId, entity_type: u32, version: u32, id: &EntityId) {
        let mut newer = self.versions.lock();
        let ids = newer.entry((group, entity_type)).or_default().entry(version).or_default();
        if ids.len() < NEWER_COUNTED_MAX {
            ids.insert(stable_hash(id.as_str().as_bytes()));
        }
    }

    /// Notes whether a newer entity uses a new variant.
    pub(super) fn note_need(&self, group: GroupId, entity_type: u32, id: &EntityId, need: Option<Need>) {
        let mut variants = self.variants.lock();
        let needs = variants.entry((group, entity_type)).or_default();
        needs.remove(id);
        if let Some(Need::Variant(version)) = need
            && needs.len() < NEWER_COUNTED_MAX
        {
            needs.insert(id.clone(), version);
        }
    }

    /// Returns the entities that used a new variant when this node last met them.
    pub(crate) fn variant_users(&self, group: GroupId, entity_type: u32) -> VariantUsers {
        let mut users = VariantUsers::default();
        for (id, version) in self.variants.lock().get(&(group, entity_type)).into_iter().flatten() {
            users.entry(*version).or_default().add(id.as_str());
        }
        users
    }

    /// Returns the number of newer entities in each version.
    pub(crate) fn count(&self, group: GroupId, entity_type: u32) -> BTreeMap<u32, u64> {
        let newer = self.versions.lock();
        let versions = newer.get(&(group, entity_type)).into_iter().flatten();
        versions.map(|(version, ids)| (*version, ids.len() as u64)).collect_tree()
    }
}
