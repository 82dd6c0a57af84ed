//! Chooses the node with which a group continues, and the nodes that the cluster gives up.

use std::collections::BTreeSet;

use super::report::{RecoverGroupError, ReplicaReport};
use crate::base::{CollectTree, GroupId, NodeKey, SmallMap};
use crate::net::{Member, Role};
use crate::node::cluster::meta::{Command, Topology};

/// How a group continues.
pub(super) struct Plan {
    /// The node with the most recent replica.
    pub(super) node: NodeKey,
    /// The last entry of this replica.
    pub(super) from: Option<(u64, u64)>,
    /// The reachable nodes. They may keep or get replicas.
    reachable: BTreeSet<NodeKey>,
    /// The unreachable voters.
    pub(super) gone: BTreeSet<NodeKey>,
    /// How many voters the group had.
    pub(super) voters: usize,
    /// How many of their replicas were found.
    pub(super) found: usize,
}

impl Plan {
    pub(super) fn new(
        group: GroupId,
        topology: &Topology,
        replicas: &SmallMap<NodeKey, ReplicaReport>,
    ) -> Result<Self, RecoverGroupError> {
        let placement = topology.placements().get(&group).ok_or(RecoverGroupError::NoSuchGroup { group })?;
        let may_vote = |node: &NodeKey| {
            let entry = topology.nodes().get(node);
            entry.is_some_and(|entry| entry.role == Role::Replica) && !placement.leaving.contains(node)
        };
        // The log of a state machine is only open while the program runs the machine. A closed one may be the most recent replica.
        let is_closed = |node: &NodeKey| replicas.get(node).is_some_and(|replica| *replica == ReplicaReport::default());
        if topology.begun_machines().any(|(_, it)| it == group) && placement.holders().iter().any(is_closed) {
            return Err(RecoverGroupError::NoReplica { group });
        }
        let fit = || replicas.iter().filter(|(node, _)| may_vote(node));
        let written = fit().filter(|(_, replica)| replica.last.is_some()).max_by_key(|(_, replica)| replica.last);
        // A state machine can start again only on a node that has it. Such a node has opened the group.
        let is_data = topology.followers(group).is_none();
        let planned = fit().filter(|(_, replica)| replica.open).chain(fit().filter(|_| is_data));
        let (node, replica) = written.or(planned.into_iter().next()).ok_or(RecoverGroupError::NoReplica { group })?;
        let has_replica = |node: &NodeKey| replicas.get(node).is_some_and(|replica| replica.last.is_some());
        let votes = |node: &&NodeKey| replicas.get(*node).is_some_and(ReplicaReport::votes);
        let lives = |set: &BTreeSet<NodeKey>| 2 * set.iter().filter(votes).count() > set.len();
        if !replica.voters.is_empty() && replica.voters.iter().all(lives) {
            return Err(RecoverGroupError::NotLost { group });
        }
        let mut voters: BTreeSet<NodeKey> = replica.voters.iter().flatten().copied().collect_tree();
        if voters.is_empty() {
            voters = placement.replicas.iter().chain(&placement.before).copied().collect_tree();
        }
        let reachable: BTreeSet<NodeKey> = replicas.keys().copied().collect_tree();
        let is_gone = |node: &&NodeKey| topology.nodes().contains_key(*node) && !reachable.contains(*node);
        let planned = placement.replicas.iter().chain(&placement.before);
        Ok(Self {
            node: *node,
            from: replica.last,
            gone: voters.iter().chain(planned).filter(is_gone).copied().collect_tree(),
            found: voters.iter().filter(|voter| has_replica(voter)).count(),
            voters: voters.len(),
            reachable,
        })
    }

    /// Returns the command that plans the group with the chosen node first, and with all reachable nodes that were planned before.
    pub(super) fn place(&self, group: GroupId, topology: &Topology) -> Option<Command> {
        let placement = topology.placements().get(&group)?;
        let others = placement.replicas.iter().filter(|node| **node != self.node && self.reachable.contains(*node));
        let replicas = [self.node].into_iter().chain(others.copied()).collect();
        Some(Command::Place { group, epoch: placement.epoch, replicas })
    }
}

/// Returns the commands that remove nodes although groups still count on them.
///
/// No command of level 0 does that. But a later incarnation of a node replaces the earlier one, which then never returns. So each node
/// is replaced by an incarnation that holds no replicas and leaves. `level` must be at least that of the cluster when it
/// applies the commands.
pub(super) fn evict(topology: &Topology, level: u16, nodes: &BTreeSet<NodeKey>) -> Vec<Command> {
    let entries = nodes.iter().filter_map(|node| topology.nodes().get(node));
    let replaced = entries.flat_map(|entry| {
        let member = Member::new(entry.id.clone(), evicting_incarnation(entry.incarnation), "removed", Role::Observer);
        let node = member.key;
        let admit = if level == 0 { Command::Admit(member) } else { Command::AdmitAt { member, level } };
        [admit, Command::Leave { node }]
    });
    replaced.collect()
}

/// Returns the number of the incarnation by which [`evict`] replaces this one.
pub(crate) fn evicting_incarnation(evicted: u64) -> u64 {
    evicted + 1
}
