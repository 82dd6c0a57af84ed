//! The weights of the data groups.

use std::collections::BTreeSet;

use crate::base::{BUCKETS, Buckets, GroupId, NodeKey, SharedSort, StableMap};

/// Until the first split, each family counts as this many entities more. So a few entities move no groups.
const FIRST_BALLAST: f64 = 100.0;

/// Afterwards, each family counts as this part of an average one more. So an idle cluster keeps its placements.
const LATER_BALLAST: f64 = 0.01;

/// The facts about a running cluster that the meta group does not store.
#[derive(Clone, Debug, Default)]
pub(crate) struct Load {
    /// The estimated entities of each family. Without them, all families are equal.
    pub(crate) entities: Vec<f64>,
    /// The known leaders. They send the copies.
    pub(crate) leaders: StableMap<GroupId, NodeKey>,
    pub(crate) may_split: bool,
    /// The nodes that lead only if no other one can. They have no share of the leaderships.
    pub(crate) avoiding: BTreeSet<NodeKey>,
    /// The replicas that nodes have lately given up. Evening the load does not copy a group back to such a node.
    pub(crate) given_up: Vec<(GroupId, NodeKey)>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Weight {
    pub(super) buckets: Buckets,
    pub(super) entities: f64,
    /// The entities with their ballast. It is above zero.
    pub(super) load: f64,
}

impl Load {
    pub(super) fn weights(&self, mut groups: Vec<GroupId>) -> StableMap<GroupId, Weight> {
        let average = self.entities.iter().sum::<f64>() / self.entities.len().max(1) as f64;
        let has_split = groups.iter().any(|group| group.is_child());
        let ballast = if has_split && average > 0.0 { LATER_BALLAST * average } else { FIRST_BALLAST };
        groups.shared_sort_by_key(|group| (group.family(), group.first()));
        let weight = |(place, group): (usize, &GroupId)| {
            let end = groups.get(place + 1).filter(|next| next.follows(*group)).map_or(BUCKETS, |next| next.first());
            let (buckets, family) =
                (group.until(end), self.entities.get(usize::from(group.family().0) - 1).copied().unwrap_or(0.0));
            (*group, Weight { buckets, entities: family * buckets.share(), load: (family + ballast) * buckets.share() })
        };
        groups.iter().enumerate().map(weight).collect()
    }
}
