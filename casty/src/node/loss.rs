//! Notices which nodes have lost their state for good, and ends a cluster that has lost all of it.
//!
//! A node without a `data_dir` forgets everything when its process ends. When it has returned, it [says so](ControlMessage::Returned)
//! until it is admitted. The other nodes then know that its earlier incarnation is lost. A node that is only unreachable is not
//! lost, so a partition never ends a cluster.
//!
//! If half of the voters of a group are lost, the others continue (see `raft/engine/stand_in.rs`). If more of them are lost, the
//! meta group can never decide anything again, not even to admit the nodes that have returned. If no other group has a majority
//! either, a node that remained [tells](ControlMessage::StateLost) the returned ones, and all of them end. Started again, they found
//! a new cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::NotReady;
use super::bootstrap::Charter;
use super::control::ControlMessage;
use super::inner::Inner;
use super::meta::Topology;
use crate::base::{CollectTree, GroupId, NodeId, NodeKey, StableMap};
use crate::entity::allocation::Placement;

/// How long the message of a returned node counts. The node repeats it every second.
const RETURNED_MAX: Duration = Duration::from_secs(3);

/// How long a node tells the others that the state is lost before it ends. They must hear it from a node that has had the state.
const FAREWELL: Duration = Duration::from_secs(1);

/// How often it tells them.
const FAREWELL_PERIOD: Duration = Duration::from_millis(200);

/// How long a group must have no majority before it counts as lost. By then, a node that has a newer list of voters has been elected.
const CONFIRMED_AFTER: Duration = Duration::from_secs(3);

/// The nodes that have returned without their state.
#[derive(Default)]
pub(super) struct Returned {
    /// The nodes that are not admitted yet, and when they last said that they have no state.
    nodes: Mutex<StableMap<NodeKey, Instant>>,
    /// Since when no group has had a majority.
    lost_since: Mutex<Option<Instant>>,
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

    /// Returns whether the state has looked lost for long enough. `is_lost` tells whether it does now.
    fn is_confirmed(&self, is_lost: bool) -> bool {
        let mut since = self.lost_since.lock();
        *since = is_lost.then(|| since.unwrap_or_else(Instant::now));
        since.is_some_and(|since| since.elapsed() >= CONFIRMED_AFTER)
    }
}

impl Inner {
    /// Says that this node has returned without its state, or looks for others that have. Called at regular intervals.
    pub(super) fn check_loss(self: &Arc<Self>) {
        let (Some(charter), Some(topology)) = (self.charter(), self.topology()) else { return };
        let in_memory = !self.record.outlives_process();
        if !topology.nodes().contains_key(&self.me) {
            if in_memory {
                self.control_all_newer(&ControlMessage::Returned { cluster_id: charter.cluster_id() });
            }
            return;
        }
        let lost = self.update_lost(&topology);
        if !in_memory || self.state_lost.load(Ordering::Acquire) {
            return;
        }
        let voters = |group| self.host.group(group).map(|group| group.voter_sets());
        let reaches = |node| node == self.me || self.links.reaches(node);
        let view = View { lost: &lost, voters: &voters, reaches: &reaches };
        let has_leader = self.router.leader(GroupId::META).is_some();
        if self.returned.is_confirmed(!has_leader && is_lost(&topology, &view)) {
            self.end_lost_cluster(charter, lost.len());
        }
    }

    /// Handles the message of a node that has returned without its state.
    pub(super) fn has_returned(&self, node: NodeKey, cluster_id: u64) {
        if self.links.is_ours(cluster_id) {
            self.returned.add(node);
            if let Some(topology) = self.topology() {
                self.update_lost(&topology);
            }
        }
    }

    /// Finds the nodes that have lost their state for good, and tells the consensus groups. A later incarnation of them has returned
    /// without the state, or the cluster has admitted one.
    pub(super) fn update_lost(&self, topology: &Topology) -> BTreeSet<NodeKey> {
        let members = self.links.cluster().map(|cluster| cluster.members()).unwrap_or_default();
        let returned = members.into_iter().filter(|member| self.returned.has(member.key));
        let returned: BTreeMap<NodeId, u64> = returned.map(|member| (member.id, member.incarnation)).collect_tree();
        let is_later = |id: &NodeId, before: u64| returned.get(id).is_some_and(|now| *now > before);
        let lost = topology.nodes().iter().filter(|(_, entry)| is_later(&entry.id, entry.incarnation));
        // A group still has the vote of a replaced node until it has changed its voters.
        let before = topology.placements().values().flat_map(|placement| &placement.before);
        let replaced = before.filter(|node| !topology.nodes().contains_key(node));
        let lost: BTreeSet<_> = lost.map(|(node, _)| *node).chain(replaced.copied()).collect_tree();
        self.links.set_lost(lost.clone());
        lost
    }

    /// Ends this node and all that have returned without their state.
    fn end_lost_cluster(self: &Arc<Self>, charter: Charter, returned: usize) {
        tracing::error!(
            returned,
            "THE STATE OF THE CLUSTER IS LOST: a majority of its nodes kept it in memory only, and their processes have ended; the \
             nodes stop, and found a new cluster when they are started again. With a `data_dir`, state survives this"
        );
        // From now on, no node hears of this cluster from here.
        self.state_lost.store(true, Ordering::Release);
        let inner = self.clone();
        self.spawn(async move {
            let (lost, begun) = (ControlMessage::StateLost { cluster_id: charter.cluster_id() }, Instant::now());
            while begun.elapsed() < FAREWELL {
                inner.control_all_newer(&lost);
                sleep(FAREWELL_PERIOD).await;
            }
            inner.end(NotReady::StateLost);
        });
    }

    /// Handles the message of a node that has had the state of this cluster and knows that it is lost. A node that has state itself
    /// finds out on its own.
    pub(super) fn hear_of_loss(self: &Arc<Self>, cluster_id: u64) {
        let admitted = self.topology().is_some_and(|topology| topology.nodes().contains_key(&self.me));
        if self.links.is_ours(cluster_id) && !admitted && !self.record.outlives_process() {
            self.end(NotReady::StateLost);
        }
    }

    /// Sends a control frame to every other member whose release knows it.
    pub(super) fn control_all_newer(&self, control: &ControlMessage) {
        for member in self.links.cluster().map(|cluster| cluster.members()).unwrap_or_default() {
            if member.key != self.me && self.common_level(member.key).is_some() {
                self.control(member.key, control);
            }
        }
    }
}

/// The groups and nodes as this node sees them.
#[derive(Clone, Copy)]
struct View<'a> {
    lost: &'a BTreeSet<NodeKey>,
    /// Returns the voters of a group of which this node has a replica, according to its log: one set, or two while they change.
    voters: &'a dyn Fn(GroupId) -> Option<Vec<BTreeSet<NodeKey>>>,
    /// Returns whether a node is reachable now.
    reaches: &'a dyn Fn(NodeKey) -> bool,
}

/// Returns whether the meta group and all other groups have lost their majority.
fn is_lost(topology: &Topology, view: &View<'_>) -> bool {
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
    match (view.voters)(group) {
        Some(sets) if others.all(|node| (view.reaches)(*node)) => sets.iter().all(|voters| lives(&mut voters.iter())),
        _ => lives(&mut placement.replicas.iter()) || lives(&mut placement.before.iter()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::{Member, Role};
    use crate::node::bootstrap::{Founder, Terms};
    use crate::node::meta::{Command, Verdict};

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
