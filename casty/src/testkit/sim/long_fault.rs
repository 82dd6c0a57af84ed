//! The random choice of a fault that lasts for minutes.

use std::ops::Range;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::fault::{Fault, FaultKind};
use super::sim::Sim;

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
            _ => cut(FaultKind::Halves, &|from, to| from == node || to == node),
        };
        let lasts = Duration::from_millis(rng.random_range(LASTS_MS));
        Self { fault, lasts, is_awaited: rng.random(), ends_under_load: rng.random() }
    }
}
