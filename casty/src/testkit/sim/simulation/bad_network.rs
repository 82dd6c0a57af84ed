//! The part of a run in which a small fault of the network has to stay small. Unlike the other checks, these are about progress.

use std::sync::atomic::Ordering;
use std::time::Duration;

use rand::RngExt;

use super::{CHECKS_MAX, Check, Fault, FaultKind, HEALING_MAX, LOAD_TIME, Sim, Simulation, Violation};
use crate::base::{GroupId, NodeKey, SmallMap};
use crate::node::Node;
use crate::raft::LeaderId;
use crate::testkit::sim::fault::MEGABIT;
use crate::testkit::workload::{large_values, steady_calls};

/// The size of a large write.
const LARGE_BYTES: usize = 1_000_000;

/// The number of large writes that a node misses.
const BACKLOG_WRITES: usize = 40;

/// A copy may take this many times what its link needs, and have this many times its bytes.
const TIME_FACTOR: f64 = 1.5;
const BYTES_FACTOR: f64 = 1.3;

/// The time in which links open again.
const RECONNECT_MAX: Duration = Duration::from_secs(3);

/// The time after the last other fault in which leaders still move.
const SETTLING_TIME: Duration = Duration::from_secs(15);

/// The time after the last other fault in which a node whose links kept breaking may lead again.
const HOLD_BACK_TIME: Duration = Duration::from_secs(65);

const LEADERS_STAY: &str = "no leader changes without a fault";
const CATCHES_UP: &str = "each replica catches up at the speed of its link";
const SENT_ONCE: &str = "data is sent once";
const SERVES: &str = "a connected majority serves";

type Leaders = SmallMap<GroupId, LeaderId>;

impl Simulation {
    /// Runs one of the situations on a cluster that is otherwise idle.
    pub(super) fn run_bad_network(&mut self, sim: &Sim) -> Result<(), Violation> {
        self.shared.end();
        self.end_faults();
        self.run_until(HEALING_MAX, "the cluster heals", |me| me.is_whole(sim) && me.is_idle())?;
        self.check_on(0..self.founders, &Check::new(SERVES, |client| large_values::write(client, 1, 1)))?;
        let all_may_lead = |me: &Self| me.cluster().nodes().all(|(_, node)| !node.holds_nodes_back());
        self.run_until(HOLD_BACK_TIME, "each node may lead again", all_may_lead)?;
        self.run_for(SETTLING_TIME)?;

        let megabits = if self.rng.random() { 5 } else { 20 };
        match self.rng.random_range(0..3) {
            0 => self.write_over_narrow_links(sim, megabits),
            1 => self.catch_up_over_narrow_link(sim, megabits),
            _ => self.reconnect_without_lookups(),
        }
    }

    /// Narrows the links of all hosts, and writes and reads a large value.
    fn write_over_narrow_links(&mut self, sim: &Sim, megabits: u64) -> Result<(), Violation> {
        let leaders = self.leaders();
        self.begin_fault(Fault::NarrowLinks { nodes: (0..self.hosts.len()).collect(), megabits }, Duration::MAX);
        self.network.take_counts();

        // The value goes to its leader, and from there to each other replica.
        let began = self.clock.now();
        let host = self.rng.random_range(0..self.hosts.len());
        self.check_on(host..host + 1, &Check::new(SERVES, |client| large_values::write(client, 1, LARGE_BYTES)))?;
        self.wait_for_replicas(began, sim.replicas.min(sim.nodes) * LARGE_BYTES, megabits)?;
        check_sent(self.network.take_counts().into_values().max().unwrap_or(0), LARGE_BYTES)?;

        self.check_on(host..host + 1, &Check::new(SERVES, |client| large_values::read(client, LARGE_BYTES)))?;
        self.check_leaders(&leaders, None)
    }

