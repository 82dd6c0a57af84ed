//! Passivation: idle entities are removed from memory, and answer as before when they are called again.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::{Duration, Instant};

use casty::Timer;
use casty::cluster::{Entities, EntityRef, NodeConfig};
use casty::prelude::*;
use casty::storage::MemoryEntityStore;
use casty_tests::cluster::{Cluster, DEADLINE, eventually};
use futures_util::FutureExt;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// The number of instances of each counter.
static INSTANCES: LazyLock<Mutex<HashMap<EntityId, Instances>>> = LazyLock::new(Mutex::default);

/// Counters whose ids begin with this wait in `on_stop` until the test lets them stop.
const RELUCTANT: &str = "reluctant";
static MAY_STOP: Semaphore = Semaphore::const_new(0);

/// Counters whose ids begin with this panic when they are dropped.
const FRAGILE: &str = "fragile";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Instances {
    /// The instances in memory.
    now: u64,
    /// All instances that were ever created.
    total: u64,
    /// The instances whose `on_stop` was called.
    stopping: u64,
}

fn instances(id: &str) -> Instances {
    INSTANCES.lock().unwrap().get(&EntityId::from(id)).copied().unwrap_or_default()
}

/// Counts one instance of a counter until it is dropped.
struct Instance(EntityId);

impl Instance {
    fn new(id: EntityId) -> Self {
        let mut instances = INSTANCES.lock().unwrap();
        let Instances { now, total, .. } = instances.entry(id.clone()).or_default();
        (*now, *total) = (*now + 1, *total + 1);
        Self(id)
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        INSTANCES.lock().unwrap().get_mut(&self.0).unwrap().now -= 1;
        assert!(!self.0.as_str().starts_with(FRAGILE), "{} breaks", self.0);
    }
}

#[message]
#[derive(Clone)]
struct Ring;

#[persistent(total)]
struct Counter {
    total: u64,
    instance: Instance,
    bell: Option<Timer>,
    /// Whether two instances existed at the same time.
    twins: bool,
}

#[actor(name = "passivation.Counter")]
impl Counter {
    fn new(id: EntityId) -> Self {
        let instance = Instance::new(id);
        let twins = instances(instance.0.as_str()).now > 1;
        Self { total: 0, instance, bell: None, twins }
    }

    #[message]
    fn add(&mut self, number: u64) -> u64 {
        assert!(!self.twins, "two instances of {} existed at the same time", self.instance.0);
        self.total += number;
        self.total
    }

    #[message]
    fn total(&self) -> u64 {
        self.total
    }

    #[message]
    fn ring_after(&mut self, delay: Duration, ctx: &mut Ctx<Self>) {
        self.bell = Some(ctx.after(delay, Ring));
    }

    #[message]
    fn silence(&mut self, ctx: &mut Ctx<Self>) -> bool {
        self.bell.take().is_some_and(|bell| ctx.cancel(bell))
    }

    #[handler]
    fn ring(&mut self, _: Ring) {}

    async fn on_stop(&mut self) {
        INSTANCES.lock().unwrap().get_mut(&self.instance.0).unwrap().stopping += 1;
        if self.instance.0.as_str().starts_with(RELUCTANT) {
            MAY_STOP.acquire().await.unwrap().forget();
        }
    }
}

/// Starts a cluster whose nodes keep at most `max` entities in memory. Returns the counters as the first node sees them.
async fn cluster(size: usize, max: usize) -> (Cluster, Entities<Counter>) {
    let cluster = Cluster::start_with(size, |config: NodeConfig| config.live_entities_max(max)).await;
    let counters = cluster.entities::<Counter>("counter").await.swap_remove(0);
    (cluster, counters)
}

async fn add(counter: &EntityRef<Counter>) -> u64 {
    counter.add(1).timeout(DEADLINE).await.unwrap()
}

/// Calls new counters until `condition` holds. If there are too many in memory, each new counter passivates an older one.
async fn call_others_until(counters: &Entities<Counter>, what: &str, condition: impl Fn() -> bool) {
    let calls = async {
        for other in 0.. {
            if condition() {
                return;
            }
            add(&counters.entity(format!("another-than-{what}-{other}"))).await;
        }
    };
    tokio::time::timeout(DEADLINE, calls).await.unwrap_or_else(|_| panic!("not in time: {what}"));
}

