//! The part of a run in which links stay slow, while a well-connected majority has to keep serving.

use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rand::RngExt;

use super::{CHECKS_MAX, Check, Fault, HEALING_MAX, LOAD_TIME, Sim, Simulation, Verdict, Violation};

/// The round trips of a single slow node, in milliseconds. The ranges begin where it exceeds a heartbeat, the limit for
/// leaders, the probes of gossip, and its suspicion.
const ONE_NODE_MS: [Range<u64>; 4] = [100..200, 200..320, 320..1_000, 1_000..8_000];

/// The round trips if all links are slow. With longer ones, no majority would be well connected.
const ALL_NODES_MS: Range<u64> = 100..150;

/// A gradual delay grows in this many steps, one in each [`LOAD_TIME`].
const GRADUAL_STEPS: u32 = 8;

impl Simulation {
    /// Slows the links of one node or of all, and runs `check` on each well-connected node meanwhile.
    pub(super) fn run_slow_links(&mut self, sim: &Sim, check: &Check) -> Result<(), Violation> {
        self.end_faults();
        self.run_until(HEALING_MAX, "the cluster heals", |me| me.is_whole(sim))?;
        self.run_for(LOAD_TIME)?;

        let nodes = self.hosts.len();
        let node = self.rng.random_range(0..sim.nodes);
        let slow_node = (self.rng.random_ratio(4, 5) && self.cluster().can_lose(&[node])).then_some(node);
        let mut pairs: Vec<_> = (0..nodes).flat_map(|a| (0..a).map(move |b| (b, a))).collect();
        let mut range = ALL_NODES_MS;
        if slow_node.is_some() {
            pairs.retain(|&(a, b)| a == node || b == node);
            range = ONE_NODE_MS[self.rng.random_range(0..ONE_NODE_MS.len())].clone();
        }
        let round_trip = Duration::from_millis(self.rng.random_range(range));
        let steps = if self.rng.random() { GRADUAL_STEPS } else { 1 };
        let until = self.clock.now() + LOAD_TIME * (GRADUAL_STEPS + 2) + CHECKS_MAX;
        let delay = |step| Fault::Delay { pairs: pairs.clone(), round_trip: round_trip * step / steps };

        // The other clients only meet the beginning, because their handlers hold threads, which is a fault of its own.
        self.shared.has_failures.store(true, Ordering::Relaxed);
        self.begin_fault(delay(1), until);
        self.run_for(LOAD_TIME)?;
        self.shared.end();
        self.run_for(LOAD_TIME)?;

        let mut checks = Vec::new();
        for host in self.hosts.iter().filter(|host| Some(host.number) != slow_node) {
            if let Some(incarnation) = host.incarnation()
                && let Some(client) = self.shared.client(incarnation)
            {
                let verdict = Verdict::default();
                self.shared.spawn(incarnation, check.task(client, verdict.clone()));
                checks.push(verdict);
            }
        }
        for step in 2..=steps {
            self.begin_fault(delay(step), until);
            self.run_for(LOAD_TIME)?;
        }

        let have_ended = |_: &Self| checks.iter().all(|verdict| verdict.get().is_some());
        self.run_until(CHECKS_MAX, "well-connected nodes keep running", have_ended)?;
        checks.iter().filter_map(|verdict| verdict.get().cloned()).collect()
    }
}
