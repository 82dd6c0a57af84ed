//! Tracks what is broken and chooses the next fault. This code does no I/O, so that a seed determines all faults.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::fault::Fault;
use crate::processes::{Partition, Quality};

/// The faults that are in effect now.
#[derive(Debug)]
pub(super) struct Damage {
    nodes: Vec<Node>,
    parted: bool,
    slow: bool,
    can_part: bool,
    can_delay: bool,
    /// Whether the nodes keep their replicas when their processes are killed.
    durable: bool,
    /// The number of replicas of each group.
    replicas: usize,
    splits: usize,
    /// The nodes whose processes have started before the present rollout.
    outdated: BTreeSet<usize>,
    rng: StdRng,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Node {
    state: State,
    /// Whether the node holds all replicas that it should. If not, the node is lost: the replicas of its last incarnation have
    /// not been rebuilt yet.
    has_replicas: bool,
    /// Whether the node has left the cluster, or is leaving it, and has not been restarted.
    left: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Up,
    Paused,
    Leaving,
    Down,
}

impl Node {
    const WHOLE: Self = Self { state: State::Up, has_replicas: true, left: false };
    /// A node that the cluster does not need.
    const SPARE: Self = Self { state: State::Down, has_replicas: true, left: true };
}

/// The maximum number of nodes that are paused at a time.
const PAUSED_MAX: usize = 2;

/// The most splits in a round. Each group takes processor time.
const SPLITS_MAX: usize = 6;

/// How many times as often as a kill a node gets the program that is being rolled out.
const DEPLOY_WEIGHT: u32 = 8;

impl Damage {
    /// Returns the state of a healthy cluster. `can_part` and `can_delay` say which faults the network supports.
    pub(super) fn none(nodes: usize, replicas: usize, can_part: bool, can_delay: bool, seed: u64) -> Self {
        let nodes = vec![Node::WHOLE; nodes];
        let rng = StdRng::seed_from_u64(seed);
        Self {
            nodes,
            parted: false,
            slow: false,
            can_part,
            can_delay,
            durable: false,
            replicas,
            splits: 0,
            outdated: BTreeSet::new(),
            rng,
        }
    }

    /// Sets that the nodes keep their replicas when their processes are killed.
    pub(super) fn of_durable_nodes(self) -> Self {
        Self { durable: true, ..self }
    }

    /// Adds nodes that have not joined yet.
    pub(super) fn with_spares(mut self, spares: usize) -> Self {
        self.nodes.extend(vec![Node::SPARE; spares]);
        self
    }

    /// Returns the nodes on which the cluster counts.
    fn members(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| **node != Node::SPARE)
    }

    /// Returns whether the processes of all members run.
    pub(super) fn all_run(&self) -> bool {
        self.members().all(|node| node.state == State::Up)
    }

    /// Returns whether the network is healthy and no node is paused. Nodes that do not run are ignored.
    pub(super) fn is_calm(&self) -> bool {
        !self.parted && !self.slow && self.nodes.iter().all(|node| node.state != State::Paused)
    }

    /// Returns whether the process of a node runs.
    pub(super) fn is_up(&self, node: usize) -> bool {
        self.nodes[node].state == State::Up
    }

    /// Returns whether no node is lost, so that every group has all its replicas.
    pub(super) fn is_whole(&self) -> bool {
        self.nodes.iter().all(|node| node.has_replicas)
    }

    /// Returns whether a majority of the replicas of each group runs and is connected.
    pub(super) fn has_majority(&self) -> bool {
        !self.parted && self.members().filter(|node| **node != Node::WHOLE).count() * 2 < self.replicas
    }

    /// Returns how many replicas every group has once all replicas are rebuilt.
    pub(super) fn replicas(&self) -> usize {
        self.replicas.min(self.nodes.iter().filter(|node| !node.left).count())
    }

    /// Records that a lost node holds all its replicas again.
    pub(super) fn has_recovered(&mut self, node: usize) {
        self.nodes[node].has_replicas = true;
    }

