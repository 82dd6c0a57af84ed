//! Asks groups to split at random times and buckets.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::cluster::Cluster;

/// The longest time between two requests, in milliseconds.
const PAUSE_MS_MAX: u64 = 1_500;

/// The most splits in a run. Each group makes the run slower.
const SPLITS_MAX: usize = 4;

pub(super) struct Splits {
    rng: StdRng,
    next: Duration,
    /// How many children this run may have.
    children: usize,
}

impl Splits {
    pub(super) fn new(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(!seed);
        Self { children: rng.random_range(1..=SPLITS_MAX), rng, next: Duration::ZERO }
    }

    /// Asks for a split if it is time, and returns a note about it.
    pub(super) fn ask(&mut self, cluster: &Cluster<'_>) -> Option<String> {
        if cluster.now() < self.next {
            return None;
        }
        self.next = cluster.now() + Duration::from_millis(self.rng.random_range(0..PAUSE_MS_MAX));
        let leads = |replica: &&super::Replica| replica.table.is_some() && replica.leads;
        let leaders: Vec<_> = cluster.replicas().iter().filter(leads).collect();
        let replica = leaders.choose(&mut self.rng)?;
        let (_, node) = cluster.nodes().find(|(number, _)| *number == replica.node)?;
        let (group, end) = (replica.group.id, replica.table.as_ref()?.end());
        let has_room = node.leaders().iter().filter(|(group, _)| group.is_child()).count() < self.children;
        let first = (has_room && group.first() + 1 < end).then(|| self.rng.random_range(group.first() + 1..end))?;
        node.want_split(group, first);
        Some(format!("node-{} should split group {group} at bucket {first}", replica.node))
    }
}
