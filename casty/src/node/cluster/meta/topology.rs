//! The nodes of the cluster and the placements of the groups, as the meta group has decided them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::command::{Command, Verdict};
use super::machines::Offered;
use crate::base::{CollectTree, GroupId, Level, NodeId, NodeKey};
use crate::entity::allocation::{Placement, Placements, initial_placements};
use crate::net::{Member, Role};
use crate::node::cluster::bootstrap::{Charter, Founder};

/// How many removed nodes the cluster remembers, each with its last incarnation. Above this number, it forgets those whose
/// names sort first. If a forgotten incarnation still runs, it can join again.
const GONE_MAX: usize = 4_096;

/// The nodes of the cluster and the placements of the groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Topology {
    pub(super) nodes: BTreeMap<NodeKey, Entry>,
    pub(super) placements: Placements,
    /// The last incarnation of each removed node.
    gone: BTreeMap<NodeId, u64>,
    /// The state machines of the program, by name.
    pub(super) machines: BTreeMap<String, Offered>,
    /// How many groups were assigned to state machines so far. Each number is used once.
    pub(super) machine_groups: u16,
    /// The number of data groups at the founding. The groups of the state machines have higher numbers.
    pub(super) groups: u16,
    /// How many nodes store each data group.
    replicas: u8,
    /// The level that all nodes can read. A snapshot has it at its end, and only above level 0.
    #[serde(skip)]
    level: Level,
}

/// A node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) id: NodeId,
    pub(crate) incarnation: u64,
    pub(crate) role: Role,
    pub(crate) stay: Stay,
}

/// Whether a node stays in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Stay {
    /// The node stays.
    Stays,
    /// The node was unreachable for too long. If it comes back before its removal, it stays.
    Away,
    /// The node is leaving the cluster. This cannot be undone.
    Leaves,
}

impl Topology {
    /// Returns the topology of a new cluster.
    pub(crate) fn founded(charter: &Charter) -> Self {
        let entry = |founder: &Founder| {
            let (id, incarnation) = (founder.id.clone(), founder.incarnation);
            (founder.key(), Entry { id, incarnation, role: Role::Replica, stay: Stay::Stays })
        };
        Self {
            nodes: charter.founders.iter().map(entry).collect_tree(),
            placements: initial_placements(&charter.keys(), charter.groups, usize::from(charter.replicas)),
            gone: BTreeMap::new(),
            machines: BTreeMap::new(),
            machine_groups: 0,
            groups: charter.groups,
            replicas: charter.replicas,
            level: Level::default(),
        }
    }

    /// Returns every node of the cluster.
    pub(crate) fn nodes(&self) -> &BTreeMap<NodeKey, Entry> {
        &self.nodes
    }

    /// Returns the planned placement of every group.
    pub(crate) fn placements(&self) -> &Placements {
        &self.placements
    }

    /// Returns the number of data groups at the founding.
    pub(crate) fn families(&self) -> u16 {
        self.groups
    }

    /// Returns how many nodes can hold replicas.
    pub(crate) fn replica_nodes(&self) -> usize {
        self.nodes.values().filter(|entry| entry.role == Role::Replica).count()
    }

    /// Returns how many nodes should store each data group.
    pub(crate) fn replicas(&self) -> usize {
        usize::from(self.replicas)
    }

    /// Returns the level that all nodes can read.
    pub(crate) fn level(&self) -> &Level {
        &self.level
    }

    pub(super) fn set_level(&mut self, level: Level) {
        self.level = level;
    }

    /// Returns whether this incarnation of a node was removed from the cluster or replaced by a newer one.
    pub(crate) fn is_over(&self, id: &NodeId, incarnation: u64) -> bool {
        self.gone.get(id).is_some_and(|last| incarnation <= *last)
            || self.nodes.values().any(|entry| entry.id == *id && entry.incarnation > incarnation)
    }

