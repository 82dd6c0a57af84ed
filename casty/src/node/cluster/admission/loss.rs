//! Notices which nodes have lost their state for good, and ends a cluster that has lost all of it.
//!
//! A node without a `data_dir` forgets everything when its process ends. When it has returned, it says so
//! until it is admitted. The other nodes then know that its earlier incarnation is lost. A node that is only unreachable is not
//! lost, so a partition never ends a cluster.
//!
//! If half of the voters of a group are lost, the others continue (see `raft/engine/stand_in.rs`). If more of them are lost, the
//! meta group can never decide anything again, not even to admit the nodes that have returned. If no other group has a majority
//! either, a node that remained tells the others, and all of them end. Started again, they found a new cluster.
//!
//! The returned nodes end as soon as they are told, and then no longer say that they have returned. So an admitted node, which decides
//! for itself, remembers the lost nodes until the meta group has a leader. It also counts a node as lost that has said that it ends.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::base::{CollectTree, GroupId, NodeId, NodeKey, StableMap};
use crate::entity::allocation::Placement;
use crate::net::Member;
use crate::node::cluster::meta::Topology;

/// How long the message of a returned node counts. The node repeats it every second.
const RETURNED_MAX: Duration = Duration::from_secs(3);

/// How long a group must have no majority before it counts as lost. By then, a node that has a newer list of voters has been elected.
const CONFIRMED_AFTER: Duration = Duration::from_secs(3);

/// The nodes that have returned without their state.
#[derive(Default)]
pub(super) struct Returned {
    /// The nodes that are not admitted yet, and when they last said that they have no state.
    nodes: Mutex<StableMap<NodeKey, Instant>>,
    /// Since when no group has had a majority.
    lost_since: Mutex<Option<Instant>>,
    /// The nodes that have been lost at any time since the meta group last had a leader.
    remembered: Mutex<BTreeSet<NodeKey>>,
}

impl Returned {
    /// Records that a node has returned without its state.
    pub(super) fn add(&self, node: NodeKey) {
        let mut returned = self.nodes.lock();
        returned.retain(|_, said| said.elapsed() <= RETURNED_MAX);
        returned.insert(node, Instant::now());
    }

    fn has(&self, node: NodeKey) -> bool {
        self.nodes.lock().get(&node).is_some_and(|said| said.elapsed() <= RETURNED_MAX)
    }

    /// Returns the nodes that have lost their state for good: a later incarnation of them is among the `members` and has returned without
    /// the state, or the cluster has admitted one.
    pub(super) fn lost(&self, topology: &Topology, members: Vec<Member>) -> BTreeSet<NodeKey> {
        let returned = members.into_iter().filter(|member| self.has(member.key));
        let returned: BTreeMap<NodeId, u64> = returned.map(|member| (member.id, member.incarnation)).collect_tree();
        let is_later = |id: &NodeId, before: u64| returned.get(id).is_some_and(|now| *now > before);
        let lost = topology.nodes().iter().filter(|(_, entry)| is_later(&entry.id, entry.incarnation));
        // A group still has the vote of a replaced node until it has changed its voters.
        let before = topology.placements().values().flat_map(|placement| &placement.before);
        let replaced = before.filter(|node| !topology.nodes().contains_key(node));
        lost.map(|(node, _)| *node).chain(replaced.copied()).collect_tree()
    }

    /// Remembers that these nodes are lost, and returns all that are remembered.
    pub(super) fn remember(&self, lost: impl IntoIterator<Item = NodeKey>) -> BTreeSet<NodeKey> {
        let mut remembered = self.remembered.lock();
        remembered.extend(lost);
        remembered.clone()
    }

    /// Forgets every sign that the state is lost.
    pub(super) fn forget(&self) {
        self.remembered.lock().clear();
        *self.lost_since.lock() = None;
    }

    /// Returns whether the state has looked lost for long enough. `is_lost` tells whether it does now.
    pub(super) fn is_confirmed(&self, is_lost: bool) -> bool {
        let mut since = self.lost_since.lock();
        *since = is_lost.then(|| since.unwrap_or_else(Instant::now));
        since.is_some_and(|since| since.elapsed() >= CONFIRMED_AFTER)
    }
}

/// The groups and nodes as this node sees them.
#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    pub(super) lost: &'a BTreeSet<NodeKey>,
    /// Returns the voters of a group of which this node has a replica, according to its log: one set, or two while they change.
    pub(super) voters: &'a dyn Fn(GroupId) -> Option<Vec<BTreeSet<NodeKey>>>,
    /// Returns whether a node is reachable now.
    pub(super) reaches: &'a dyn Fn(NodeKey) -> bool,
}

