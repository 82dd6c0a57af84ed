//! A singleton whose `on_stop` takes a while, on a node that shuts down.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use casty::prelude::*;
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE};
use tokio::sync::Semaphore;

static STARTS: AtomicU64 = AtomicU64::new(0);
/// Has a permit for each instance that begins to stop.
static STOPPING: Semaphore = Semaphore::const_new(0);
/// Has a permit for each instance that may finish stopping.
static MAY_STOP: Semaphore = Semaphore::const_new(0);
/// Whether an instance started before the last one had stopped.
static OVERLAPPED: AtomicBool = AtomicBool::new(false);
static RUNS: AtomicBool = AtomicBool::new(false);

#[message]
struct Count;

/// A singleton that must not run twice at the same time, for example because it holds a lease elsewhere.
#[persistent(count)]
struct Leaseholder {
    count: u64,
}

#[actor(name = "singletons.Leaseholder")]
impl Leaseholder {
    fn new(_: EntityId) -> Self {
        Self { count: 0 }
    }

    #[handler]
    fn count(&mut self, _: Count) -> u64 {
        self.count += 1;
        self.count
    }

    fn on_start(&mut self) -> Result<(), BoxError> {
        STARTS.fetch_add(1, Ordering::SeqCst);
        OVERLAPPED.fetch_or(RUNS.swap(true, Ordering::SeqCst), Ordering::SeqCst);
        Ok(())
    }

    async fn on_stop(&mut self) {
        STOPPING.add_permits(1);
        if let Ok(permit) = MAY_STOP.acquire().await {
            permit.forget();
        }
        RUNS.store(false, Ordering::SeqCst);
    }
}

#[tokio::test(start_paused = true)]
async fn the_next_instance_starts_after_on_stop_and_only_its_callers_wait() {
    let mut cluster = Cluster::start(3).await;
    let holder = cluster.node(0).singleton::<Leaseholder>("leaseholder").start().await.unwrap();
    assert_eq!(holder.count(Count).await, Ok(1));
    let slot = casty::cluster::slot_of("leaseholder", 0);
    let home_group = casty::GroupId(1 + (slot % cluster.node(0).leaders().len() as u32) as u16);
    let home = cluster.leader_of(home_group, 0).await;
    let caller = cluster.other_than(&[home]);
    let holder = cluster.node(caller).singleton::<Leaseholder>("leaseholder").start().await.unwrap();
    let accounts = cluster.node(caller).entities::<Account>("account").start().await.unwrap();

    let leaving = cluster.take(home);
    let stopped = tokio::spawn(async move { leaving.shutdown().await });
    STOPPING.acquire().await.unwrap().forget();
    let waiting = tokio::spawn(async move { holder.count(Count).timeout(DEADLINE).await });
    let beside = (0..).map(|user| format!("user-{user}")).filter(|id| accounts.group_of(id) == home_group);
    for id in beside.take(10) {
        assert_eq!(accounts.ask(id, Deposit { amount: 1 }).await, Ok(1), "an entity without `on_stop` does not wait");
    }
    assert!(!waiting.is_finished() && STARTS.load(Ordering::SeqCst) == 1);
    MAY_STOP.add_permits(1);
    assert_eq!(waiting.await.unwrap(), Ok(2));
    stopped.await.unwrap();
    assert_eq!(STARTS.load(Ordering::SeqCst), 2, "only the new leader starts an instance");
    assert!(!OVERLAPPED.load(Ordering::SeqCst), "the next instance started before the last one had stopped");
    // The instances that stop with the test need no permission.
    MAY_STOP.add_permits(10);
}
