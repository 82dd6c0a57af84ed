//! The state of each group, from the answers of the nodes. Pure.

use std::collections::{BTreeMap, BTreeSet};

use super::query::Vitals;
use super::view::{GroupKind, GroupReport, ReplicaReport, ReplicaState, Stop};
use super::words::{form, list};
use crate::base::{CollectTree, GroupId, NodeKey, label};
use crate::entity::allocation::Placement;
use crate::node::cluster::meta::Topology;

/// All that one node has learned about its cluster.
pub(super) struct Survey<'a> {
    pub(super) topology: &'a Topology,
    /// The nodes of the cluster to which it has a link, and the node itself.
    pub(super) reachable: BTreeSet<NodeKey>,
    /// The reachable nodes that cannot answer, because they run casty 0.1.0.
    pub(super) older: BTreeSet<NodeKey>,
    pub(super) vitals: BTreeMap<NodeKey, Vitals>,
    pub(super) groups: Vec<Standing>,
}

/// The state of a group. Without an answer of its leader, all reachable replicas count as current.
pub(super) struct Standing {
    pub(super) id: GroupId,
    pub(super) leader: Option<NodeKey>,
    /// Whether the leader has answered.
    is_confirmed: bool,
    /// One set, or two while the voters change.
    voters: Vec<BTreeSet<NodeKey>>,
    answering: BTreeSet<NodeKey>,
    /// The voters that answer, have caught up, and do not shut down.
    current: BTreeSet<NodeKey>,
}

impl Standing {
    pub(super) fn has_majority(&self) -> bool {
        self.surplus(&self.answering, None) >= 0
    }

    /// Returns how many more replicas may fail.
    pub(super) fn spare(&self) -> isize {
        if self.has_majority() { self.surplus(&self.current, None).max(0) } else { self.surplus(&self.answering, None) }
    }

    pub(super) fn voters(&self) -> BTreeSet<NodeKey> {
        self.voters.iter().flatten().copied().collect_tree()
    }

    /// Iterates over the voters that are not current.
    pub(super) fn lacking(&self) -> impl Iterator<Item = NodeKey> {
        self.voters().into_iter().filter(|node| !self.current.contains(node))
    }

    /// Returns by how many votes these nodes exceed a majority.
    fn surplus(&self, nodes: &BTreeSet<NodeKey>, without: Option<NodeKey>) -> isize {
        let votes = |set: &BTreeSet<NodeKey>| set.intersection(nodes).filter(|node| Some(**node) != without).count();
        self.voters.iter().map(|set| votes(set) as isize - (set.len() / 2 + 1) as isize).min().unwrap_or(-1)
    }
}

impl<'a> Survey<'a> {
    /// `announced` returns the leader of a group as this node knows it by itself.
    pub(super) fn new(
        topology: &'a Topology,
        reachable: BTreeSet<NodeKey>,
        older: BTreeSet<NodeKey>,
        vitals: BTreeMap<NodeKey, Vitals>,
        announced: &dyn Fn(GroupId) -> Option<NodeKey>,
    ) -> Self {
        let standing = |(&id, placement): (&GroupId, &Placement)| {
            let claims = vitals
                .iter()
                .filter_map(|(node, vitals)| Some((*node, vitals.led.iter().find(|led| led.group == id)?)));
            let mut standing = match claims.filter(|(_, led)| led.is_followed()).max_by_key(|(_, led)| led.term) {
                Some((leader, led)) => Standing {
                    id,
                    leader: Some(leader),
                    is_confirmed: true,
                    voters: led.voters.clone(),
                    answering: led.answering.clone(),
                    current: led.answering.intersection(&led.caught_up).copied().collect_tree(),
                },
                None => {
                    let voters: BTreeSet<_> = placement.holders().into_iter().collect_tree();
                    let answering: BTreeSet<_> = voters.intersection(&reachable).copied().collect_tree();
                    let leader = announced(id).filter(|node| reachable.contains(node) && !vitals.contains_key(node));
                    Standing {
                        id,
                        leader,
                        is_confirmed: false,
                        voters: vec![voters],
                        current: answering.clone(),
                        answering,
                    }
                }
            };
            standing
                .current
                .retain(|node| vitals.get(node).is_none_or(|vitals| !vitals.is_stopping && !vitals.is_full));
            standing
        };
        let groups =
            topology.placements().iter().filter(|(group, _)| topology.has_begun(**group)).map(standing).collect();
        Self { topology, reachable, older, vitals, groups }
    }

    /// Returns whether this node may be the one that is cut off.
    pub(super) fn is_in_minority(&self) -> bool {
        2 * self.reachable.len() <= self.topology.nodes().len()
            && self.groups.iter().any(|group| group.id == GroupId::META && !group.has_majority())
    }

