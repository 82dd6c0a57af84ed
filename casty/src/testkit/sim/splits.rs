//! Asks groups to split at random buckets, shortly before faults, so that these hit each step of a split.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::cluster::Cluster;

/// The longest time from a request to the next fault, in milliseconds. A split takes about as long.
const LEAD_MS_MAX: u64 = 40;

/// The most splits in a run. Each group makes the run slower.
const SPLITS_MAX: usize = 4;

pub(super) struct Splits {
    rng: StdRng,
    /// The time of the fault before which the last request was made.
    asked_for: Duration,
    lead: Duration,
    /// How many children this run may have.
    children: usize,
}

impl Splits {
    pub(super) fn new(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(!seed);
        Self {
            children: rng.random_range(2..=SPLITS_MAX),
            rng,
            asked_for: Duration::ZERO,
            lead: Duration::from_millis(LEAD_MS_MAX),
        }
    }

    /// Asks for a split if it is time, and returns a note about it.
    pub(super) fn ask(&mut self, cluster: &Cluster<'_>, next_fault: Duration) -> Option<String> {
        if self.asked_for == next_fault || cluster.now() + self.lead < next_fault {
            return None;
        }
        (self.asked_for, self.lead) = (next_fault, Duration::from_millis(self.rng.random_range(1..=LEAD_MS_MAX)));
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
