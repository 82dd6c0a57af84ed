//! The random choice of a fault that lasts for minutes.

use std::ops::Range;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::fault::{Fault, FaultKind};
use super::scenario::Check;
use super::sim::Sim;
use crate::base::Level;
use crate::node::ops::report::FindingKind;

/// The durations, in milliseconds. Each is longer than the time after which leaders drop the sessions of a caller that is gone.
const LASTS_MS: Range<u64> = 70_000..130_000;

/// A cut or an outage of minutes.
pub(super) struct LongFault {
    pub(super) fault: Fault,
    pub(super) lasts: Duration,
    /// Whether the cluster waits for an unreachable node for longer than the fault lasts. Otherwise it removes the node.
    pub(super) is_awaited: bool,
    /// Whether clients make requests while the fault ends. Otherwise the final checks make the first ones.
    pub(super) ends_under_load: bool,
}

impl LongFault {
    pub(super) fn draw(sim: &Sim, seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let nodes = sim.nodes + sim.observers;
        let node = rng.random_range(0..nodes);
        let cut = |kind, is_cut: &dyn Fn(usize, usize) -> bool| {
            let links = (0..nodes).flat_map(|from| (0..nodes).map(move |to| (from, to)));
            Fault::Cut { kind, links: links.filter(|&(from, to)| from != to && is_cut(from, to)).collect() }
        };
        let fault = match rng.random_range(0..10) {
            0 => cut(FaultKind::Deaf, &|_, to| to == node),
            1 => cut(FaultKind::Mute, &|from, _| from == node),
            2 => cut(FaultKind::Halves, &|_, _| true),
            3 | 4 => Fault::Pause { node, clock_stops: rng.random() },
            5 => Fault::Crash { node, power: rng.random() },
            6 if sim.durable => Fault::Blackout,
            7 if sim.durable && sim.faults.kinds.contains(&FaultKind::HungDisk) => Fault::HungDisk { node },
            _ => cut(FaultKind::Halves, &|from, to| from == node || to == node),
        };
        let lasts = Duration::from_millis(rng.random_range(LASTS_MS));
        Self { fault, lasts, is_awaited: rng.random(), ends_under_load: rng.random() }
    }

    /// Returns what has to hold late in the fault, and the machine that checks it.
    pub(super) fn check(&self, sim: &Sim) -> Option<(usize, Check)> {
        let Fault::HungDisk { node } = self.fault else { return None };
        let can_move = sim.nodes.min(sim.replicas) >= 3;
        let check =
            Check::new("a disk that hangs is a finding, and its node leads no group", move |client| async move {
                let report = client.node().monitor().cluster().await;
                // The machine may have got a new name, which has a number at its end.
                let is_hung = |name: &str| name.split(['-', ' ']).nth(1) == Some(&node.to_string());
                let is_found =
                    report.health.findings.iter().any(|it| it.kind == FindingKind::DiskHangs && is_hung(&it.text));
                let leads =
                    report.groups.iter().any(|group| group.leader.as_ref().is_some_and(|id| is_hung(id.as_str())));
                // A node of an earlier release says nothing about its disk.
                if client.node().level() < Level::NEWEST || is_found && !(leads && can_move) {
                    return Ok(());
                }
                Err(format!("node-{node} leads: {leads}. The status is: {}", report.health))
            });
        Some(((node + 1) % sim.nodes, check))
    }
}
