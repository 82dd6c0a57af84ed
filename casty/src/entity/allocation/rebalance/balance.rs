//! Evens the load of the nodes by the weights of their groups.
//!
//! A light node first takes the replicas of unreachable nodes. Leaderships come next, because entities run on the leaders. If no move helps a node that is far from its share, groups split. The
//! other replicas move last. Each move makes two nodes more equal, so the moves come to an end.

use super::{Changes, NodeStatus, View};
use crate::base::{Buckets, GroupId, NodeKey, SharedSort, StableMap};
use crate::entity::allocation::Placement;

/// A node that leads less than this part of the fair weight, or more than [`HEAVY`], is far from its share.
const LIGHT: f64 = 0.65;
const HEAVY: f64 = 1.5;

/// A group moves between two nodes that differ by this many times its weight. The margin keeps it from moving back when weights change.
const CLEAR_GAIN: f64 = 1.5;

/// The same for a node that is far from its share.
const SMALL_GAIN: f64 = 1.05;

/// Only the nodes that lead this part of the most split their groups. The others may not have to.
const NEARLY_HEAVIEST: f64 = 0.75;

/// A group with fewer entities does not split to even the load.
const SPLIT_ENTITIES_MIN: u32 = 100;

/// The copies that a node sends at a time to even the load. It receives one.
const SENT_COPIES_MAX: usize = 2;

pub(super) struct Balance<'a> {
    view: View<'a>,
    /// The weight that each node should lead.
    fair: f64,
    /// The settled data groups that this plan has not changed.
    free: Vec<(GroupId, &'a Placement)>,
    sending: StableMap<NodeKey, usize>,
    receiving: Vec<NodeKey>,
    changes: Changes,
}

/// The move of a group's leadership or replica to another node.
struct Move {
    /// By how much it lowers the sum of the squares of the loads.
    gain: f64,
    /// The place of the group among the free ones.
    group: usize,
    replicas: Vec<NodeKey>,
}

impl<'a> Balance<'a> {
    pub(super) fn new(view: View<'a>) -> Self {
        let layout = view.layout;
        let staying = layout.nodes.iter().filter(|(_, status)| **status != NodeStatus::Leaving);
        let leading = staying.filter(|(node, _)| layout.should_lead(**node)).count();
        let fair = view.led.values().sum::<f64>() / leading.max(1) as f64;
        let free = layout
            .data()
            .filter(|(_, at)| at.is_settled() && !at.replicas.is_empty())
            .map(|(group, at)| (*group, at))
            .collect();
        let mut balance =
            Self { view, fair, free, sending: StableMap::default(), receiving: Vec::new(), changes: Vec::new() };
        for (group, at) in layout.data().filter(|(_, at)| !at.is_settled()) {
            at.replicas
                .iter()
                .filter(|node| !at.before.contains(node))
                .for_each(|node| balance.count_copy(*group, at, *node));
        }
        balance
    }

    /// Returns the next moves, or else the next splits.
    pub(super) fn next(mut self) -> (Changes, Vec<(GroupId, u8)>) {
        while let Some(best) = best_of((0..self.free.len()).filter_map(|group| self.hand_over(group))) {
            self.make(best);
        }
        let mut splits = Vec::new();
        let has_copies = self.copy_to_each(Self::replace_unreachable) || self.copy_to_each(Self::move_leadership);
        if !has_copies && self.changes.is_empty() {
            splits = self.splits();
            if splits.is_empty() {
                self.copy_to_each(Self::move_follower);
            }
        }
        (self.changes, splits)
    }

    /// Gives each node the best of the moves that need a copy, the lightest node first. Returns whether there are any, also if they have
    /// to wait.
    fn copy_to_each(&mut self, find: fn(&Self, usize, NodeKey) -> Option<Move>) -> bool {
        let mut nodes: Vec<_> = self.available().collect();
        nodes.shared_sort_by(|a, b| {
            self.led(*a).total_cmp(&self.led(*b)).then((self.view.rank(*a), a).cmp(&(self.view.rank(*b), b)))
        });
        let mut has_moves = false;
        for to in nodes {
            let is_new = |group: &usize| {
                !self.free[*group].1.replicas.contains(&to) && !self.free[*group].1.leaving.contains(&to)
            };
            let moves = (0..self.free.len()).filter(is_new).filter_map(|group| find(self, group, to));
            let can_begin = |it: &Move| {
                let (group, at) = self.free[it.group];
                !self.receiving.contains(&to)
                    && self.sending.get(&self.sender(group, at)).is_none_or(|sent| *sent < SENT_COPIES_MAX)
            };
            if let Some(best) = best_of(moves.inspect(|_| has_moves = true).filter(can_begin)) {
                let (group, at) = self.free[best.group];
                self.count_copy(group, at, to);
                self.make(best);
            }
        }
        has_moves
    }

