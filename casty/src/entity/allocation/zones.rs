//! The zones of the nodes, over which the replicas of each group are spread.

use super::meta_votes;
use crate::base::{NodeKey, SmallMap, StableMap};

/// The zones of the nodes. All nodes without a zone are together in one that has no name.
#[derive(Clone, Debug, Default)]
pub(crate) struct Zones(StableMap<NodeKey, String>);

impl Zones {
    /// Records the zone of a node. A node with a `data_dir` may restart with another one.
    pub(crate) fn learn(&mut self, node: NodeKey, zone: &str) {
        zone.clone_into(self.0.entry(node).or_default());
    }

    /// Forgets all nodes except these.
    pub(crate) fn keep(&mut self, nodes: impl Fn(NodeKey) -> bool) {
        self.0.retain(|node, _| nodes(*node));
    }

    fn of(&self, node: NodeKey) -> &str {
        self.0.get(&node).map_or("", String::as_str)
    }

    /// Returns how many of the nodes `among` are in the zone of `node`.
    pub(super) fn count(&self, node: NodeKey, among: &[NodeKey]) -> usize {
        let zone = self.of(node);
        among.iter().filter(|other| self.of(**other) == zone).count()
    }

    /// Returns how many of these nodes should vote in the meta group or in the group of a state machine: as many as [`meta_votes`]
    /// permits, but not so many that a single zone has to hold a majority. If every number has this problem, the zones do not
    /// matter.
    pub(crate) fn votes(&self, nodes: &[NodeKey]) -> usize {
        let mut sizes = SmallMap::<&str, usize>::new();
        nodes.iter().for_each(|node| *sizes.entry(self.of(*node)).or_default() += 1);
        let survives = |votes: &usize| {
            let minority = (votes - 1) / 2;
            sizes.values().map(|size| *size.min(&minority)).sum::<usize>() >= *votes
        };
        let most = meta_votes(nodes.len());
        (3..=most).rev().step_by(2).find(survives).unwrap_or(most)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_can_get_a_zone_in_a_rolling_restart() {
        let mut zones = Zones::default();
        zones.learn(NodeKey(1), "");
        zones.learn(NodeKey(1), "a");
        assert_eq!(zones.of(NodeKey(1)), "a");
    }

    #[test]
    fn no_zone_has_a_majority_of_the_votes_if_that_is_possible() {
        let votes = |sizes: &[u64]| {
            let (mut zones, mut nodes) = (Zones::default(), Vec::new());
            for (zone, size) in (0..).zip(sizes) {
                for number in 0..*size {
                    nodes.push(NodeKey(10 * zone + number));
                    zones.learn(NodeKey(10 * zone + number), &zone.to_string());
                }
            }
            zones.votes(&nodes)
        };
        assert_eq!([votes(&[1, 1, 1]), votes(&[2, 1, 1]), votes(&[2, 2, 1]), votes(&[3, 3, 3])], [3, 3, 5, 5]);
        assert_eq!([votes(&[3, 1, 1]), votes(&[9, 1, 1])], [3, 3], "five votes would give one zone a majority");
        assert_eq!([votes(&[5]), votes(&[3, 3]), votes(&[1, 1]), votes(&[1])], [5, 5, 2, 1], "there are too few zones");
    }
}