#[tokio::test(start_paused = true)]
async fn an_idle_entity_is_passivated_and_keeps_its_state() {
    let cluster = Cluster::start(3).await;
    let mut all = Vec::new();
    for (_, node) in cluster.live() {
        all.push(node.entities::<Counter>("counter").passivate_after(Duration::from_millis(10)).start().await.unwrap());
    }
    let counter = all[0].entity("idle");
    assert_eq!(add(&counter).await, 1);
    eventually(DEADLINE, "it is passivated", || instances("idle") == Instances { now: 0, total: 1, stopping: 1 }).await;
    assert_eq!(counter.total().timeout(DEADLINE).await, Ok(1));
    assert_eq!(add(&counter).await, 2);
    assert!(instances("idle").total >= 2, "a new instance was created");
}

#[tokio::test(start_paused = true)]
async fn an_entity_type_without_passivation_stays_in_memory() {
    let (cluster, counters) = cluster(1, 0).await;
    let (stays, leaves) = ("stays", "leaves");
    for (name, id, idle) in [("staying", stays, Duration::MAX), ("leaving", leaves, Duration::ZERO)] {
        let node = cluster.node(0);
        add(&node.entities::<Counter>(name).passivate_after(idle).start().await.unwrap().entity(id)).await;
    }
    eventually(DEADLINE, "the other entity is passivated", || instances(leaves).now == 0).await;
    add(&counters.entity("comes-and-goes")).await;
    call_others_until(&counters, "all entities that may be passivated", || instances("comes-and-goes").now == 0).await;
    assert_eq!(instances(stays), Instances { now: 1, total: 1, stopping: 0 });
}

#[tokio::test(start_paused = true)]
async fn an_entity_with_a_running_timer_stays_in_memory() {
    let (_cluster, counters) = cluster(1, 0).await;
    let ringing = counters.entity("ringing");
    ringing.ring_after(10 * DEADLINE).await.unwrap();
    for other in ["rung-before", "rung-after"] {
        add(&counters.entity(other)).await;
        call_others_until(&counters, other, || instances(other).now == 0).await;
    }
    assert_eq!(instances("ringing"), Instances { now: 1, total: 1, stopping: 0 });
    assert_eq!(ringing.silence().timeout(DEADLINE).await, Ok(true), "its timer still runs");
    call_others_until(&counters, "silent", || instances("ringing").now == 0).await;
}

#[tokio::test(start_paused = true)]
async fn an_entity_whose_drop_panics_is_passivated_nevertheless() {
    let (_cluster, counters) = cluster(1, 0).await;
    let fragile = counters.entity(FRAGILE);
    assert_eq!(add(&fragile).await, 1);
    call_others_until(&counters, "broken", || instances(FRAGILE).now == 0).await;
    assert_eq!(add(&fragile).await, 2);
}

#[tokio::test(start_paused = true)]
async fn a_singleton_stays_in_memory() {
    let (cluster, counters) = cluster(1, 0).await;
    let alone = cluster.node(0).singleton::<Counter>("alone").start().await.unwrap();
    assert_eq!(add(&alone).await, 1);
    add(&counters.entity("before")).await;
    call_others_until(&counters, "a singleton", || instances("before").now == 0).await;
    assert_eq!((add(&alone).await, instances("alone")), (2, Instances { now: 1, total: 1, stopping: 0 }));
}

#[tokio::test(start_paused = true)]
async fn a_node_keeps_no_more_entities_in_memory_than_configured() {
    const MAX: usize = 10;
    let (_cluster, counters) = cluster(1, MAX).await;
    let ids: Vec<String> = (0..500).map(|number| format!("many-{number}")).collect();
    for id in &ids {
        add(&counters.entity(id.as_str())).await;
    }
    let live = || ids.iter().map(|id| instances(id).now).sum::<u64>();
    eventually(DEADLINE, "the others are passivated", || live() <= MAX as u64).await;
    assert_ne!(live(), 0, "the entities that were called last stay in memory");
    for id in &ids {
        assert_eq!(counters.entity(id.as_str()).total().timeout(DEADLINE).await, Ok(1));
    }
}

