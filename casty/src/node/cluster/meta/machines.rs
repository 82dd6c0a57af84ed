//! The state machines of the cluster, the nodes that have each of them, and when each machine begins.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::topology::{Stay, Topology};
use crate::base::{GroupId, Level, NodeKey};
use crate::entity::allocation::{Placement, Zones, meta_votes};
use crate::net::Role;

/// A state machine, and the nodes that have it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Offered {
    pub(super) group: GroupId,
    /// The nodes that have the machine, each with the number of its latest attempt to start it.
    pub(super) nodes: BTreeMap<NodeKey, u64>,
    /// Whether the machine has begun: a leader of its group has reported that the group works. Before that, nothing was applied,
    /// and the machine can move to another group.
    pub(super) begun: bool,
}

/// The largest number of state machines in a cluster.
pub(crate) const MACHINES_MAX: usize = 64;

impl Topology {
    /// Returns the group of a state machine. The group has a placement once enough nodes have the machine.
    pub(crate) fn machine(&self, name: &str) -> Option<GroupId> {
        self.machines.get(name).map(|offered| offered.group)
    }

    /// Returns the state machines that have begun, each with its group.
    pub(crate) fn begun_machines(&self) -> impl Iterator<Item = (&str, GroupId)> {
        let begun = self.machines.iter().filter(|(_, offered)| offered.begun);
        begun.map(|(name, offered)| (name.as_str(), offered.group))
    }

    /// Returns the name of a state machine that a node has offered, and that has not begun.
    pub(crate) fn machine_awaited_by(&self, node: NodeKey) -> Option<&str> {
        let mut machines = self.machines.iter();
        machines.find(|(_, offered)| !offered.begun && offered.nodes.contains_key(&node)).map(|(name, _)| name.as_str())
    }

    /// Returns whether the offer of a node is of this attempt or a later one.
    pub(crate) fn has_offer(&self, name: &str, node: NodeKey, attempt: u64) -> bool {
        let last = self.machines.get(name).and_then(|offered| offered.nodes.get(&node));
        last.is_some_and(|last| *last >= attempt)
    }

    /// Returns the groups whose state machines were removed, or have moved before they began. No machine gets them again.
    pub(crate) fn former_machine_groups(&self) -> Vec<GroupId> {
        let assigned = (1..=self.machine_groups).map(|number| GroupId(self.groups + number));
        assigned.filter(|group| self.machines.values().all(|offered| offered.group != *group)).collect()
    }

    /// Returns whether a group may be used and moved. Data groups always may, and those of state machines after they have
    /// begun.
    pub(crate) fn has_begun(&self, group: GroupId) -> bool {
        self.machines.values().all(|offered| offered.group != group || offered.begun)
    }

    /// Returns the groups of the state machines, each with the nodes that have the machine.
    pub(crate) fn machines(&self) -> impl Iterator<Item = (GroupId, BTreeSet<NodeKey>)> {
        self.machines.values().map(|offered| (offered.group, offered.nodes.keys().copied().collect()))
    }

    /// Returns whether the group of a state machine has all the voters that a cluster with these zones allows.
    pub(crate) fn has_all_voters(&self, group: GroupId, zones: &Zones) -> bool {
        let replica_nodes = self.nodes.iter().filter(|(_, entry)| entry.role == Role::Replica);
        let votes = zones.votes(&replica_nodes.map(|(node, _)| *node).collect::<Vec<_>>());
        self.has_begun(group)
            && self.placements.get(&group).is_some_and(|at| at.is_settled() && at.replicas.len() >= votes)
    }

    /// Returns the nodes that follow the meta group or the group of a state machine. `None` for a data group.
    pub(crate) fn followers(&self, group: GroupId) -> Option<BTreeSet<NodeKey>> {
        if group == GroupId::META {
            return Some(self.nodes.keys().copied().collect());
        }
        self.machines().find(|(id, _)| *id == group).map(|(_, nodes)| nodes)
    }