    /// Returns the last incarnation of a node that the cluster has had.
    pub(crate) fn last_incarnation(&self, id: &NodeId) -> Option<u64> {
        let now = self.nodes.values().filter(|entry| entry.id == *id).map(|entry| entry.incarnation);
        now.chain(self.gone.get(id).copied()).max()
    }

    /// Returns the current incarnation of the node with this name.
    pub(crate) fn key_of(&self, id: &NodeId) -> Option<NodeKey> {
        self.nodes.iter().find(|(_, entry)| entry.id == *id).map(|(key, _)| *key)
    }

    /// Returns whether any group counts on a node.
    pub(crate) fn needs(&self, node: NodeKey) -> bool {
        self.placements.values().any(|placement| placement.has(node))
    }

    /// Applies a command. It ignores declarations, names and restarts, which [`Meta`](super::Meta) handles.
    pub(crate) fn apply(&mut self, command: Command) -> Verdict {
        let done = match command {
            Command::Declare(_)
            | Command::DeclareSchemas(..)
            | Command::DeclareBackTo { .. }
            | Command::Archive(_)
            | Command::Audit(_)
            | Command::Control(_)
            | Command::Disk(_)
            | Command::Register { .. }
            | Command::Unregister { .. }
            | Command::Restarted { .. } => None,
            Command::Admit(member) if self.level.number == 0 => self.admit(&member),
            Command::AdmitAt { member, level } if level >= self.level.number => self.admit(&member),
            Command::Admit(_) | Command::AdmitAt { .. } => None,
            Command::Rise { level, nodes } => self.rise(level, &nodes),
            Command::Away { node, away } => self.set_stay(node, if away { Stay::Away } else { Stay::Stays }),
            Command::Leave { node } => self.set_stay(node, Stay::Leaves),
            Command::Remove { node } => self.remove(node),
            Command::Place { group, epoch, replicas } => self.place(group, epoch, replicas),
            Command::Settle { group, epoch } => self.settle(group, epoch),
            Command::AddGroup { group, voters } => self.add_group(group, voters),
            Command::Check { group, epoch } => self.at(group, epoch).map(drop),
            Command::LetGo { group, node } => {
                self.placements.get_mut(&group).and_then(|at| at.leaving.take(&node)).map(drop)
            }
            Command::Withdraw { name, node, attempt } => self.withdraw(&name, node, Some(attempt)),
            Command::Offer { name, node, attempt } => self.offer(name, node, attempt),
            Command::RemoveMachine { group } => self.remove_machine(group),
            Command::Recovered { id, incarnation } => {
                self.recover(&id, incarnation);
                Some(())
            }
        };
        done.map_or(Verdict::Overtaken, |()| Verdict::Agreed)
    }

    fn rise(&mut self, level: Level, nodes: &[NodeKey]) -> Option<()> {
        if level.number <= self.level.number || !self.nodes.keys().eq(nodes) {
            return None;
        }
        self.level = level;
        Some(())
    }

    fn admit(&mut self, member: &Member) -> Option<()> {
        let earlier =
            self.nodes.iter().find(|(_, entry)| entry.id == member.id).map(|(key, entry)| (*key, entry.incarnation));
        if self.is_over(&member.id, member.incarnation) {
            return None;
        }
        if let Some((key, last)) = earlier.filter(|(key, _)| *key != member.key) {
            self.drop_node(key);
            self.end(member.id.clone(), last);
            self.inherit(key, member);
        }
        let Member { id, incarnation, role, .. } = member.clone();
        self.nodes.entry(member.key).or_insert(Entry { id, incarnation, role, stay: Stay::Stays });
        Some(())
    }

    /// Gives the replicas of an earlier incarnation to the new one, which has to fetch their state again.
    fn inherit(&mut self, earlier: NodeKey, member: &Member) {
        for placement in self.placements.values_mut() {
            placement.leaving.remove(&earlier);
            if placement.replicas.contains(&earlier) && member.role == Role::Replica {
                let successor = |node: &NodeKey| if *node == earlier { member.key } else { *node };
                placement.change(placement.replicas.iter().map(successor).collect());
            }
        }
    }