    /// Moves a leadership to the lightest of its followers.
    fn hand_over(&self, group: usize) -> Option<Move> {
        let replicas = &self.free[group].1.replicas;
        let followers = replicas[1..].iter().copied().filter(|node| self.may_lead(*node));
        let to = followers.min_by(|a, b| self.led(*a).total_cmp(&self.led(*b)))?;
        let gain = self.gain(self.weight(group), replicas[0], to)?;
        Some(Move {
            gain,
            group,
            replicas: [to].into_iter().chain(replicas.iter().copied().filter(|node| *node != to)).collect(),
        })
    }

    /// Gives the replica of an unreachable node to a node that is light enough to get a replica of this group anyway. A cluster without
    /// such a spare copies nothing, because the unreachable node may only restart.
    fn replace_unreachable(&self, group: usize, to: NodeKey) -> Option<Move> {
        let replicas = &self.free[group].1.replicas;
        let (mut kept, unreachable): (Vec<_>, Vec<_>) = replicas.iter().partition(|node| self.is_available(**node));
        // A group without a majority cannot change its replicas.
        if unreachable.is_empty() || kept.len() <= unreachable.len() {
            return None;
        }
        let weight = self.weight(group);
        let heaviest = kept.iter().map(|node| self.view.held[node]).fold(0.0, f64::max);
        let surplus = heaviest - self.view.held[&to];
        if surplus < CLEAR_GAIN * weight || !self.keeps_zones_even(replicas, unreachable[0], to) {
            return None;
        }
        kept.push(to);
        kept.extend(&unreachable[1..]);
        Some(Move { gain: weight * (surplus - weight), group, replicas: kept })
    }

    /// Returns whether a replica can move without giving a zone more replicas of the group than the other one has.
    fn keeps_zones_even(&self, replicas: &[NodeKey], from: NodeKey, to: NodeKey) -> bool {
        let zones = self.view.layout.zones;
        zones.count(to, &[from]) == 1 || zones.count(to, replicas) < zones.count(from, replicas)
    }

    /// Moves a leadership to a node without a replica. It takes the replica of its own zone, or else of the zone with the most.
    fn move_leadership(&self, group: usize, to: NodeKey) -> Option<Move> {
        if self.has_given_up(group, to) {
            return None;
        }

        let (replicas, zones) = (&self.free[group].1.replicas, self.view.layout.zones);
        let gain = self
            .gain(self.weight(group), replicas[0], to)
            .filter(|_| replicas.iter().all(|node| self.is_available(*node)))?;
        let from = replicas
            .iter()
            .max_by_key(|node| (zones.count(**node, &[to]), zones.count(**node, replicas), self.view.rank(**node)))?;
        Some(Move {
            gain,
            group,
            replicas: [to].into_iter().chain(replicas.iter().copied().filter(|node| node != from)).collect(),
        })
    }

    /// Moves a replica that does not lead.
    fn move_follower(&self, group: usize, to: NodeKey) -> Option<Move> {
        let replicas = &self.free[group].1.replicas;
        // The group would depend on the new replica before it has one to spare.
        if !replicas.iter().all(|node| self.is_available(*node)) || self.has_given_up(group, to) {
            return None;
        }
        let weight = self.weight(group);
        let surplus = |node: &NodeKey| self.view.held[node] - self.view.held[&to];
        let is_as_even = |node: &NodeKey| self.keeps_zones_even(replicas, *node, to);
        let movable = replicas[1..].iter().filter(|node| surplus(node) >= CLEAR_GAIN * weight && is_as_even(node));
        let from = movable.max_by(|a, b| surplus(a).total_cmp(&surplus(b)))?;
        let replicas = replicas.iter().map(|node| if node == from { to } else { *node }).collect();
        Some(Move { gain: weight * (surplus(from) - weight), group, replicas })
    }

