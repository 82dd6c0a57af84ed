//! Plans the next changes of placements, so that every group has its replicas and the load is even.

use std::collections::{BTreeMap, BTreeSet};

use super::{Placement, Placements, Zones};
use crate::base::{CollectTree, GroupId, NodeKey};

/// The most data groups that change their replicas at the same time. Each of them copies its state to a new replica.
const CHANGES_MAX: usize = 4;

/// Whether a node may keep its replicas, and get new ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeStatus {
    /// The node may keep its replicas, and get new ones.
    Available,
    /// The node is unreachable. It keeps its replicas, and gets no new ones.
    Unreachable,
    /// The node leaves, or has been unreachable for too long. Its replicas have to move to other nodes.
    Leaving,
}

/// The groups and the nodes to balance.
pub(crate) struct Layout<'a> {
    /// The current placement of every group.
    pub(crate) placements: &'a Placements,
    /// The nodes that may hold replicas.
    pub(crate) nodes: &'a BTreeMap<NodeKey, NodeStatus>,
    /// The number of replicas of a data group.
    pub(crate) replicas: usize,
    /// The groups of state machines, with the nodes that have each state machine. Other nodes cannot hold replicas of
    /// the group.
    pub(crate) machines: &'a BTreeMap<GroupId, BTreeSet<NodeKey>>,
    pub(crate) zones: &'a Zones,
}

impl Layout<'_> {
    fn is_data(&self, group: GroupId) -> bool {
        group != GroupId::META && !self.machines.contains_key(&group)
    }

    /// Iterates over the data groups.
    fn data(&self) -> impl Iterator<Item = (&GroupId, &Placement)> {
        self.placements.iter().filter(|(group, _)| self.is_data(**group))
    }

    fn may_hold(&self, node: NodeKey, group: GroupId) -> bool {
        self.machines.get(&group).is_none_or(|nodes| nodes.contains(&node))
    }

    /// Returns how many nodes should vote in a group.
    fn votes(&self, group: GroupId) -> usize {
        if self.is_data(group) {
            return self.replicas;
        }
        let stays =
            |(node, status): &(&NodeKey, &NodeStatus)| **status != NodeStatus::Leaving && self.may_hold(**node, group);
        self.zones.votes(&self.nodes.iter().filter(stays).map(|(node, _)| *node).collect::<Vec<_>>())
    }
}

/// Returns the next changes: groups with their new replicas, of which the first should lead. Returns none if the
/// cluster is balanced, or if too many changes are in progress.
///
/// Groups with missing replicas come first, and those that can be spread over more zones. After that, replicas move one at a time
/// from the node with the most to the node with the fewest, but never to a zone with more replicas of the group. Leaderships are
/// balanced last, and together: between two plans, the cluster would look settled.
pub(crate) fn rebalance(layout: &Layout<'_>) -> Vec<(GroupId, Vec<NodeKey>)> {
    let mut view = View::new(layout);
    let in_progress = layout.data().filter(|(_, placement)| !placement.is_settled()).count();
    let mut room = CHANGES_MAX.saturating_sub(in_progress);
    let mut changes = Vec::new();
    for (group, placement) in layout.placements {
        let (data, settled) = (layout.is_data(*group), placement.is_settled());
        // A change in progress is replaced only if one of its new replicas is on a leaving node.
        let waits = if settled { room == 0 && data } else { !view.has_leaving_replica(placement) };
        let planned = view.repaired(*group, placement).or_else(|| view.spread(*group, placement));
        let Some(replicas) = planned.filter(|_| !waits) else { continue };
        view.replace(*group, &placement.replicas, &replicas);
        changes.push((*group, replicas));
        if settled && data {
            room -= 1;
        }
    }
    if changes.is_empty() && in_progress == 0 {
        changes.extend(view.move_replica());
    }
    if changes.is_empty() && in_progress == 0 {
        changes = view.move_leaderships();
    }
    changes
}

/// Returns the groups that the available nodes would give more replicas.
pub(crate) fn short_of_replicas(layout: &Layout<'_>) -> Vec<GroupId> {
    let view = View::new(layout);
    let is_short = |(group, at): &(&GroupId, &Placement)| {
        view.repaired(**group, at).is_some_and(|to| to.len() > at.replicas.len())
    };
    layout.placements.iter().filter(is_short).map(|(group, _)| *group).collect()
}