    /// Returns whether a node of the cluster is unreachable. A voter can also be an earlier incarnation, which nobody can start again.
    pub(super) fn is_down(&self, node: NodeKey) -> bool {
        self.topology.nodes().contains_key(&node) && !self.reachable.contains(&node)
    }

    /// Returns the names of nodes for a sentence, in their order.
    pub(super) fn names(&self, nodes: impl IntoIterator<Item = NodeKey>, last: &str) -> String {
        let ids: BTreeSet<_> =
            nodes.into_iter().filter_map(|node| self.topology.nodes().get(&node)).map(|entry| &entry.id).collect_tree();
        list(ids.into_iter().map(label), last)
    }

    /// Returns whether all groups continue without a node.
    pub(super) fn stop(&self, node: NodeKey) -> Stop {
        let name = self.names([node], "and");
        let refused = |groups, reason| Stop { allowed: false, groups, reason };
        if self.is_in_minority() {
            return refused(Vec::new(), "This node reaches too few others to know. Ask another node.".to_owned());
        }
        // A node that only this one cannot reach may lead a group.
        let counts_on_it = |group: &&Standing| {
            group.answering.contains(&node) || !group.is_confirmed && group.voters().contains(&node)
        };
        let affected: Vec<_> = self.groups.iter().filter(counts_on_it).collect();
        let stopped: Vec<_> = affected.iter().filter(|group| group.surplus(&group.current, Some(node)) < 0).collect();
        if !stopped.is_empty() {
            let groups: Vec<_> = stopped.iter().map(|group| group.id).collect();
            let lacking = stopped.iter().flat_map(|group| group.lacking()).filter(|other| *other != node);
            let (down, behind): (Vec<_>, Vec<_>) = lacking.partition(|other| self.is_down(*other));
            let remedy = match (self.names(down, "and"), self.names(behind.iter().copied(), "and")) {
                (down, _) if !down.is_empty() => format!("Start {down} first."),
                (_, names) if !names.is_empty() => format!("Wait for {names} to catch up."),
                _ if !behind.is_empty() => "Wait until the restarted nodes have their replicas.".to_owned(),
                _ => "A group needs three replicas to continue without one.".to_owned(),
            };
            let (count, noun, ids) = (groups.len(), form(groups.len(), "group", "groups"), list(&groups, "and"));
            return refused(groups, format!("Stopping {name} would stop {count} {noun}: {ids}. {remedy}"));
        }
        let doubt = affected.iter().find_map(|group| match group.leader {
            None => Some(format!("Group {} has no leader. Try again in a moment.", group.id)),
            Some(leader) if self.older.contains(&leader) => Some(format!(
                "{} leads group {} and runs casty 0.1.0, which does not report its replicas. Wait until each restarted node is ready instead.",
                self.names([leader], "and"),
                group.id
            )),
            Some(_) if !group.is_confirmed => Some(format!("The leader of group {} has not answered. Try again.", group.id)),
            Some(_) if group.voters.len() > 1 => Some(format!("The voters of group {} are changing. Try again in a moment.", group.id)),
            Some(_) => None,
        });
        match doubt {
            Some(reason) => refused(Vec::new(), reason),
            None => Stop {
                allowed: true,
                groups: Vec::new(),
                reason: format!("No group loses its majority if {name} stops."),
            },
        }
    }

    pub(super) fn report_of(&self, group: &Standing) -> GroupReport {
        let id_of = |node: &NodeKey| self.topology.nodes().get(node).map(|entry| entry.id.clone());
        let (placement, voters) = (self.topology.placements().get(&group.id), group.voters());
        let state_of = |node: &NodeKey| match () {
            () if group.leader == Some(*node) => ReplicaState::Leader,
            () if group.current.contains(node) => ReplicaState::Current,
            () if !self.reachable.contains(node) => ReplicaState::Unreachable,
            () if voters.contains(node) => ReplicaState::Behind,
            () => ReplicaState::Learner,
        };
        let planned = placement.iter().flat_map(|placement| &placement.replicas);
        let replicas: BTreeMap<_, _> =
            voters.iter().chain(planned).filter_map(|node| Some((id_of(node)?, state_of(node)))).collect_tree();
        GroupReport {
            id: group.id,
            kind: match group.id {
                GroupId::META => GroupKind::Meta,
                id if self.topology.followers(id).is_some() => GroupKind::Machine,
                _ => GroupKind::Data,
            },
            leader: group.leader.as_ref().and_then(id_of),
            spare: group.spare(),
            is_moving: placement.is_some_and(|placement| !placement.is_settled()),
            replicas: replicas.into_iter().map(|(node, state)| ReplicaReport { node, state }).collect(),
        }
    }
}