    pub(super) fn offer(&mut self, name: String, node: NodeKey, attempt: u64) -> Option<()> {
        self.nodes.get(&node)?;
        if !self.machines.contains_key(&name) {
            if self.machines.len() >= MACHINES_MAX && self.level().number >= Level::ABANDONED_MACHINES {
                self.remove_abandoned_machines();
            }
            if self.machines.len() >= MACHINES_MAX {
                return None;
            }
            let group = self.next_machine_group()?;
            self.machines.insert(name.clone(), Offered { group, nodes: BTreeMap::new(), begun: false });
        }
        let offered = self.machines.get_mut(&name)?;
        offered.nodes.insert(node, attempt);
        if !offered.begun {
            self.place_machine(&name);
        }
        Some(())
    }

    /// Withdraws a node's offer of a machine that has not begun. If `attempt` is set, the offer must come from that attempt.
    pub(super) fn withdraw(&mut self, name: &str, node: NodeKey, attempt: Option<u64>) -> Option<()> {
        let offered = self.machines.get(name).filter(|offered| !offered.begun)?;
        let (group, last) = (offered.group, *offered.nodes.get(&node)?);
        if attempt.is_some_and(|attempt| attempt != last) {
            return None;
        }
        self.machines.get_mut(name)?.nodes.remove(&node);
        if self.placements.get(&group).is_some_and(|placement| placement.has(node)) {
            self.move_machine(name);
        }
        Some(())
    }

    pub(super) fn remove_machine(&mut self, group: GroupId) -> Option<()> {
        self.machines.extract_if(.., |_, offered| offered.group == group).next()?;
        self.placements.remove(&group);
        Some(())
    }

    /// Removes the machines that have not begun, and that no node offers any more.
    fn remove_abandoned_machines(&mut self) {
        for (_, offered) in self.machines.extract_if(.., |_, offered| !offered.begun && offered.nodes.is_empty()) {
            self.placements.remove(&offered.group);
        }
    }

    fn next_machine_group(&mut self) -> Option<GroupId> {
        let number = self.machine_groups.checked_add(1)?;
        let group = self.groups.checked_add(number).map(GroupId).filter(|group| !group.is_child())?;
        self.machine_groups = number;
        Some(group)
    }

    /// Places the group of a machine once a majority of its future voters have offered the machine, because an acknowledged
    /// command must be on a majority. The machine begins later, when the group has a leader.
    fn place_machine(&mut self, name: &str) {
        let votes = meta_votes(self.replica_nodes());
        let Some(offered) = self.machines.get(name) else { return };
        let may_vote = |node: &&NodeKey| {
            self.nodes.get(node).is_some_and(|entry| entry.role == Role::Replica && entry.stay == Stay::Stays)
        };
        let voters: Vec<NodeKey> = offered.nodes.keys().filter(may_vote).copied().collect();
        if voters.len() * 2 > votes {
            self.placements.entry(offered.group).or_insert_with(|| Placement::new(voters));
        }
    }

    /// Withdraws every offer of a node that is leaving or gone, for machines that have not begun. Machines whose group was placed
    /// on the node move to new groups, because the first groups would never be complete.
    pub(super) fn move_machines_off(&mut self, node: NodeKey) {
        self.withdraw_all(node, u64::MAX);
    }

    /// Withdraws a restarted node's offers below this attempt number, for machines that have not begun.
    pub(super) fn withdraw_all(&mut self, node: NodeKey, below: u64) {
        let gone = |offered: &Offered| offered.nodes.get(&node).is_some_and(|attempt| *attempt < below);
        let gone = self.machines.iter().filter(|(_, offered)| !offered.begun && gone(offered));
        for name in gone.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.withdraw(&name, node, None);
        }
    }

    /// Assigns a new group to a machine that has not begun.
    fn move_machine(&mut self, name: &str) {
        let Some(group) = self.next_machine_group() else { return };
        let Some(offered) = self.machines.get_mut(name) else { return };
        self.placements.remove(&offered.group);
        offered.group = group;
        self.place_machine(name);
    }
}

