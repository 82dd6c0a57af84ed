//! Many reads and lookups from every node, while leaders are deposed and voters change.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use casty::prelude::*;
use casty::testkit::sim::{Client, FaultKind, Faults, Scenario, Sim};
use casty_tests::thorough::repetitions;
use tokio::time::{MissedTickBehavior, interval, timeout};

const COUNTERS: usize = 3;

/// Callers give up early, so that those of a deposed leader keep calling while its successor answers.
const PATIENCE: Duration = Duration::from_millis(60);

#[persistent(index(count))]
#[derive(Default)]
struct Counter {
    count: u64,
}

#[actor(name = "reads.Counter")]
impl Counter {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    fn add(&mut self) -> u64 {
        self.count += 1;
        self.count
    }

    #[message]
    fn count(&self) -> u64 {
        self.count
    }
}

/// The highest count of each counter that any call has returned. Counts only grow, so a call that starts later must not find less.
#[derive(Default)]
struct Workload {
    seen: [AtomicU64; COUNTERS],
}

impl Workload {
    fn add_to(run: &mut Scenario) {
        let workload = Arc::new(Self::default());
        run.setup(|client| async move { Ok(client.node().entities::<Counter>("counter").start().await?) });
        for _ in 0..2 {
            let workload = workload.clone();
            run.client(move |client| workload.clone().call(client));
        }
        run.finally("no count that was seen is lost", move |client| workload.clone().check(client));
    }

    async fn call(self: Arc<Self>, mut client: Client) {
        let counters = client.program::<Entities<Counter>>();
        let mut pace = interval(Duration::from_millis(15));
        pace.set_missed_tick_behavior(MissedTickBehavior::Skip);
        while client.goes_on() {
            pace.tick().await;
            let number = client.random(0..COUNTERS as u64) as usize;
            let id = number.to_string();
            let least = self.seen[number].load(Ordering::Relaxed);

            let (call, least, found) = match client.random(0..6) {
                0 => ("a write", least + 1, counters.entity(&*id).add().timeout(PATIENCE).await.ok()),
                1 => ("a lookup", least, look_up(&counters, &id).await),
                _ => ("a read", least, counters.entity(&*id).count().timeout(PATIENCE).await.ok()),
            };
            let Some(found) = found else { continue };
            if found < least {
                return client.violates("calls are linearizable", format!("{call} of {id} has {found}, not {least}"));
            }
            self.seen[number].fetch_max(found, Ordering::Relaxed);
        }
    }

    async fn check(self: Arc<Self>, client: Client) -> Result<(), String> {
        let counters = client.program::<Entities<Counter>>();
        for (number, seen) in self.seen.iter().enumerate() {
            let seen = seen.load(Ordering::Relaxed);
            let count = counters.entity(number.to_string()).count().await.map_err(|error| error.to_string())?;
            if seen == 0 || count < seen {
                return Err(format!("{number} has {count}, and its callers have seen {seen}"));
            }
        }
        Ok(())
    }
}

/// Returns the count that the index has of a counter.
async fn look_up(counters: &Entities<Counter>, id: &str) -> Option<u64> {
    let entries = timeout(PATIENCE, counters.index(Counter::BY_COUNT).all()).await.ok()?.ok()?;
    entries.iter().find(|entry| entry.id.as_str() == id).map(|entry| entry.value)
}

/// Returns faults that leave a deposed leader running, often with some of its followers.
fn partitions() -> Faults {
    use FaultKind::*;
    let kinds = [Halves, Bridge, OneWay, Deaf, Mute, SlowLink, BrokenConnections, Pause, Freeze, Move];
    kinds.into_iter().fold(Faults::none(), Faults::with).longest(Duration::from_millis(1_500))
}

#[test]
fn reads_are_linearizable_while_leaders_of_three_replicas_are_deposed() {
    Sim::new(3).observers(1).faults(partitions()).run(0..repetitions(2, 60), Workload::add_to);
}

#[test]
fn reads_are_linearizable_while_leaders_of_five_replicas_are_deposed() {
    Sim::new(5).replicas(5).faults(partitions()).run(0..repetitions(2, 60), Workload::add_to);
}

#[test]
fn reads_are_linearizable_while_voters_change_and_groups_split() {
    let kinds = [FaultKind::Leave, FaultKind::LeaveDuringPause, FaultKind::NewName, FaultKind::Crash, FaultKind::Split];
    let faults = kinds.into_iter().fold(partitions(), Faults::with);
    for sim in [Sim::new(4), Sim::new(5).replicas(5)] {
        sim.faults(faults.clone()).run(0..repetitions(1, 60), Workload::add_to);
    }
}

#[test]
fn reads_are_linearizable_when_witnesses_lose_power() {
    Sim::new(3).durable().faults(Faults::with_disks()).run(0..repetitions(2, 60), Workload::add_to);
}

#[test]
fn reads_are_linearizable_beside_a_node_of_an_earlier_release() {
    Sim::new(3).faults(partitions()).run(0..repetitions(2, 60), |run| {
        let older = run.seed() as usize % 3;
        run.configure(move |node, config| if node == older { config.level_newest(4) } else { config });
        Workload::add_to(run);
    });
}