/// The load of each node, including the planned changes.
struct View<'a> {
    layout: &'a Layout<'a>,
    /// The number of data groups that each node holds. Other groups are too small to count.
    held: BTreeMap<NodeKey, usize>,
    /// The number of data groups that each node should lead.
    led: BTreeMap<NodeKey, usize>,
}

impl<'a> View<'a> {
    fn new(layout: &'a Layout<'a>) -> Self {
        let none = || layout.nodes.keys().map(|node| (*node, 0)).collect_tree::<BTreeMap<_, _>>();
        let mut view = Self { layout, held: none(), led: none() };
        for (group, placement) in layout.placements {
            view.count(*group, &placement.replicas, 1);
        }
        view
    }

    fn count(&mut self, group: GroupId, replicas: &[NodeKey], by: isize) {
        if !self.layout.is_data(group) {
            return;
        }
        for node in replicas {
            let held = self.held.entry(*node).or_default();
            *held = held.saturating_add_signed(by);
        }
        if let Some(first) = replicas.first() {
            let led = self.led.entry(*first).or_default();
            *led = led.saturating_add_signed(by);
        }
    }

    fn replace(&mut self, group: GroupId, before: &[NodeKey], after: &[NodeKey]) {
        self.count(group, before, -1);
        self.count(group, after, 1);
    }

    fn status(&self, node: NodeKey) -> NodeStatus {
        self.layout.nodes.get(&node).copied().unwrap_or(NodeStatus::Leaving)
    }

    fn has_leaving_replica(&self, placement: &Placement) -> bool {
        placement.replicas.iter().any(|node| self.status(*node) == NodeStatus::Leaving)
    }

    /// Returns the new replicas of a group: without leaving nodes, and with new nodes for missing replicas. Returns
    /// `None` if nothing has to change.
    fn repaired(&self, group: GroupId, placement: &Placement) -> Option<Vec<NodeKey>> {
        let wanted = self.layout.votes(group);
        let stays = |node: &&NodeKey| self.status(**node) != NodeStatus::Leaving;
        let mut repaired: Vec<NodeKey> = placement.replicas.iter().filter(stays).copied().collect();
        // A node without the state machine of the group loses its replica only if the group has too many replicas. The
        // node may have restarted, and not have announced its state machines yet.
        let fits = |node: NodeKey| self.layout.may_hold(node, group) && !placement.leaving.contains(&node);
        // Reachable nodes keep their votes. Of several, one in the zone with the most replicas loses its vote.
        let drop_to = |repaired: &mut Vec<NodeKey>, votes| {
            let rank = |node: NodeKey| (!fits(node), self.status(node) != NodeStatus::Available);
            repaired.sort_by_key(|node| rank(*node));
            while repaired.len() > votes {
                let crowded = |at: &usize| (rank(repaired[*at]), self.layout.zones.count(repaired[*at], repaired));
                let Some(last) = (0..repaired.len()).max_by_key(crowded) else { break };
                repaired.remove(last);
            }
        };
        if repaired.len() > wanted {
            drop_to(&mut repaired, wanted);
        }
        let kept = repaired.len();
        while repaired.len() < wanted {
            let Some(next) = self.best_next(&repaired, fits) else { break };
            repaired.push(next);
        }
        // An even number of votes tolerates no more failures than one vote less, so votes are added in pairs. A data group gives up
        // no replica for that, because each one is a copy of acknowledged writes.
        let votes = repaired.len();
        if votes > 2 && votes.is_multiple_of(2) {
            if votes > kept {
                repaired.pop();
            } else if !self.layout.is_data(group) {
                drop_to(&mut repaired, votes - 1);
            }
        }
        // If no node would be left, the group keeps its replicas, because they are the last copies.
        (repaired != placement.replicas && !repaired.is_empty()).then_some(repaired)
    }

    /// Returns the available node that should get the next replica of a group, among those that `fits` accepts: in the zone with the
    /// fewest replicas of the group, the node with the fewest replicas of all groups.
    fn best_next(&self, replicas: &[NodeKey], fits: impl Fn(NodeKey) -> bool) -> Option<NodeKey> {
        let can = |node: NodeKey| self.status(node) == NodeStatus::Available && !replicas.contains(&node) && fits(node);
        let able = self.held.iter().filter(|(node, _)| can(**node));
        able.min_by_key(|(node, held)| (self.layout.zones.count(**node, replicas), **held, **node))
            .map(|(node, _)| *node)
    }