    /// Returns the gain of moving a leadership of this weight, if it is worth a move.
    fn gain(&self, weight: f64, from: NodeKey, to: NodeKey) -> Option<f64> {
        if !self.may_lead(to) {
            return None;
        }
        if !self.view.layout.should_lead(from) {
            // Any move is a gain, and the heaviest groups move first.
            return Some(weight * self.fair);
        }

        let (from, to) = (self.led(from), self.led(to));
        let margin = if self.is_far_off(from, to) { SMALL_GAIN } else { CLEAR_GAIN };
        (from - to >= margin * weight).then_some(weight * (from - to - weight))
    }

    fn is_far_off(&self, heavier: f64, lighter: f64) -> bool {
        lighter < LIGHT * self.fair || heavier > HEAVY * self.fair
    }

    /// Splits the heaviest group of the heaviest nodes, one for each node that needs a part.
    fn splits(&self) -> Vec<(GroupId, u8)> {
        let loads = || self.available().filter(|node| self.may_lead(*node)).map(|node| self.led(node));
        let lightest = loads().fold(f64::MAX, f64::min);
        // By node: its load, and the weight, the id and the bucket to split at of its heaviest group that would help.
        let mut candidates = StableMap::<NodeKey, (f64, f64, GroupId, u8)>::default();
        for (group, at) in
            self.view.layout.data().filter(|(_, at)| at.replicas.iter().all(|node| self.is_available(*node)))
        {
            let (Some(&node), weight) = (at.replicas.first(), self.view.weights[group]) else { continue };
            let load = self.led(node);
            // If the upper half is too heavy for the lightest node, its upper half may fit.
            let half = weight.buckets.middle();
            let quarter = half.and_then(|first| Buckets { first, ..weight.buckets }.middle());
            let fits = |first: &u8| {
                let part = Buckets { first: *first, ..weight.buckets }.share() / weight.buckets.share();
                let can_spare = load > self.fair || load - weight.load * part >= LIGHT * self.fair;
                can_spare && load - lightest >= SMALL_GAIN * weight.load * part && group.at(*first).is_some()
            };
            if let Some(first) = half.into_iter().chain(quarter).find(fits)
                && self.view.layout.load.may_split
                && weight.entities >= SPLIT_ENTITIES_MIN.into()
                && self.is_far_off(load, lightest)
                && candidates.get(&node).is_none_or(|best| best.1 < weight.load)
            {
                candidates.insert(node, (load, weight.load, *group, first));
            }
        }
        let mut candidates: Vec<_> = candidates.into_values().collect();
        candidates.shared_sort_by(|a, b| b.0.total_cmp(&a.0).then(a.2.cmp(&b.2)));
        let heaviest = candidates.first().map_or(0.0, |it| it.0);
        let needed = loads().filter(|load| *load < LIGHT * self.fair).count().max(1);
        let chosen = candidates.into_iter().take_while(|it| it.0 >= NEARLY_HEAVIEST * heaviest).take(needed);
        chosen.map(|(.., group, first)| (group, first)).collect()
    }

    fn make(&mut self, Move { group, replicas, .. }: Move) {
        let (group, at) = self.free.remove(group);
        self.view.replace(group, &at.replicas, &replicas);
        self.changes.push((group, replicas));
    }

    fn count_copy(&mut self, group: GroupId, at: &Placement, to: NodeKey) {
        *self.sending.entry(self.sender(group, at)).or_default() += 1;
        self.receiving.push(to);
    }

    fn sender(&self, group: GroupId, at: &Placement) -> NodeKey {
        self.view.layout.load.leaders.get(&group).copied().unwrap_or(at.replicas[0])
    }

    fn available(&self) -> impl Iterator<Item = NodeKey> {
        self.view.layout.nodes.keys().copied().filter(|node| self.is_available(*node))
    }

    fn is_available(&self, node: NodeKey) -> bool {
        self.view.status(node) == NodeStatus::Available
    }

    fn has_given_up(&self, group: usize, node: NodeKey) -> bool {
        self.view.layout.load.given_up.contains(&(self.free[group].0, node))
    }

    fn may_lead(&self, node: NodeKey) -> bool {
        self.is_available(node) && self.view.layout.should_lead(node)
    }

    fn led(&self, node: NodeKey) -> f64 {
        self.view.led.get(&node).copied().unwrap_or(0.0)
    }

    fn weight(&self, group: usize) -> f64 {
        self.view.weights[&self.free[group].0].load
    }
}

/// Returns the first of the moves with the highest gain.
fn best_of(moves: impl Iterator<Item = Move>) -> Option<Move> {
    moves.reduce(|best, next| if next.gain > best.gain { next } else { best })
}
