//! The latest round trips to each peer.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::base::{NodeKey, SharedSort, StableMap};

/// The number of measurements that are kept for each peer.
const SAMPLES: usize = 5;

/// The round trips to all peers. They outlast a link, because a very slow link often breaks and returns.
#[derive(Default)]
pub(crate) struct RoundTrips(Mutex<StableMap<NodeKey, RoundTrip>>);

/// The round trip to one peer. It is zero until it has been measured.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RoundTrip {
    /// The newest comes first.
    samples: [Duration; SAMPLES],
    answered_at: Option<Instant>,
}

impl RoundTrip {
    /// Returns the median, which a single delay does not change.
    pub(crate) fn usual(mut self) -> Duration {
        self.samples.shared_sort();
        self.samples[SAMPLES / 2]
    }

    /// Returns an estimate that rises with the first slow answer, and falls only with the median.
    pub(crate) fn cautious(self) -> Duration {
        self.usual().max(self.samples[0])
    }
}

impl RoundTrips {
    /// Records an answer that has just arrived.
    pub(crate) fn record(&self, peer: NodeKey, took: Duration) {
        let mut peers = self.0.lock();
        let round_trip = peers.entry(peer).or_default();
        // After a pause, a node answers several pings at once. That counts as one delay.
        if round_trip.answered_at.is_some_and(|at| at.elapsed() < took) {
            return;
        }
        round_trip.samples.rotate_right(1);
        round_trip.samples[0] = took;
        round_trip.answered_at = Some(Instant::now());
    }

    pub(crate) fn to(&self, peer: NodeKey) -> RoundTrip {
        self.0.lock().get(&peer).copied().unwrap_or_default()
    }

    /// Forgets the peers that are no longer in the cluster.
    pub(crate) fn retain(&self, is_in_cluster: impl Fn(NodeKey) -> bool) {
        self.0.lock().retain(|peer, _| is_in_cluster(*peer));
    }
}