    fn set_stay(&mut self, node: NodeKey, stay: Stay) -> Option<()> {
        let entry = self.nodes.get_mut(&node)?;
        // A leave cannot be undone. The node stays marked as leaving, even if it is reachable.
        if entry.stay == Stay::Leaves && stay != Stay::Leaves {
            return None;
        }
        entry.stay = stay;
        if stay != Stay::Stays {
            self.move_machines_off(node);
        }
        Some(())
    }

    /// Removes a node, unless a group still counts on it.
    fn remove(&mut self, node: NodeKey) -> Option<()> {
        if self.needs(node) || self.nodes.get(&node)?.stay == Stay::Stays {
            return None;
        }
        let entry = self.drop_node(node)?;
        self.end(entry.id, entry.incarnation);
        Some(())
    }

    /// Makes one node the only node of the cluster, with every replica.
    fn recover(&mut self, id: &NodeId, incarnation: u64) {
        let me = NodeKey::new(id, incarnation);
        let others: Vec<_> = self.nodes.keys().copied().filter(|node| *node != me).collect();
        for other in others {
            if let Some(other) = self.drop_node(other) {
                self.end(other.id, other.incarnation);
            }
        }
        self.gone.remove(id);
        self.nodes.insert(me, Entry { id: id.clone(), incarnation, role: Role::Replica, stay: Stay::Stays });
        for offered in self.machines.values_mut().filter(|offered| offered.begun) {
            offered.nodes.entry(me).or_default();
        }
        let begun: BTreeSet<_> = self.placements.keys().copied().filter(|group| self.has_begun(*group)).collect_tree();
        for (_, placement) in self.placements.iter_mut().filter(|(group, _)| begun.contains(*group)) {
            *placement = Placement { epoch: placement.epoch + 1, ..Placement::new(vec![me]) };
        }
    }

    fn drop_node(&mut self, node: NodeKey) -> Option<Entry> {
        let entry = self.nodes.remove(&node);
        for placement in self.placements.values_mut() {
            placement.leaving.remove(&node);
        }
        for offered in self.machines.values_mut().filter(|offered| offered.begun) {
            offered.nodes.remove(&node);
        }
        self.move_machines_off(node);
        entry
    }

    /// Records that an incarnation of a node is over, so that it is never admitted again.
    fn end(&mut self, id: NodeId, incarnation: u64) {
        let last = self.gone.entry(id).or_default();
        *last = incarnation.max(*last);
        while self.gone.len() > GONE_MAX {
            self.gone.pop_first();
        }
    }

    fn add_group(&mut self, group: GroupId, voters: Vec<NodeKey>) -> Option<()> {
        let is_new = group.is_child() && group.is_data(self.groups) && !self.placements.contains_key(&group);
        (is_new && !voters.is_empty()).then(|| _ = self.placements.insert(group, Placement::new(voters)))
    }

    /// Returns the placement of a group, if it still has this epoch.
    fn at(&mut self, group: GroupId, epoch: u64) -> Option<&mut Placement> {
        self.placements.get_mut(&group).filter(|placement| placement.epoch == epoch)
    }

    fn place(&mut self, group: GroupId, epoch: u64, replicas: Vec<NodeKey>) -> Option<()> {
        let known = |node: &NodeKey| self.nodes.get(node).is_some_and(|entry| entry.role == Role::Replica);
        if replicas.is_empty() || !replicas.iter().all(known) || !self.has_begun(group) {
            return None;
        }
        let placement = self.at(group, epoch)?;
        if replicas.iter().any(|node| placement.leaving.contains(node)) {
            return None;
        }
        placement.change(replicas);
        Some(())
    }

