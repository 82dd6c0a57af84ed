//! The state and the latency of the links between hosts.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;

use crate::base::StableMap;

/// The number of a host.
pub(in crate::testkit::sim) type Host = usize;

/// The latency of most messages. One in [`STRAGGLERS`] has the latency [`STRAGGLING_MS`] instead.
const LATENCY_US: std::ops::RangeInclusive<u64> = 200..=2_000;
const STRAGGLERS: u32 = 200;
const STRAGGLING_MS: std::ops::RangeInclusive<u64> = 5..=60;

/// The directed links between hosts. A link works at normal speed unless it is in one of these lists.
#[derive(Clone, Debug, Default)]
pub(in crate::testkit::sim) struct Links {
    cut: BTreeSet<(Host, Host)>,
    slow: StableMap<(Host, Host), Duration>,
    /// The constant extra latency of single links.
    delays: StableMap<(Host, Host), Duration>,
    /// The extra latency of all links.
    distance: Duration,
}

impl Links {
    /// Returns links between hosts in distant places. Each delivery takes this much longer.
    pub(in crate::testkit::sim) fn with_distance(self, distance: Duration) -> Self {
        Self { distance, ..self }
    }

    /// Cuts a link. It delivers nothing.
    pub(in crate::testkit::sim) fn cut(&mut self, from: Host, to: Host) {
        self.cut.insert((from, to));
    }

    /// Slows a link down. Each delivery takes up to `by` longer.
    pub(in crate::testkit::sim) fn slow(&mut self, from: Host, to: Host, by: Duration) {
        let slow = self.slow.entry((from, to)).or_default();
        *slow = by.max(*slow);
    }

    /// Makes each delivery on a link take exactly `by` longer.
    pub(in crate::testkit::sim) fn delay(&mut self, from: Host, to: Host, by: Duration) {
        self.delays.insert((from, to), by);
    }

    /// Whether a link delivers anything.
    pub(super) fn is_open(&self, from: Host, to: Host) -> bool {
        !self.cut.contains(&(from, to))
    }

    /// Returns a random latency for the next delivery on a link.
    pub(super) fn latency(&self, from: Host, to: Host, rng: &mut StdRng) -> Duration {
        let usual = match rng.random_ratio(1, STRAGGLERS) {
            true => Duration::from_millis(rng.random_range(STRAGGLING_MS)),
            false => Duration::from_micros(rng.random_range(LATENCY_US)),
        };
        let slow = self.slow.get(&(from, to)).map_or(Duration::ZERO, |most| most.mul_f64(rng.random()));
        let delay = self.delays.get(&(from, to)).copied().unwrap_or_default();
        usual + slow + delay + self.distance
    }
}
