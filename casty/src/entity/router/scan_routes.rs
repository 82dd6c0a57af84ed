//! Keeps the two values that address a scan. Finding them takes hundreds of hashes.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::base::{CollectTree, EntityId, GroupId, StableMap};
use crate::codec::tag;
use crate::entity::shard::{group_of, id_in, slot_of};

/// It has one entry for each entity type that was scanned, and one for each bucket at which a group of that type begins.
#[derive(Default)]
pub(in crate::entity) struct ScanRoutes {
    families: Mutex<StableMap<Layout, Arc<BTreeSet<GroupId>>>>,
    ids: Mutex<StableMap<(u32, u8), EntityId>>,
}

#[derive(PartialEq, Eq, Hash)]
struct Layout {
    entity_type: u32,
    shards: u32,
    families: u16,
}

impl ScanRoutes {
    /// Returns the families that have shards of a type.
    pub(in crate::entity) fn families(&self, name: &str, shards: u32, families: u16) -> Arc<BTreeSet<GroupId>> {
        let find = || Arc::new((0..shards).map(|shard| group_of(slot_of(name, shard), families)).collect_tree());
        self.families.lock().entry(Layout { entity_type: tag(name), shards, families }).or_insert_with(find).clone()
    }

    /// Returns an id in a bucket, for a request to the group that has the bucket.
    pub(in crate::entity) fn id_in(&self, entity_type: u32, bucket: u8) -> EntityId {
        self.ids.lock().entry((entity_type, bucket)).or_insert_with(|| id_in(entity_type, bucket)).clone()
    }
}
