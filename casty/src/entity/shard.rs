//! Entity -> shard -> slot -> family, as pure arithmetic. Stored data depends on it, so it must never change.

use crate::base::{EntityId, GroupId, Home, bucket_of, stable_hash, stable_hash_parts};
use crate::codec::tag;

/// The number of slots, which all entity types share. A slot always belongs to the same one of the groups with which
/// the cluster was founded. When that group splits, its entities are divided by their ids.
pub const SLOTS: u32 = 4096;

/// The number of data groups for each founder of a cluster whose groups may not be able to split: one of its founders runs casty 0.1.0,
/// or has `level_max(0)`. Other clusters start with [fewer groups](crate::cluster::NodeConfig::groups).
pub(crate) const GROUPS_PER_NODE: usize = 4;

/// Returns the shard of an entity, in `0..shards`.
pub fn shard_of(entity: &str, shards: u32) -> u32 {
    (stable_hash(entity.as_bytes()) % u64::from(shards.max(1))) as u32
}

/// Returns the slot of a shard, in `0..SLOTS`.
pub fn slot_of(entity_type: &str, shard: u32) -> u32 {
    (stable_hash_parts(&[entity_type.as_bytes(), &shard.to_le_bytes()]) % u64::from(SLOTS)) as u32
}

/// Returns the family of a slot, in a cluster that was founded with `groups` data groups.
pub(crate) fn group_of(slot: u32, groups: u16) -> GroupId {
    GroupId(1 + (slot % u32::from(groups.max(1))) as u16)
}

/// Returns the family and the bucket of an entity in this shard.
pub(crate) fn home_of(entity_type: &str, shard: u32, entity: &str, families: u16) -> Home {
    Home { family: group_of(slot_of(entity_type, shard), families), bucket: bucket_of(tag(entity_type), entity) }
}

/// Returns an id in a bucket, for a request to the group that has the bucket.
pub(super) fn id_in(entity_type: u32, bucket: u8) -> EntityId {
    let mut ids = (0_u64..).map(|number| number.to_string());
    ids.find(|id| bucket_of(entity_type, id) == bucket).unwrap_or_default().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_place_of_an_entity_never_changes() {
        // Literals, so that the test notices a salted or changed hash.
        assert_eq!(shard_of("user-1", 100), 57);
        assert_eq!(slot_of("account", 57), 2000);
        assert_eq!(group_of(2000, 12), GroupId(9));
    }

    #[test]
    fn entities_spread_over_all_groups() {
        let mut seen = std::collections::HashSet::new();
        for n in 0..1000 {
            seen.insert(group_of(slot_of("account", shard_of(&format!("user-{n}"), 100)), 12));
        }
        assert_eq!(seen.len(), 12);
    }
}
