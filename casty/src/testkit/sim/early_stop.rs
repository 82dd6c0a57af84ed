//! The random choice of a stop of all nodes between the founding of a cluster and its first rise.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::fault::{Fault, FaultKind};
use super::sim::Sim;

/// The latest stop after the founding, in milliseconds. The cluster has risen by then in most runs.
const LATEST_MS: u64 = 120;

/// The longest time for which a killed node stays down, in milliseconds.
const DOWN_MS: u64 = 1_000;

/// A first start that ends early.
pub(super) struct EarlyStop {
    /// The time from the founding to the stop.
    pub(super) after: Duration,
    /// How each node stops, and for how long.
    pub(super) faults: Vec<(Fault, Duration)>,
}

impl EarlyStop {
    /// Returns the stop of a run, if it has one.
    pub(super) fn draw(sim: &Sim, seed: u64) -> Option<Self> {
        if !sim.durable || !sim.faults.kinds.contains(&FaultKind::EarlyStop) || seed % 4 != 2 {
            return None;
        }
        let mut rng = StdRng::seed_from_u64(!seed);
        let after = Duration::from_millis(rng.random_range(0..LATEST_MS));
        let kills = rng.random_ratio(2, 3);
        let stop = |node| {
            let fault = if kills { Fault::Crash { node, power: false } } else { Fault::Restart { node } };
            (fault, Duration::from_millis(rng.random_range(1..DOWN_MS)))
        };
        Some(Self { after, faults: (0..sim.nodes + sim.observers).map(stop).collect() })
    }
}