/// Lets several callers add to several counters, while readers read them and calls to other counters passivate them. Checks that
/// each request is handled once and in order.
async fn added_by_many(all: Vec<Entities<Counter>>, prefix: &str) {
    const CALLERS: u64 = 6;
    const COUNTERS: u64 = 4;
    const ROUNDS: u64 = 60;
    let answered: Arc<[AtomicU64; COUNTERS as usize]> = Arc::default();
    let added = Arc::new(AtomicU64::new(0));
    let mut readers = JoinSet::new();
    for number in 0..COUNTERS {
        let counters = all[number as usize % all.len()].clone();
        let (answered, id) = (answered.clone(), format!("{prefix}-{number}"));
        readers.spawn(async move {
            let (other, counter) = (counters.entity(format!("{id}-other")), counters.entity(id));
            loop {
                // A counter that is read without a pause is never idle.
                other.total().timeout(DEADLINE).await.unwrap();
                let before = answered[number as usize].load(Ordering::SeqCst);
                let read = counter.total().timeout(DEADLINE).await.unwrap();
                assert!(read >= before, "{read} is read after {before} was answered");
            }
        });
    }
    let mut callers = JoinSet::new();
    for caller in 0..CALLERS {
        let counters = all[caller as usize % all.len()].clone();
        let (answered, added, prefix) = (answered.clone(), added.clone(), prefix.to_owned());
        let begun = Instant::now();
        callers.spawn(async move {
            let mut seen = vec![0; COUNTERS as usize];
            let all_recreated = || (0..COUNTERS).all(|number| instances(&format!("{prefix}-{number}")).total > 1);
            for round in 0.. {
                // A counter is passivated only if it is idle when another one is loaded. This may take a while.
                if round >= ROUNDS && (all_recreated() || begun.elapsed() > DEADLINE) {
                    return;
                }
                let number = (caller + round) % COUNTERS;
                let counter = counters.entity(format!("{prefix}-{number}"));
                let other = counters.entity(format!("{prefix}-other-{caller}-{round}"));
                let (first, _, second) = tokio::join!(add(&counter), add(&other), add(&counter));
                assert!(
                    seen[number as usize] < first && first < second,
                    "the requests of one caller are answered in order"
                );
                seen[number as usize] = second;
                added.fetch_add(2, Ordering::SeqCst);
                answered[number as usize].fetch_max(second, Ordering::SeqCst);
            }
        });
    }
    while let Some(ended) = callers.join_next().await {
        ended.unwrap();
    }
    // Readers end only when they fail.
    assert!(readers.try_join_next().is_none_or(|failed| failed.is_ok()), "a reader saw too little");
    let mut total = 0;
    for number in 0..COUNTERS {
        let id = format!("{prefix}-{number}");
        total += all[0].entity(id.as_str()).total().timeout(DEADLINE).await.unwrap();
        assert!(instances(&id).total > 1, "{id} was in memory all the time");
    }
    assert_eq!(total, added.load(Ordering::SeqCst));
    assert!(total >= 2 * CALLERS * ROUNDS);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_during_passivation_are_handled_once_and_in_order() {
    let cluster = Cluster::start_with(3, |config: NodeConfig| config.live_entities_max(0)).await;
    added_by_many(cluster.entities::<Counter>("counter").await, "met").await;
}

#[tokio::test(start_paused = true)]
async fn requests_during_passivation_to_a_store_are_handled_once_and_in_order() {
    let store = MemoryEntityStore::new();
    let with_store = |config: NodeConfig| config.live_entities_max(0).entity_store("ledger", store.clone());
    let cluster = Cluster::start_with(3, with_store).await;
    let mut all = Vec::new();
    for (_, node) in cluster.live() {
        all.push(node.entities::<Counter>("counter").stored_in("ledger").start().await.unwrap());
    }
    added_by_many(all, "stored").await;
}

#[tokio::test(start_paused = true)]
async fn a_request_waits_until_the_entity_is_passivated() {
    let (_cluster, counters) = cluster(1, 0).await;
    let reluctant = counters.entity(RELUCTANT);
    assert_eq!(add(&reluctant).await, 1);
    call_others_until(&counters, "it stops", || instances(RELUCTANT).stopping == 1).await;
    let mut asked = Box::pin(add(&reluctant));
    assert!(asked.as_mut().now_or_never().is_none());
    call_others_until(&counters, "others", || instances("another-than-others-0").total == 1).await;
    assert_eq!(instances(RELUCTANT), Instances { now: 1, total: 1, stopping: 1 }, "there is no second instance yet");
    MAY_STOP.add_permits(1);
    assert_eq!(asked.await, 2);
    assert_eq!(instances(RELUCTANT).total, 2);
    MAY_STOP.add_permits(1);
}