#[cfg(test)]
mod tests {
    use super::super::topology::tests::{founded, key, member, place};
    use super::*;
    use crate::node::cluster::meta::{Command, Verdict};

    #[test]
    fn a_machine_begins_with_a_majority_of_its_voters_and_every_node_that_has_it_follows() {
        let mut topology = founded();
        let offer =
            |topology: &mut Topology, node| topology.apply(Command::Offer { name: "kv".into(), node, attempt: 1 });
        assert_eq!(offer(&mut topology, key("a", 5)), Verdict::Agreed);
        let group = topology.machine("kv").unwrap();
        assert_eq!(
            (group, topology.placements.get(&group)),
            (GroupId(4), None),
            "its number follows those of the data groups"
        );
        offer(&mut topology, key("b", 5));
        let mut voters = vec![key("a", 5), key("b", 5)];
        voters.sort();
        assert_eq!(topology.placements[&group].replicas, voters);
        offer(&mut topology, key("c", 5));
        assert_eq!(topology.followers(group).unwrap().len(), 3);
        assert_eq!(place(&mut topology, 4, vec![key("a", 5)]), Verdict::Overtaken, "the machine has not begun");
        assert_eq!(topology.apply(Command::Settle { group, epoch: 0 }), Verdict::Agreed);
        assert!(topology.has_begun(group));
        topology.apply(Command::Admit(member("c", 6)));
        assert_eq!(topology.followers(group).unwrap().len(), 2, "the new incarnation has not offered the machine");
        assert_eq!(offer(&mut topology, key("stranger", 1)), Verdict::Overtaken);
    }

    #[test]
    fn the_name_of_a_removed_machine_gets_a_new_group() {
        let mut topology = founded();
        let offer = |id| Command::Offer { name: "kv".into(), node: key(id, 5), attempt: 1 };
        topology.apply(offer("a"));
        topology.apply(offer("b"));
        let group = topology.machine("kv").unwrap();
        assert_eq!(topology.apply(Command::RemoveMachine { group: GroupId(1) }), Verdict::Overtaken, "it has entities");
        assert_eq!(topology.apply(Command::RemoveMachine { group }), Verdict::Agreed);
        assert!(!topology.placements.contains_key(&group) && topology.placements.contains_key(&GroupId(1)));
        topology.apply(offer("a"));
        assert_eq!(topology.apply(Command::RemoveMachine { group }), Verdict::Overtaken, "a repetition does no harm");
        assert_eq!((topology.machine("kv"), topology.former_machine_groups()), (Some(GroupId(5)), vec![group]));
    }

    #[test]
    fn a_machine_that_has_not_begun_moves_to_another_group_when_one_of_its_nodes_is_gone() {
        let mut topology = founded();
        let offer =
            |topology: &mut Topology, node| topology.apply(Command::Offer { name: "kv".into(), node, attempt: 1 });
        offer(&mut topology, key("a", 5));
        offer(&mut topology, key("b", 5));
        let first = topology.machine("kv").unwrap();
        topology.apply(Command::Admit(member("a", 6)));
        assert!(!topology.placements.contains_key(&first));
        let second = topology.machine("kv").unwrap();
        assert!(
            second != first && !topology.placements.contains_key(&second),
            "only one of three nodes has the machine"
        );
        offer(&mut topology, key("a", 6));
        assert!(topology.placements.contains_key(&second));
        let withdraw = |attempt| Command::Withdraw { name: "kv".into(), node: key("b", 5), attempt };
        assert_eq!(topology.apply(withdraw(0)), Verdict::Overtaken, "the node has tried again since");
        assert_eq!(topology.apply(withdraw(1)), Verdict::Agreed);
        assert_ne!(topology.machine("kv"), Some(second));
    }
}
