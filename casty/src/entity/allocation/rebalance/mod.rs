//! Plans the next changes of placements, so that every group has its replicas and the load is even.

mod balance;
mod load;

use std::collections::{BTreeMap, BTreeSet};

use self::balance::Balance;
pub(crate) use self::load::Load;
use self::load::Weight;
use super::{Placement, Placements, Zones};
use crate::base::{GroupId, NodeKey, SharedSort, SmallMap, StableMap, small_map_of};

/// No repair of a data group begins while this many change their replicas. Each of them copies its state to a new replica.
const CHANGES_MAX: usize = 4;

/// Groups with their new replicas.
type Changes = Vec<(GroupId, Vec<NodeKey>)>;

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
    pub(crate) load: &'a Load,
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

    /// Returns whether a node has a share of the leaderships. If all nodes avoid leading, all have one.
    fn should_lead(&self, node: NodeKey) -> bool {
        let avoids = |node: &NodeKey| self.load.avoiding.contains(node);
        !avoids(&node) || self.nodes.keys().all(avoids)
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
/// Groups with missing replicas come first, and those that can be spread over more zones. After that, the load is
/// [balanced](balance).
pub(crate) fn rebalance(layout: &Layout<'_>) -> Changes {
    let mut view = View::new(layout);
    view.repair().unwrap_or_else(|| Balance::new(view).next().0)
}

/// Returns the groups that should split because no move evens the load, each with the first bucket of its child.
pub(crate) fn splits(layout: &Layout<'_>) -> Vec<(GroupId, u8)> {
    let mut view = View::new(layout);
    if view.repair().is_some() { Vec::new() } else { Balance::new(view).next().1 }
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
    /// The weight of each data group. Other groups are too small to count.
    weights: StableMap<GroupId, Weight>,
    /// The weight of the groups that each node holds.
    held: SmallMap<NodeKey, f64>,
    /// The weight of the groups that each node should lead.
    led: SmallMap<NodeKey, f64>,
}

impl<'a> View<'a> {
    fn new(layout: &'a Layout<'a>) -> Self {
        let none = || small_map_of(layout.nodes.keys().map(|node| (*node, 0.0)));
        let weights = layout.load.weights(layout.data().map(|(group, _)| *group).collect());
        let mut view = Self { layout, weights, held: none(), led: none() };
        for (group, placement) in layout.placements {
            view.count(*group, &placement.replicas, 1.0);
        }
        view
    }

    fn count(&mut self, group: GroupId, replicas: &[NodeKey], sign: f64) {
        let Some(weight) = self.weights.get(&group).map(|it| sign * it.load) else { return };
        replicas.iter().for_each(|node| *self.held.entry(*node).or_default() += weight);
        replicas.first().into_iter().for_each(|first| *self.led.entry(*first).or_default() += weight);
    }

    fn replace(&mut self, group: GroupId, before: &[NodeKey], after: &[NodeKey]) {
        self.count(group, before, -1.0);
        self.count(group, after, 1.0);
    }

    /// Returns the weight that a node holds, as a number with an order.
    fn rank(&self, node: NodeKey) -> u64 {
        self.held.get(&node).map_or(0, |held| (held * 1e6).round() as u64)
    }

    /// Returns the repairs that can begin now, or `None` if no group needs one.
    fn repair(&mut self) -> Option<Changes> {
        let layout = self.layout;
        let in_progress = layout.data().filter(|(_, placement)| !placement.is_settled()).count();
        let (mut room, mut changes) = (CHANGES_MAX.saturating_sub(in_progress), None);
        for (group, placement) in layout.placements {
            let (data, settled) = (layout.is_data(*group), placement.is_settled());
            // A change in progress is replaced only if one of its new replicas is on a leaving node.
            if !settled && !self.has_leaving_replica(placement) {
                continue;
            }
            let Some(replicas) = self.repaired(*group, placement).or_else(|| self.spread(*group, placement)) else {
                continue;
            };
            let changes: &mut Changes = changes.get_or_insert_default();
            if settled && data {
                let Some(left) = room.checked_sub(1) else { continue };
                room = left;
            }
            self.replace(*group, &placement.replicas, &replicas);
            changes.push((*group, replicas));
        }
        changes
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
            repaired.shared_sort_by_key(|node| rank(*node));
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
    /// fewest replicas of the group, the node that holds the least.
    fn best_next(&self, replicas: &[NodeKey], fits: impl Fn(NodeKey) -> bool) -> Option<NodeKey> {
        let can = |node: NodeKey| self.status(node) == NodeStatus::Available && !replicas.contains(&node) && fits(node);
        let able = self.held.keys().copied().filter(|node| can(*node));
        able.min_by_key(|node| (self.layout.zones.count(*node, replicas), self.rank(*node), *node))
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
        let crowded = |at: &usize| (zones.count(replicas[*at], replicas), *at > 0, self.rank(replicas[*at]));
        let from = (0..replicas.len()).max_by_key(crowded)?;
        let gains = zones.count(replicas[from], replicas) >= zones.count(to, replicas) + 2;
        gains.then(|| replicas.iter().enumerate().map(|(at, node)| if at == from { to } else { *node }).collect())
    }
}

#[cfg(test)]
mod tests;
