//! Entities with flows: the cost of a call, and a million flows that sleep.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use casty::durable::{Run, When};
use casty::prelude::*;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::growth::resident_bytes;
use crate::load::{Call, Cluster, Load, on_one_thread};

const SLEEPERS: usize = 1_000_000;
const CALLERS: usize = 250;

/// How many calls of each run are measured.
pub const CALLS: usize = 8;

/// Gets a permit whenever a run has come to a pause or to its end.
static ARRIVED: Semaphore = Semaphore::const_new(0);

static LIVE: AtomicUsize = AtomicUsize::new(0);

#[persistent]
pub struct Walker {
    /// The number of the last pause that its run may pass.
    passed: u64,
    total: u64,
}

#[actor(name = "counts.Walker", messages = "counts.walker")]
impl Walker {
    fn new(_: EntityId) -> Self {
        LIVE.fetch_add(1, Ordering::Relaxed);
        Self { passed: 0, total: 0 }
    }

    /// Makes the `earlier` calls, and after a pause the measured ones.
    #[flow]
    async fn walk(flow: &mut Run<'_, Self>, to: EntityId, earlier: usize) {
        let to = flow.entity::<Self>("walker", to);
        for (pause, calls) in (1..).zip([earlier, CALLS]) {
            for _ in 0..calls {
                flow.call(&to, Increase { by: 1 }).undo(Increase { by: 0 }).await;
            }
            flow.with("arrive", |_, _| ARRIVED.add_permits(1)).await;
            flow.until("pause", When::after(Duration::MAX), |walker| walker.passed >= pause).await;
        }
    }

    #[message]
    fn pass(&mut self) {
        self.passed += 1;
    }

    #[message]
    fn increase(&mut self, by: u64) -> u64 {
        self.total += by;
        self.total
    }

    #[flow]
    async fn doze(flow: &mut Run<'_, Self>) {
        flow.with("arrive", |_, _| ARRIVED.add_permits(1)).await;
        flow.sleep("night", When::after(Duration::from_secs(86_400))).await;
    }
}

impl Drop for Walker {
    fn drop(&mut self) {
        LIVE.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Begins a run of each entity, which makes `earlier` calls and pauses.
pub async fn begin(walkers: &Entities<Walker>, ids: &[EntityId], earlier: usize) -> Result<(), BoxError> {
    for id in ids {
        walkers.entity(id.clone()).send(Walk { to: format!("{id}/target").into(), earlier }).await?;
    }
    arrivals(ids.len()).await
}

/// Lets each run make [`CALLS`] calls. They include the cost of one pause.
pub async fn stretch(walkers: &Entities<Walker>, ids: &[EntityId]) -> Result<(), BoxError> {
    for id in ids {
        walkers.entity(id.clone()).send(Pass).await?;
    }
    arrivals(ids.len()).await
}

async fn arrivals(runs: usize) -> Result<(), BoxError> {
    ARRIVED.acquire_many(runs.try_into()?).await?.forget();
    Ok(())
}

/// Prints the memory while a million flows sleep.
pub fn sleepers() -> Result<(), BoxError> {
    on_one_thread(async {
        let cluster = Cluster::start(Load { call: Call::Write, callers: 0, entities: 20_000, nodes: 3 }).await?;
        let mut on_each = Vec::new();
        for node in cluster.nodes() {
            on_each.push(node.entities::<Walker>("sleeper").passivate_after(Duration::from_secs(1)).start().await?);
        }
        let before = resident_bytes()?;
        let begun = Instant::now();
        let mut callers = JoinSet::<Result<(), BoxError>>::new();
        for caller in 0..CALLERS {
            let sleepers = on_each[0].clone();
            callers.spawn(async move {
                for number in (caller..SLEEPERS).step_by(CALLERS) {
                    sleepers.entity(format!("user-{number}")).doze().await?;
                    arrivals(1).await?;
                }
                Ok(())
            });
        }
        callers.join_all().await.into_iter().collect::<Result<(), _>>()?;
        println!("{SLEEPERS} flows have begun in {:.0?}", begun.elapsed());
        sleep(Duration::from_secs(5)).await;
        let live = LIVE.load(Ordering::Relaxed);
        let bytes = (resident_bytes()? - before) / (3 * SLEEPERS) as f64;
        println!("{live} entities are in memory; an entity with its flow takes {bytes:.0} bytes on each replica");
        let begun = Instant::now();
        let counts = cluster.nodes()[0].monitor().flows().await?.flows;
        println!("an operator counts {} runs in {:.1?}", counts.iter().map(|it| it.runs).sum::<u64>(), begun.elapsed());
        Ok(())
    })
}