    /// Records that a leaving node has left.
    pub(super) fn has_left(&mut self, node: usize) {
        let has_replicas = self.replicas() == self.replicas;
        self.nodes[node] = Node { has_replicas, ..Node::SPARE };
    }

    /// Returns the lost nodes whose processes run.
    pub(super) fn lost(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|node| !self.nodes[*node].has_replicas && self.is_up(*node)).collect()
    }

    /// Records that a rollout begins. Stopped nodes get its program with their next start.
    pub(super) fn begin_rollout(&mut self) {
        self.outdated = (0..self.nodes.len()).filter(|node| self.nodes[*node].state != State::Down).collect();
    }

    /// Returns a node whose process has an earlier program.
    pub(super) fn outdated(&self) -> Option<usize> {
        self.outdated.iter().copied().find(|node| self.nodes[*node].state != State::Down)
    }

    /// Returns the time until the next fault.
    pub(super) fn pause(&mut self) -> Duration {
        Duration::from_millis(self.rng.random_range(200..1_800))
    }

    /// Chooses the next fault at random and records it.
    pub(super) fn next(&mut self) -> Fault {
        let possible = self.possible();
        let total: u32 = possible.iter().map(|(weight, _)| weight).sum();
        let mut drawn = self.rng.random_range(0..total.max(1));
        let fault = possible.into_iter().find(|(weight, _)| {
            let found = drawn < *weight;
            drawn = drawn.saturating_sub(*weight);
            found
        });
        let fault = fault.map_or(Fault::Heal, |(_, fault)| fault);
        self.record(&fault);
        fault
    }

    /// Returns and records the repairs that end all faults of the network and all pauses. Stopped nodes stay stopped.
    pub(super) fn repair(&mut self) -> Vec<Fault> {
        let mut repairs = Vec::new();
        repairs.extend(self.can_part.then_some(Fault::Heal));
        repairs.extend(self.can_delay.then_some(Fault::Quicken));
        repairs.extend(self.in_state(State::Paused).map(Fault::Resume));
        repairs.iter().for_each(|repair| self.record(repair));
        repairs
    }

    /// Returns and records the restarts of all stopped nodes.
    pub(super) fn restart(&mut self) -> Vec<Fault> {
        let restarts: Vec<_> = self.in_state(State::Down).map(Fault::Restart).collect();
        restarts.iter().for_each(|restart| self.record(restart));
        restarts
    }

    fn in_state(&self, state: State) -> impl Iterator<Item = usize> {
        (0..self.nodes.len()).filter(move |node| self.nodes[*node].state == state)
    }

    /// Returns the faults that are allowed next, with their weights.
    fn possible(&mut self) -> Vec<(u32, Fault)> {
        let mut possible = Vec::new();
        // Each group keeps a majority as long as only a minority of the replicas is lost, whichever nodes are lost.
        let lost = self.nodes.iter().filter(|node| !node.has_replicas).count();
        let room = lost < (self.replicas - 1) / 2;
        let paused = self.in_state(State::Paused).count();
        let leaves = self.in_state(State::Leaving).next().is_some();
        if self.durable && !leaves {
            possible.push((2, Fault::KillAll));
        }
        for (number, node) in self.nodes.iter().enumerate() {
            let weight = match node.has_replicas {
                // The node has no complete replicas to lose, but it should have some time to rebuild them.
                false => 1,
                // A leaving node needs the other nodes until it has left.
                true if self.durable && leaves => 0,
                true if !self.durable && !room => 0,
                true if self.is_calm() => 3,
                true => 1,
            };
            if matches!(node.state, State::Up | State::Paused) && weight > 0 {
                possible.push((weight, Fault::Kill(number)));
            }
            if node.state == State::Up && self.outdated.contains(&number) && weight > 0 {
                possible.push((DEPLOY_WEIGHT * weight, Fault::Deploy(number)));
            }
            if node.state == State::Up && node.has_replicas && room && (!self.durable || self.all_run()) {
                possible.push((weight, Fault::Leave(number)));
            }
            if node.state == State::Up && self.splits < SPLITS_MAX {
                possible.push((1, Fault::Split(number, self.rng.random())));
            }
            match node.state {
                State::Up if paused < PAUSED_MAX => possible.push((2, Fault::Pause(number))),
                State::Up | State::Leaving => {}
                State::Paused => possible.push((12, Fault::Resume(number))),
                State::Down => possible.push((6, Fault::Restart(number))),
            }
        }
        match (self.can_part, self.parted) {
            (true, false) => possible.push((12, self.partition())),
            (true, true) => possible.push((20, Fault::Heal)),
            (false, _) => {}
        }
        match (self.can_delay, self.slow) {
            (true, false) => possible.push((4, self.quality())),
            (true, true) => possible.push((6, Fault::Quicken)),
            (false, _) => {}
        }
        possible
    }

    fn partition(&mut self) -> Fault {
        let nodes = self.nodes.len();
        let mut order: Vec<_> = (0..nodes).collect();
        for place in (1..nodes).rev() {
            order.swap(place, self.rng.random_range(0..place + 1));
        }
        let (first, second) = (order[0], order[1]);
        let (few, many) = order.split_at(nodes / 2);
        let names = |nodes: &[usize]| nodes.iter().map(|node| format!("{}", node + 1)).collect::<Vec<_>>().join(",");
        let (partition, words) = match self.rng.random_range(0..7) {
            0 => (Partition::isolated(first, nodes), format!("{} is alone", first + 1)),
            1 => (Partition::one_way(first, second), format!("{} cannot send to {}", first + 1, second + 1)),
            2 => (Partition::deaf(first, nodes), format!("{} cannot receive", first + 1)),
            3 => (Partition::mute(first, nodes), format!("{} cannot send", first + 1)),
            4 => (Partition::halves(few, many), format!("{} | {}", names(few), names(many))),
            5 => {
                let (bridge, many) = (many[0], &many[1..]);
                let words = format!("{} | {}, and {} sees all", names(few), names(many), bridge + 1);
                (Partition::halves(few, many), words)
            }
            _ => (Partition::ring(nodes), "each sees its neighbours".to_owned()),
        };
        Fault::Part(partition, words)
    }

    fn quality(&mut self) -> Fault {
        let delay = Duration::from_millis(self.rng.random_range(0..30));
        let jitter = Duration::from_millis(self.rng.random_range(0..20));
        Fault::Slow(Quality { delay, jitter, loss: f64::from(self.rng.random_range(0..50)) / 1_000.0 })
    }

    pub(super) fn record(&mut self, fault: &Fault) {
        match fault {
            Fault::Kill(node) => {
                let killed = &mut self.nodes[*node];
                (killed.state, killed.has_replicas) = (State::Down, killed.has_replicas && self.durable);
            }
            Fault::KillAll => {
                self.nodes
                    .iter_mut()
                    .filter(|node| node.state != State::Leaving)
                    .for_each(|node| node.state = State::Down);
            }
            Fault::Leave(node) => self.nodes[*node] = Node { state: State::Leaving, has_replicas: false, left: true },
            Fault::Restart(node) => {
                (self.nodes[*node].state, self.nodes[*node].left) = (State::Up, false);
                self.outdated.remove(node);
            }
            Fault::Deploy(node) => {
                self.record(&Fault::Kill(*node));
                self.record(&Fault::Restart(*node));
            }
            Fault::Resume(node) => self.nodes[*node].state = State::Up,
            Fault::Pause(node) => self.nodes[*node].state = State::Paused,
            Fault::Part(..) => self.parted = true,
            Fault::Heal => self.parted = false,
            Fault::Split(..) => self.splits += 1,
            Fault::Slow(_) => self.slow = true,
            Fault::Quicken => self.slow = false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn at_most_a_minority_of_nodes_is_lost_at_a_time_and_every_node_gets_faults() {
        let (mut kinds, mut lost_at_all) = (BTreeSet::new(), BTreeSet::new());
        for seed in 0..50 {
            let mut damage = Damage::none(5, 5, true, true, seed);
            let mut lost = BTreeSet::new();
            for step in 0..500 {
                if damage.outdated().is_none() {
                    damage.begin_rollout();
                }
                let fault = damage.next();
                kinds.insert(fault.to_string().split([' ', ':']).next().unwrap().to_owned());
                if let Fault::Kill(node) | Fault::Deploy(node) | Fault::Leave(node) = fault {
                    lost.insert(node);
                    lost_at_all.insert((seed, node));
                }
                assert!(lost.len() <= 2, "seed {seed}: {lost:?}");
                if let Fault::Leave(node) = fault {
                    assert!(
                        !damage.is_up(node) && !damage.restart().contains(&Fault::Restart(node)),
                        "a leaving node must not be restarted"
                    );
                    damage.has_left(node);
                }
                // The lost replicas are rebuilt from time to time.
                if step % 10 == 0 {
                    for node in damage.lost() {
                        damage.has_recovered(node);
                        lost.remove(&node);
                    }
                }
            }
        }
        assert_eq!(lost_at_all.len(), 250, "every node in every run");
        assert_eq!(kinds.len(), 10, "{kinds:?}");
    }

    #[test]
    fn any_number_of_durable_nodes_is_killed_and_they_keep_their_replicas() {
        let (mut most_down, mut all_at_once) = (0, 0);
        for seed in 0..50 {
            let mut damage = Damage::none(5, 5, true, true, seed).of_durable_nodes();
            for _ in 0..200 {
                match damage.next() {
                    Fault::Leave(node) => {
                        assert!(
                            (0..5).all(|other| other == node || damage.is_up(other)),
                            "all other nodes must run while a node leaves"
                        );
                        damage.has_left(node);
                    }
                    Fault::KillAll => all_at_once += 1,
                    _ => {}
                }
                assert!(damage.nodes.iter().filter(|node| !node.has_replicas).count() <= 2);
                most_down = most_down.max(damage.in_state(State::Down).count());
                damage.lost().into_iter().for_each(|node| damage.has_recovered(node));
            }
        }
        assert!(most_down == 5 && all_at_once > 50, "{most_down}, {all_at_once}");
    }

    #[test]
    fn a_node_that_has_left_is_not_expected_to_hold_replicas_until_it_is_restarted() {
        let mut damage = Damage::none(3, 3, true, true, 1);
        damage.record(&Fault::Kill(1));
        assert_eq!((damage.replicas(), damage.is_whole()), (3, false));
        damage.record(&Fault::Leave(0));
        damage.has_left(0);
        assert_eq!((damage.replicas(), damage.lost()), (2, vec![]));
        damage.record(&Fault::Restart(0));
        assert_eq!((damage.replicas(), damage.lost()), (3, vec![0]));
    }

    #[test]
    fn a_cluster_is_whole_without_the_nodes_that_it_does_not_need() {
        let mut damage = Damage::none(3, 3, true, true, 1).with_spares(2);
        assert!(damage.is_whole() && damage.all_run() && damage.has_majority());
        for (fault, is_whole) in [(Fault::Restart(3), true), (Fault::Leave(0), true), (Fault::Leave(1), false)] {
            damage.record(&fault);
            if let Fault::Leave(node) = fault {
                damage.has_left(node);
            }
            assert_eq!(damage.is_whole(), is_whole, "{fault}");
        }
    }

    #[test]
    fn repairs_and_restarts_end_all_faults() {
        let mut damage = Damage::none(5, 5, true, true, 7);
        for _ in 0..100 {
            if let Fault::Leave(node) = damage.next() {
                damage.has_left(node);
            }
        }
        damage.repair();
        damage.restart();
        assert!(damage.is_calm() && (0..5).all(|node| damage.is_up(node)));
    }

    #[test]
    fn faults_that_the_network_does_not_support_are_never_chosen() {
        let mut damage = Damage::none(3, 3, false, false, 1);
        let faults: Vec<_> = (0..200).map(|_| damage.next()).collect();
        assert!(!faults.iter().any(|fault| matches!(fault, Fault::Part(..) | Fault::Heal | Fault::Slow(_))));
    }
}
