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
    /// The bandwidth of single hosts in each direction, in bytes a second.
    narrow: StableMap<Host, u64>,
    /// How long the lookups of single hosts take.
    lookups: StableMap<Host, Duration>,
}

/// A narrow link, whose buffer all connections through it share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Bottleneck {
    From(Host),
    To(Host),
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

    /// Limits the bandwidth of a host. All its connections share that, in each direction.
    pub(in crate::testkit::sim) fn narrow(&mut self, host: Host, bytes_a_second: u64) {
        self.narrow.insert(host, bytes_a_second);
    }

    /// Makes each name lookup of a host take this long.
    pub(in crate::testkit::sim) fn slow_lookups(&mut self, host: Host, by: Duration) {
        self.lookups.insert(host, by);
    }

    /// Returns the narrow link between two hosts with its bandwidth, if there is one.
    pub(super) fn bottleneck(&self, from: Host, to: Host) -> Option<(Bottleneck, u64)> {
        if from == to {
            return None;
        }
        let sending = self.narrow.get(&from).map(|rate| (Bottleneck::From(from), *rate));
        sending.or_else(|| self.narrow.get(&to).map(|rate| (Bottleneck::To(to), *rate)))
    }

    pub(super) fn lookup_time(&self, host: Host) -> Duration {
        self.lookups.get(&host).copied().unwrap_or_default()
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
