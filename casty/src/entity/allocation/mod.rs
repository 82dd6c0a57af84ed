//! Assigns groups to nodes. Pure functions of the current nodes and the previous placements.

mod rebalance;
mod zones;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

pub(crate) use self::rebalance::{Layout, Load, NodeStatus, rebalance, short_of_replicas, splits};
pub(crate) use self::zones::Zones;
use crate::base::{CollectTree, GroupId, NodeKey};

/// The placements of all groups, including the meta group.
pub(crate) type Placements = BTreeMap<GroupId, Placement>;

/// The replicas of a group, and the nodes that may still hold replicas from before.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Placement {
    /// The nodes that should vote in the group. The first one should lead it.
    pub(crate) replicas: Vec<NodeKey>,
    /// Nodes that held a replica before, until the group has completed the change.
    pub(crate) before: BTreeSet<NodeKey>,
    /// Nodes that no longer belong to the group, but still have to delete their old replica of it. Until then they get no
    /// new replica of the group, because they might delete that one too.
    pub(crate) leaving: BTreeSet<NodeKey>,
    /// Increases with every change, so that late messages about an earlier change can be ignored.
    pub(crate) epoch: u64,
}

impl Placement {
    /// Creates the placement of a new group.
    pub(crate) fn new(replicas: Vec<NodeKey>) -> Self {
        Self { replicas, before: BTreeSet::new(), leaving: BTreeSet::new(), epoch: 0 }
    }

    /// Returns whether the group has completed the change to its current replicas.
    pub(crate) fn is_settled(&self) -> bool {
        self.before.is_empty()
    }

    /// Returns the nodes that have the state of the group. During a change, the new replicas may not have it yet.
    pub(crate) fn holders(&self) -> Vec<NodeKey> {
        if self.is_settled() { self.replicas.clone() } else { self.before.iter().copied().collect() }
    }

    /// Returns whether a node has to keep a replica, because it belongs to the group, or did before a change that is
    /// still in progress.
    pub(crate) fn has(&self, node: NodeKey) -> bool {
        self.replicas.contains(&node) || self.before.contains(&node)
    }

    /// Sets new replicas. If only their order changes, the placement stays settled.
    pub(crate) fn change(&mut self, replicas: Vec<NodeKey>) {
        let same =
            |a: &[NodeKey], b: &[NodeKey]| a.iter().collect_tree::<BTreeSet<NodeKey>>() == b.iter().collect_tree();
        if !same(&self.replicas, &replicas) || !self.is_settled() {
            self.before.extend(&self.replicas);
        }
        self.replicas = replicas;
        self.epoch += 1;
    }
}

/// Returns the replicas of a data group when the cluster is bootstrapped: `replicas` of the `nodes`, starting with the
/// preferred leader.
///
/// Groups are assigned round-robin, so that all nodes lead equally many groups.
pub(crate) fn replicas_of(group: GroupId, nodes: &[NodeKey], replicas: usize) -> Vec<NodeKey> {
    let first = usize::from(group.0).saturating_sub(1);
    (0..replicas.min(nodes.len())).map(|place| nodes[(first + place) % nodes.len()]).collect()
}

/// The most votes in the meta group.
const META_VOTES_MAX: usize = 5;

/// Returns how many of `nodes` nodes vote in the meta group: the largest odd number up to five. Of two nodes both
/// vote.
pub(crate) fn meta_votes(nodes: usize) -> usize {
    match nodes {
        0..=2 => nodes,
        more => (more - 1 + more % 2).min(META_VOTES_MAX),
    }
}

/// Returns the placements of all groups when the cluster is bootstrapped.
pub(crate) fn initial_placements(nodes: &[NodeKey], groups: u16, replicas: usize) -> Placements {
    let meta = nodes[..meta_votes(nodes.len())].to_vec();
    let data = (1..=groups).map(GroupId).map(|group| (group, replicas_of(group, nodes, replicas)));
    let all = std::iter::once((GroupId::META, meta)).chain(data);
    all.map(|(group, replicas)| (group, Placement::new(replicas))).collect_tree()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(count: u64) -> Vec<NodeKey> {
        (0..count).map(NodeKey).collect()
    }

    #[test]
    fn all_nodes_lead_equally_many_groups() {
        for count in 1..=7 {
            let nodes = nodes(count);
            let mut led = vec![0; nodes.len()];
            for group in 1..=(4 * count as u16) {
                let replicas = replicas_of(GroupId(group), &nodes, 3);
                assert_eq!(replicas.len(), nodes.len().min(3));
                led[replicas[0].0 as usize] += 1;
            }
            assert!(led.iter().all(|led| *led == 4), "{count} nodes: {led:?}");
        }
    }

    #[test]
    fn a_node_holds_at_most_one_replica_of_a_group() {
        let replicas = replicas_of(GroupId(6), &nodes(5), 5);
        let mut once = replicas.clone();
        once.sort();
        once.dedup();
        assert_eq!(once.len(), 5, "{replicas:?}");
    }

    #[test]
    fn votes_are_odd_and_at_most_five() {
        let votes: Vec<usize> = (1..=9).map(meta_votes).collect();
        assert_eq!(votes, [1, 2, 3, 3, 5, 5, 5, 5, 5]);
    }

    #[test]
    fn previous_replicas_are_kept_until_the_change_has_settled() {
        let mut placement = Placement::new(nodes(3));
        placement.change(vec![NodeKey(2), NodeKey(0), NodeKey(1)]);
        assert!(placement.is_settled(), "only the order has changed");
        placement.change(vec![NodeKey(0), NodeKey(1), NodeKey(3)]);
        placement.change(vec![NodeKey(0), NodeKey(1), NodeKey(4)]);
        assert!(!placement.is_settled());
        assert!((0..5).all(|node| placement.has(NodeKey(node))), "{placement:?}");
    }
}