/// Returns whether the meta group and all other groups have lost their majority.
pub(super) fn is_lost(topology: &Topology, view: &View<'_>) -> bool {
    let begun = topology.placements().iter().filter(|(group, _)| topology.has_begun(**group));
    !begun.into_iter().any(|(group, placement)| may_live(*group, placement, view))
}

/// Returns whether a group may still have a majority.
fn may_live(group: GroupId, placement: &Placement, view: &View<'_>) -> bool {
    let lives = |voters: &mut dyn Iterator<Item = &NodeKey>| {
        let (all, gone) =
            voters.fold((0, 0), |(all, gone), voter| (all + 1, gone + usize::from(view.lost.contains(voter))));
        all > 0 && gone * 2 <= all
    };
    if placement.is_settled() {
        return lives(&mut placement.replicas.iter());
    }
    // The group changes its voters. Another node may know that it has completed the change.
    let mut others = placement.replicas.iter().chain(&placement.before).filter(|node| !view.lost.contains(*node));
    // A replica that has received no entry yet knows no voters.
    match (view.voters)(group).filter(|sets| !sets.iter().all(BTreeSet::is_empty)) {
        Some(sets) if others.all(|node| (view.reaches)(*node)) => sets.iter().all(|voters| lives(&mut voters.iter())),
        _ => lives(&mut placement.replicas.iter()) || lives(&mut placement.before.iter()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::Role;
    use crate::node::cluster::bootstrap::{Charter, Founder, Terms};
    use crate::node::cluster::meta::{Command, Verdict};

    fn topology(nodes: usize) -> Topology {
        let founder = |number| Founder { id: format!("n{number}").into(), incarnation: 5 };
        let founders = (0..nodes).map(founder).collect();
        Topology::founded(&Charter::new(founders, Terms { size: nodes, groups: 1, replicas: 3 }))
    }

    fn key(number: usize) -> NodeKey {
        NodeKey::new(&format!("n{number}").into(), 5)
    }

    fn lost(topology: &Topology, lost: &[usize]) -> bool {
        let lost = lost.iter().map(|number| key(*number)).collect();
        is_lost(topology, &View { lost: &lost, voters: &|_| None, reaches: &|_| true })
    }

    #[test]
    fn a_cluster_is_lost_with_the_majority_of_its_nodes() {
        let three = topology(3);
        assert!(!lost(&three, &[]) && !lost(&three, &[0]));
        assert!(lost(&three, &[0, 2]) && lost(&three, &[0, 1, 2]));
        assert!(!lost(&topology(2), &[0]), "the other half continues");
    }

    #[test]
    fn a_cluster_is_not_lost_while_any_group_has_a_majority() {
        let mut topology = topology(6);
        assert!(!lost(&topology, &[0, 1, 2]), "the group on nodes 3, 4 and 5 lives");
        assert!(lost(&topology, &[0, 1, 2, 3, 4]));
        let replicas = [5, 4, 3].map(key).to_vec();
        assert_eq!(topology.apply(Command::Place { group: GroupId(1), epoch: 0, replicas }), Verdict::Agreed);
        assert!(!lost(&topology, &[0, 1, 2]));
    }

    #[test]
    fn a_returned_node_does_not_count_before_it_votes() {
        let mut topology = topology(3);
        let returned = Member::new("n1".into(), 6, "h:1", Role::Replica);
        assert_eq!(topology.apply(Command::Admit(returned)), Verdict::Agreed);
        let lost = [1, 2].map(key).into();
        let before = |_| Some(vec![[0, 1, 2].map(key).into()]);
        let view = View { lost: &lost, voters: &before, reaches: &|_| true };
        assert!(is_lost(&topology, &view), "two of the three voters are lost");
        assert!(!is_lost(&topology, &View { reaches: &|_| false, ..view }), "the returned node may already vote");
        let after: BTreeSet<_> = [key(0), NodeKey::new(&"n1".into(), 6), key(2)].into();
        assert!(!is_lost(&topology, &View { voters: &|_| Some(vec![after.clone()]), ..view }));
        let changing = |_| Some(vec![[0, 1, 2].map(key).into(), after.clone()]);
        assert!(is_lost(&topology, &View { voters: &changing, ..view }), "the change needs a majority of both sets");
    }
}