    /// Records that a group has reached its placement. The former replicas of a data group are then leaving, until they report
    /// that they have deleted their data.
    fn settle(&mut self, group: GroupId, epoch: u64) -> Option<()> {
        let data = group.is_data(self.groups);
        let placement = self.placements.get_mut(&group).filter(|placement| placement.epoch == epoch)?;
        let before = std::mem::take(&mut placement.before);
        let former = before.into_iter().filter(|node| data && self.nodes.contains_key(node));
        placement.leaving.extend(former.filter(|node| !placement.replicas.contains(node)));
        self.machines.values_mut().filter(|offered| offered.group == group).for_each(|offered| offered.begun = true);
        Some(())
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::node::cluster::bootstrap::Terms;

    pub(in crate::node::cluster::meta) fn member(id: &str, incarnation: u64) -> Member {
        Member::new(id.into(), incarnation, "h:1", Role::Replica)
    }

    pub(in crate::node::cluster::meta) fn key(id: &str, incarnation: u64) -> NodeKey {
        member(id, incarnation).key
    }

    pub(in crate::node::cluster::meta) fn founded() -> Topology {
        let founders = ["a", "b", "c"].map(|id| Founder { id: id.into(), incarnation: 5 });
        Topology::founded(&Charter::new(founders.to_vec(), Terms { size: 3, groups: 1, replicas: 3 }))
    }

    pub(in crate::node::cluster::meta) fn place(
        topology: &mut Topology,
        group: u16,
        replicas: Vec<NodeKey>,
    ) -> Verdict {
        let epoch = topology.placements[&GroupId(group)].epoch;
        topology.apply(Command::Place { group: GroupId(group), epoch, replicas })
    }

    #[test]
    fn a_new_incarnation_takes_over_the_replicas_of_the_earlier_one() {
        let mut topology = founded();
        assert_eq!(topology.apply(Command::Admit(member("b", 6))), Verdict::Agreed);
        assert!(!topology.nodes.contains_key(&key("b", 5)));
        for placement in topology.placements.values() {
            assert!(placement.replicas.contains(&key("b", 6)) && !placement.replicas.contains(&key("b", 5)));
            assert!(placement.before.contains(&key("b", 5)) && placement.epoch == 1);
        }
    }

    #[test]
    fn a_removed_incarnation_is_not_admitted_again() {
        let mut topology = founded();
        topology.apply(Command::Admit(member("b", 6)));
        assert_eq!(topology.apply(Command::Admit(member("b", 5))), Verdict::Overtaken);
        assert!(topology.is_over(&"b".into(), 5) && !topology.is_over(&"b".into(), 6));
    }

    #[test]
    fn a_node_is_not_removed_while_a_group_counts_on_it() {
        let (mut topology, a) = (founded(), key("a", 5));
        assert_eq!(topology.apply(Command::Leave { node: a }), Verdict::Agreed);
        assert_eq!(
            topology.apply(Command::Away { node: a, away: false }),
            Verdict::Overtaken,
            "a leaving node cannot return"
        );
        for group in 0..=3 {
            assert_eq!(topology.apply(Command::Remove { node: a }), Verdict::Overtaken);
            assert_eq!(place(&mut topology, group, vec![key("b", 5), key("c", 5)]), Verdict::Agreed);
            assert_eq!(topology.apply(Command::Remove { node: a }), Verdict::Overtaken, "not settled");
            assert_eq!(topology.apply(Command::Settle { group: GroupId(group), epoch: 1 }), Verdict::Agreed);
        }
        assert_eq!(topology.apply(Command::Remove { node: a }), Verdict::Agreed);
        assert!(topology.is_over(&"a".into(), 5));
    }

    #[test]
    fn an_outdated_placement_changes_nothing() {
        let mut topology = founded();
        let (group, replicas) = (GroupId(1), vec![key("b", 5)]);
        assert_eq!(topology.apply(Command::Place { group, epoch: 9, replicas: replicas.clone() }), Verdict::Overtaken);
        assert_eq!(place(&mut topology, 1, vec![key("stranger", 1)]), Verdict::Overtaken);
        assert_eq!(place(&mut topology, 1, replicas), Verdict::Agreed);
        assert_eq!(topology.apply(Command::Settle { group, epoch: 0 }), Verdict::Overtaken);
        assert!(!topology.placements[&group].is_settled());
    }

    #[test]
    fn a_group_does_not_return_to_a_node_that_has_not_deleted_its_replica() {
        let (mut topology, group) = (founded(), GroupId(1));
        let [a, b, c] = ["a", "b", "c"].map(|id| key(id, 5));
        place(&mut topology, 1, vec![a, b]);
        assert_eq!(topology.apply(Command::Settle { group, epoch: 1 }), Verdict::Agreed);
        assert_eq!(place(&mut topology, 1, vec![a, b, c]), Verdict::Overtaken);
        assert_eq!(topology.apply(Command::LetGo { group, node: c }), Verdict::Agreed);
        assert_eq!(place(&mut topology, 1, vec![a, b, c]), Verdict::Agreed);
        assert_eq!(topology.apply(Command::Check { group, epoch: 1 }), Verdict::Overtaken);
        assert_eq!(topology.apply(Command::Check { group, epoch: 2 }), Verdict::Agreed);
    }

    #[test]
    fn the_node_of_a_recovered_cluster_has_every_replica_and_the_others_are_removed() {
        let (mut topology, b) = (founded(), key("b", 5));
        place(&mut topology, 1, vec![key("a", 5), key("c", 5)]);
        topology.apply(Command::Settle { group: GroupId(1), epoch: 1 });
        assert!(topology.placements[&GroupId(1)].leaving.contains(&b));
        let recovered = Command::Recovered { id: "b".into(), incarnation: 5 };
        assert_eq!(topology.apply(recovered), Verdict::Agreed);
        assert_eq!(topology.nodes.keys().collect::<Vec<_>>(), [&b]);
        for placement in topology.placements.values() {
            assert!(placement.is_settled() && placement.leaving.is_empty() && placement.replicas == [b]);
        }
        assert!(topology.is_over(&"a".into(), 5) && !topology.is_over(&"b".into(), 5));
        assert_eq!(
            topology.placements[&GroupId(1)].epoch,
            2,
            "decisions on earlier placements are recognised as outdated"
        );
    }

    #[test]
    fn a_cluster_rises_with_all_its_nodes_and_then_admits_only_nodes_of_that_level() {
        let mut topology = founded();
        let (nodes, level) = (topology.nodes.keys().copied().collect::<Vec<_>>(), Level::of(2));
        let rise = |nodes: &[NodeKey]| Command::Rise { level: level.clone(), nodes: nodes.to_vec() };
        assert_eq!(topology.apply(rise(&nodes[1..])), Verdict::Overtaken, "the cluster has another node by now");
        assert_eq!(topology.apply(Command::AdmitAt { member: member("d", 5), level: 0 }), Verdict::Agreed);
        assert_eq!(topology.apply(rise(&nodes)), Verdict::Overtaken);
        let nodes: Vec<_> = topology.nodes.keys().copied().collect();
        assert_eq!(topology.apply(rise(&nodes)), Verdict::Agreed);
        assert_eq!(
            topology.apply(Command::Rise { level: Level::of(1), nodes }),
            Verdict::Overtaken,
            "the level never falls"
        );
        assert_eq!(topology.apply(Command::Admit(member("e", 5))), Verdict::Overtaken);
        assert_eq!(topology.apply(Command::AdmitAt { member: member("e", 5), level: 1 }), Verdict::Overtaken);
        assert_eq!(topology.apply(Command::AdmitAt { member: member("e", 5), level: 2 }), Verdict::Agreed);
    }

    #[test]
    fn the_cluster_remembers_a_bounded_number_of_removed_nodes() {
        let mut topology = founded();
        for n in 0..2 * GONE_MAX {
            topology.end(n.to_string().into(), 1);
        }
        assert_eq!(topology.gone.len(), GONE_MAX);
    }
}
