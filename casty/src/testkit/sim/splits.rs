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

#[cfg(all(test, feature = "sim"))]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::super::{FaultKind, Faults, Replica, Scenario, Sim};
    use super::*;
    use crate::base::repetitions;
    use crate::entity::table::is_split;
    use crate::storage::Payload;
    use crate::testkit::workload::Pace;

    /// Returns the index of the last split in the log of a replica of a data group.
    fn last_split(replica: &Replica) -> Option<u64> {
        let entries = replica.table.as_ref().and(replica.log.as_ref())?.read(0..u64::MAX, u64::MAX).ok()?;
        let split = entries.iter().rfind(|entry| matches!(&entry.payload, Payload::Command(it) if is_split(it)))?;
        Some(split.at.index)
    }

    fn voters_have_the_log_before_a_split(cluster: &Cluster<'_>) -> Result<(), String> {
        for leader in cluster.replicas().iter().filter(|replica| replica.leads) {
            let Some(split) = last_split(leader) else { continue };
            let lags = |it: &&Replica| it.group == leader.group && it.status.last_index < Some(split - 1);
            if let Some(voter) = cluster.replicas().iter().find(lags) {
                return Err(format!("node-{} lacks entries of group {} before {split}", voter.node, voter.group.id));
            }
        }
        Ok(())
    }

    fn a_split_stays_until_its_child_is_placed(cluster: &Cluster<'_>) -> Result<(), String> {
        let is_placed = |child| cluster.nodes().any(|(_, node)| node.wanted().iter().any(|(group, _)| *group == child));
        let has_purged = |replica: &&Replica| {
            let child = replica.table.as_ref().and_then(|table| replica.group.id.at(table.end()));
            child.is_some_and(|child| !is_placed(child)) && last_split(replica).is_none()
        };
        let purged = cluster.replicas().iter().find(has_purged);
        purged.map_or(Ok(()), |it| Err(format!("node-{} has purged the split of group {}", it.node, it.group.id)))
    }

    #[test]
    fn no_voter_needs_a_snapshot_before_the_child_has_a_majority() {
        // The faults follow each other so quickly that they meet the splits.
        let faults = Faults::none().with(FaultKind::Split).with(FaultKind::SlowLink);
        let faults = faults.every(Duration::from_millis(200)).longest(Duration::from_millis(400));
        let mut sim = Sim::mixed().faults(faults).lasting(Duration::from_secs(2));
        (sim.raft.snapshot_entries, sim.raft.log_entries_kept) = (5, 0);
        sim.run(0..repetitions(2, 50), |run| {
            run.mixed();
            run.always(("each voter has the log before a split", voters_have_the_log_before_a_split));
            run.always(("a split stays in the log until its child is placed", a_split_stays_until_its_child_is_placed));
        });
    }

    #[test]
    fn a_loss_of_power_in_the_middle_of_a_separation_loses_nothing() {
        let faults = Faults::none().with(FaultKind::Split).with(FaultKind::PowerLoss).with(FaultKind::Blackout);
        let faults = faults.every(Duration::from_millis(500)).longest(Duration::from_millis(300));
        let mut sim = Sim::new(3).durable().faults(faults).lasting(Duration::from_secs(3));
        // Checkpoints have to meet the copies, and rows have to leave the memory, or else a wrong copy would stay hidden.
        sim.raft.checkpoint_bytes = 256;
        let interruptions = Arc::new(AtomicUsize::new(0));
        let scenario = |run: &mut Scenario| {
            run.mixed_of(None, Pace { objects: 40, ..Pace::default() });
            let interruptions = interruptions.clone();
            let mut copying = Vec::<usize>::new();
            let count = move |cluster: &Cluster<'_>| {
                let is_up = |number: &usize| cluster.nodes().any(|(running, _)| running == *number);
                interruptions.fetch_add(copying.iter().filter(|number| !is_up(number)).count(), Ordering::Relaxed);
                copying = cluster.nodes_that_copy_rows();
                copying.retain(is_up);
                Ok(())
            };
            run.always(("interruptions are counted", count));
            run.finally("each group gets its own rows", async |client| {
                while client.node().is_separating_rows() {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
                Ok(())
            });
        };

        // In about half of the runs, no loss of power meets a copy.
        let mut seeds = 0..200;
        while interruptions.load(Ordering::Relaxed) < repetitions(3, 100) {
            let seed = seeds.next().expect("too few losses of power have met a copy");
            sim.run(seed..seed + 1, scenario);
        }
    }
}