    /// Moves a replica of a group to a zone with fewer of them. Returns `None` if the zones are even, or if a replica is unreachable:
    /// then the change would have to wait for the others.
    fn spread(&self, group: GroupId, placement: &Placement) -> Option<Vec<NodeKey>> {
        let (replicas, zones) = (&placement.replicas, self.layout.zones);
        if !placement.is_settled() || replicas.iter().any(|node| self.status(*node) != NodeStatus::Available) {
            return None;
        }
        let fits = |node: NodeKey| self.layout.may_hold(node, group) && !placement.leaving.contains(&node);
        let to = self.best_next(replicas, fits)?;
        // Prefers a replica that does not lead, because moving it does not interrupt requests.
        let crowded = |at: &usize| (zones.count(replicas[*at], replicas), *at > 0, self.held.get(&replicas[*at]));
        let from = (0..replicas.len()).max_by_key(crowded)?;
        let gains = zones.count(replicas[from], replicas) >= zones.count(to, replicas) + 2;
        gains.then(|| replicas.iter().enumerate().map(|(at, node)| if at == from { to } else { *node }).collect())
    }

    /// Moves a replica from the node with the most to the node with the fewest, if that makes the load more even and no zone gets
    /// more replicas of the group than the other one has.
    fn move_replica(&self) -> Option<(GroupId, Vec<NodeKey>)> {
        let mut nodes: Vec<_> = self.held.iter().map(|(node, held)| (*held, *node)).collect();
        nodes.sort_unstable();
        let available = nodes.iter().filter(|(_, node)| self.status(*node) == NodeStatus::Available);
        available.into_iter().find_map(|(few, to)| {
            let busier = nodes.iter().rev().take_while(|(many, _)| *many >= *few + 2);
            busier.into_iter().find_map(|(_, from)| self.moved(*from, *to))
        })
    }

    /// Moves the replica of any group from one node to another.
    fn moved(&self, from: NodeKey, to: NodeKey) -> Option<(GroupId, Vec<NodeKey>)> {
        let movable = |placement: &&Placement| {
            let Placement { replicas, leaving, .. } = *placement;
            let in_zone = |node| self.layout.zones.count(node, replicas);
            let is_as_even = self.layout.zones.count(to, &[from]) == 1 || in_zone(to) < in_zone(from);
            replicas.contains(&from) && !replicas.contains(&to) && !leaving.contains(&to) && is_as_even
        };
        let data = self.layout.data().filter(|(_, placement)| movable(placement));
        // Prefers a group that the node does not lead, because moving it does not interrupt requests.
        let (group, placement) = data.min_by_key(|(_, placement)| placement.replicas.first() == Some(&from))?;
        let swap = |node: &NodeKey| if *node == from { to } else { *node };
        Some((*group, placement.replicas.iter().map(swap).collect()))
    }

    /// Moves leaderships as long as that makes the load more even, each at most once.
    fn move_leaderships(&mut self) -> Vec<(GroupId, Vec<NodeKey>)> {
        let mut moved = BTreeMap::new();
        while let Some((group, replicas)) = self.move_leadership(|group| !moved.contains_key(group)) {
            self.replace(group, &self.layout.placements[&group].replicas, &replicas);
            moved.insert(group, replicas);
        }
        moved.into_iter().collect()
    }

    /// Moves the leadership of a group that `may_move` from the node that leads the most to another replica, if that makes the load
    /// more even.
    fn move_leadership(&self, may_move: impl Fn(&GroupId) -> bool) -> Option<(GroupId, Vec<NodeKey>)> {
        let led = |node: &NodeKey| self.led.get(node).copied().unwrap_or_default();
        let gains = self.layout.data().filter(|(group, _)| may_move(group)).flat_map(|(group, placement)| {
            let first = placement.replicas.first();
            let others = placement.replicas.iter().skip(1).filter(|node| self.status(**node) == NodeStatus::Available);
            others.filter_map(move |other| Some((led(first?).checked_sub(led(other) + 2)?, *group, placement, *other)))
        });
        let (_, group, placement, other) = gains.max_by_key(|(gain, group, ..)| (*gain, std::cmp::Reverse(*group)))?;
        let rest = placement.replicas.iter().copied().filter(|node| *node != other);
        Some((group, std::iter::once(other).chain(rest).collect()))
    }
}

#[cfg(test)]
mod tests;
