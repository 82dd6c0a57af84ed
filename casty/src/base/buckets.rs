//! How groups share entities after splits. Stored data depends on this arithmetic, so it must never change.
//!
//! Each group of a new cluster is a *family*, whose entities fall into 128 *buckets*. A group owns a range of the buckets of one
//! family. Its id says where the range begins, and the next id of the family says where it ends. So the set of ids is the map. The set
//! only grows, and nodes may learn the ids in any order.

use super::{GroupId, stable_hash};

/// The number of buckets in a family.
pub(crate) const BUCKETS: u8 = 128;

/// Set in the ids of groups that were split off. The next eight bits have the family, and the last seven the first bucket.
const CHILD: u16 = 0x8000;

/// The buckets `first..end` of a family.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Buckets {
    pub(crate) first: u8,
    pub(crate) end: u8,
}

/// The family and the bucket of an entity. They never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Home {
    pub(crate) family: GroupId,
    pub(crate) bucket: u8,
}

/// Returns the bucket of an entity.
pub(crate) fn bucket_of(entity_type: u32, entity: &str) -> u8 {
    let (tag, mut short) = (entity_type.to_be_bytes(), [0; 64]);
    let Some(key) = short.get_mut(..tag.len() + entity.len()) else {
        return bucket_of_name(&[&tag, entity.as_bytes()].concat());
    };
    key[..tag.len()].copy_from_slice(&tag);
    key[tag.len()..].copy_from_slice(entity.as_bytes());
    bucket_of_name(key)
}

/// Returns the bucket of an entity from the tag of its type, big endian, followed by its id.
pub(crate) fn bucket_of_name(name: &[u8]) -> u8 {
    (stable_hash(name) % u64::from(BUCKETS)) as u8
}

impl Buckets {
    pub(crate) const ALL: Self = Self { first: 0, end: BUCKETS };

    pub(crate) fn has(self, bucket: u8) -> bool {
        self.first <= bucket && bucket < self.end
    }

    /// Returns whether an entity is in these buckets. A group that has never split computes no hash.
    pub(crate) fn has_entity(self, entity_type: u32, entity: &str) -> bool {
        self == Self::ALL || self.has(bucket_of(entity_type, entity))
    }

    /// Returns the first bucket of the upper half, unless there is only one bucket.
    pub(crate) fn middle(self) -> Option<u8> {
        Some(self.first.midpoint(self.end)).filter(|middle| *middle > self.first)
    }

    /// Returns the part of a family that these buckets are.
    pub(crate) fn share(self) -> f64 {
        f64::from(self.end - self.first) / f64::from(BUCKETS)
    }

    /// Returns one bit for each bucket.
    pub(crate) fn mask(self) -> u128 {
        (self.first..self.end).map(|bucket| 1 << bucket).sum()
    }
}

impl Default for Buckets {
    fn default() -> Self {
        Self::ALL
    }
}

impl GroupId {
    /// Returns whether this group was split off another one.
    pub(crate) fn is_child(self) -> bool {
        self.0 & CHILD != 0
    }

    /// Returns whether this group has entities, in a cluster with this many families.
    pub(crate) fn is_data(self, families: u16) -> bool {
        (1..=families).contains(&self.family().0) && self.is_child() == (self.first() > 0)
    }

    /// Returns the group from which this one descends, or this group itself.
    pub(crate) fn family(self) -> Self {
        if self.is_child() { Self((self.0 >> 7 & 0xff) + 1) } else { self }
    }

    /// Returns the first bucket of a data group.
    pub(crate) fn first(self) -> u8 {
        if self.is_child() { self.0 as u8 % BUCKETS } else { 0 }
    }

    /// Returns the buckets of a data group that ends before `end`.
    pub(crate) fn until(self, end: u8) -> Buckets {
        Buckets { first: self.first(), end }
    }

    /// Returns the group of the same family that begins at a bucket. Families above 256 have no ids for children.
    pub(crate) fn at(self, first: u8) -> Option<Self> {
        if first == 0 {
            return Some(self.family());
        }
        let family = u8::try_from(self.family().0.checked_sub(1)?).ok().filter(|_| first < BUCKETS)?;
        Some(Self(CHILD | u16::from(family) << 7 | u16::from(first)))
    }

    /// Returns whether this group is of the same family as `other`, and begins after it.
    pub(crate) fn follows(self, other: Self) -> bool {
        self.family() == other.family() && self.first() > other.first()
    }

    /// Returns the buckets of a data group in a cluster with these groups.
    pub(crate) fn buckets_among(self, groups: impl IntoIterator<Item = Self>) -> Buckets {
        self.until(groups.into_iter().filter(|other| other.follows(self)).map(Self::first).min().unwrap_or(BUCKETS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_and_the_ids_of_children_never_change() {
        assert_eq!(bucket_of(7, "ann"), 0x52);
        let long = "a".repeat(100);
        assert_eq!(bucket_of(7, &long), bucket_of_name(&[&[0, 0, 0, 7], long.as_bytes()].concat()));
        assert_eq!([0, 64, 128].map(|first| GroupId(3).at(first)), [Some(GroupId(3)), Some(GroupId(0x8140)), None]);
        assert_eq!([0, 256, 257].map(|family| GroupId(family).at(127)), [None, Some(GroupId(0xffff)), None]);
        assert_eq!((GroupId(0x8140).family(), GroupId(0x8140).first()), (GroupId(3), 64));
    }

    #[test]
    fn the_ids_say_which_buckets_a_group_has() {
        let groups = [0, 1, 2, 0x8040, 0x8020, 0x8090].map(GroupId);
        let buckets = groups.map(|group| group.buckets_among(groups)).map(|it| (it.first, it.end));
        assert_eq!(buckets[1..], [(0, 32), (0, 16), (64, 128), (32, 64), (16, 128)]);
        let is_data = [0, 2, 3, 0x8090, 0x8080, 0x8110].map(|id| GroupId(id).is_data(2));
        assert_eq!(is_data, [false, true, false, true, false, false]);
        assert_eq!([Buckets::ALL.middle(), Buckets { first: 5, end: 6 }.middle()], [Some(64), None]);
    }
}