    /// Cuts a host off while the others write, and lets it return behind a narrow link.
    fn catch_up_over_narrow_link(&mut self, sim: &Sim, megabits: u64) -> Result<(), Violation> {
        let node = self.rng.random_range(0..sim.nodes);
        if !self.cluster().can_lose(&[node]) {
            return Ok(());
        }
        let others = || (0..self.hosts.len()).filter(|other| *other != node);
        let links = others().flat_map(|other| [(node, other), (other, node)]).collect();
        let writer = others().next().unwrap_or(node);
        self.shared.has_failures.store(true, Ordering::Relaxed);
        self.begin_fault(Fault::Cut { kind: FaultKind::Halves, links }, Duration::MAX);

        self.run_for(RECONNECT_MAX)?;
        let backlog = |client| large_values::write(client, BACKLOG_WRITES, LARGE_BYTES);
        self.check_on(writer..writer + 1, &Check::new(SERVES, backlog))?;
        self.run_for(SETTLING_TIME)?;

        let leaders = self.leaders();
        self.end_faults();
        self.begin_fault(Fault::NarrowLinks { nodes: vec![node], megabits }, Duration::MAX);
        self.network.take_counts();
        let is_back = |me: &Self| me.all_ready() && me.are_all_linked();
        self.run_until(HEALING_MAX, "a node returns after a cut", is_back)?;

        let bytes = BACKLOG_WRITES * LARGE_BYTES;
        self.wait_for_replicas(self.clock.now() + LOAD_TIME, bytes, megabits)?;
        let counts = self.network.take_counts().into_iter();
        check_sent(counts.filter(|((_, to), _)| *to == node).map(|(_, sent)| sent).sum(), bytes)?;
        let returned = self.cluster().nodes().find(|(number, _)| *number == node).map(|(_, node)| node.me().key);
        self.check_leaders(&leaders, returned)
    }

    /// Breaks all connections while the lookups of all hosts are slow or fail.
    fn reconnect_without_lookups(&mut self) -> Result<(), Violation> {
        let hosts = self.hosts.len();
        let by = if self.rng.random() { Duration::from_secs(5) } else { Duration::MAX };
        self.shared.has_failures.store(true, Ordering::Relaxed);
        self.begin_fault(Fault::SlowLookups { nodes: (0..hosts).collect(), by }, Duration::MAX);
        for (a, b) in (0..hosts).flat_map(|a| (0..a).map(move |b| (a, b))) {
            self.begin_fault(Fault::BrokenConnections { a, b }, Duration::ZERO);
        }

        self.run_for(LOAD_TIME)?;
        self.run_until(RECONNECT_MAX, "a name lookup never blocks a reconnect", Self::are_all_linked)?;
        self.check_on(0..hosts, &Check::new(SERVES, steady_calls::check))
    }

    fn are_all_linked(&self) -> bool {
        let nodes: Vec<_> = self.cluster().nodes().map(|(_, node)| node).collect();
        let is_linked = |from: &Node, to: NodeKey| from.me().key == to || from.reaches(to);
        nodes.iter().all(|from| nodes.iter().all(|to| is_linked(from, to.me().key)))
    }

    /// Returns the leader of the highest term of each group.
    fn leaders(&self) -> Leaders {
        let mut leaders = Leaders::new();
        for replica in self.cluster().replicas() {
            if let Some(leader) = replica.status.leader
                && leaders.get(&replica.group.id).is_none_or(|known| known.term < leader.term)
            {
                leaders.insert(replica.group.id, leader);
            }
        }
        leaders
    }

    /// Checks that each group has kept its leader, or has handed over once to a node that has returned.
    fn check_leaders(&self, before: &Leaders, returned: Option<NodeKey>) -> Result<(), Violation> {
        for (group, now) in self.leaders() {
            let Some(before) = before.get(&group) else { continue };
            let has_handed_over = Some(now.node) == returned && now.term == before.term + 1;
            if now != *before && !has_handed_over {
                let explanation = format!("group {group} had the leader {before:?}, and now has {now:?}");
                return Err(Violation { invariant: LEADERS_STAY.to_owned(), explanation });
            }
        }
        Ok(())
    }

    /// Waits until the replicas of each group have applied the same entries, for which a link has to carry these bytes.
    fn wait_for_replicas(&mut self, began: Duration, bytes: usize, megabits: u64) -> Result<(), Violation> {
        let have_caught_up = |me: &Self| {
            let cluster = me.cluster();
            let replicas = cluster.replicas();
            replicas.iter().all(|a| replicas.iter().all(|b| a.group != b.group || a.status.applied == b.status.applied))
        };
        let needed = Duration::from_secs_f64(bytes as f64 / (megabits * MEGABIT) as f64);
        self.run_until(needed + CHECKS_MAX, CATCHES_UP, have_caught_up)?;

        let took = self.clock.now().saturating_sub(began);
        self.note(format!("the replicas have caught up in {took:?}, and the link needs {needed:?}"));
        if took > needed.mul_f64(TIME_FACTOR) {
            let explanation = format!("{bytes} bytes took {took:?}, and the link needs {needed:?}");
            return Err(Violation { invariant: CATCHES_UP.to_owned(), explanation });
        }
        Ok(())
    }
}

fn check_sent(sent: u64, needed: usize) -> Result<(), Violation> {
    if sent as f64 > needed as f64 * BYTES_FACTOR {
        let explanation = format!("a node that needs {needed} bytes was sent {sent}");
        return Err(Violation { invariant: SENT_ONCE.to_owned(), explanation });
    }
    Ok(())
}
