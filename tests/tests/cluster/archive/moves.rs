//! Replicas that move between two restore points. The clock is paused.

use std::sync::Arc;

use casty::archive::{Condition, MemoryStore};
use casty::cluster::{Durability, NodeConfig};
use casty_tests::cluster::eventually;
use tokio::time::{Instant, interval};

use super::*;

/// How long former replicas wait for a store that is down.
const MOVE_WAIT: Duration = Duration::from_secs(60);

/// A cluster whose logs are purged up to its last point, so that new replicas start with a snapshot. No further point is due.
struct Moving {
    cluster: Cluster,
    store: Arc<MemoryStore>,
    archive: Archive,
    replicas: usize,
}

fn with_archive(config: NodeConfig, archive: &Archive, replicas: usize) -> NodeConfig {
    config.archive(archive.clone()).durability(Durability::development().replicas(replicas))
}

impl Moving {
    async fn start(replicas: usize) -> Self {
        Self::with_log_bytes(replicas, 1 << 30).await
    }

    async fn with_log_bytes(replicas: usize, log_bytes: u64) -> Self {
        let store = Arc::<MemoryStore>::default();
        let archive = store.archive(log_bytes).every(Duration::from_secs(3_600));
        let cluster =
            Cluster::start_paused(replicas, |config| with_archive(config, &archive, replicas).groups(9)).await;
        cluster.entities::<Purse>("purse").await;
        add(cluster.node(0), 1).await;
        cluster.node(0).compact_logs().await.unwrap();
        Self { cluster, store, archive, replicas }
    }

    async fn join(&mut self) {
        let number = self.cluster.size();
        let (_, seed) = self.cluster.live().next().unwrap();
        let config = insecure(&format!("node-{}:7000", number + 1)).node_id(format!("node-{}", number + 1));
        let config = config.seeds([seed.address()]).join_only().net(self.cluster.network.of(number));
        self.cluster.add(node(with_archive(config, &self.archive, self.replicas)).await);
        purses(self.cluster.node(number)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn replacing_all_nodes_leaves_no_gap() {
    for (replicas, splits) in [(3, false), (3, true), (1, false)] {
        let mut moving = Moving::start(replicas).await;
        moving.store.set(Condition::Slow(Duration::from_secs(10)));
        if splits {
            moving.cluster.split(1, 64).await;
        }
        add(moving.cluster.node(0), 1).await;

        for _ in 0..replicas {
            moving.join().await;
        }
        let old: Vec<_> = (0..replicas).map(|number| moving.cluster.take(number)).collect();
        for left in join_all(old.iter().map(Node::leave)).await {
            left.unwrap();
        }

        moving.store.set(Condition::Works);
        point(moving.cluster.node(replicas)).await;
        let ranges = verify(&moving.archive).await.unwrap().timeline.ranges;
        assert_eq!(ranges.len(), 1, "{replicas} replicas: {ranges:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_store_that_is_down_delays_a_leave_only_once() {
    for condition in [Condition::Hangs, Condition::Fails] {
        let mut moving = Moving::start(3).await;
        moving.store.set(condition);
        let began = Instant::now();
        moving.join().await;

        moving.cluster.take(0).leave().await.unwrap();
        assert!((MOVE_WAIT..MOVE_WAIT * 3 / 2).contains(&began.elapsed()), "{condition:?}: {:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn the_replicas_of_a_dead_node_are_replaced_without_waiting_for_the_store() {
    let mut moving = Moving::start(3).await;
    moving.store.set(Condition::Hangs);
    let dead = moving.cluster.node(2).id().clone();
    moving.cluster.crash(2);
    moving.join().await;

    let is_replaced =
        || moving.cluster.node(0).placements().iter().all(|at| at.settled && !at.replicas.contains(&dead));
    eventually(MOVE_WAIT / 2, "the dead node is replaced", is_replaced).await;
}

#[tokio::test(start_paused = true)]
async fn growth_leaves_no_gap_and_a_compaction_waits_for_the_former_replicas() {
    let mut moving = Moving::start(1).await;
    moving.store.set(Condition::Slow(Duration::from_secs(5)));
    add(moving.cluster.node(0), 1).await;
    moving.join().await;
    ready(moving.cluster.node(1)).await;
    eventually(DEADLINE, "the new node has groups", || moving.cluster.held(1) > 3).await;

    // The former replicas never get these entries.
    add(moving.cluster.node(0), 1).await;
    moving.cluster.settled_on(&[0, 1]).await;
    moving.cluster.node(0).compact_logs().await.unwrap();
    moving.store.set(Condition::Works);
    point(moving.cluster.node(0)).await;
    assert_eq!(verify(&moving.archive).await.unwrap().timeline.ranges.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_store_that_is_down_delays_neither_new_nodes_nor_the_rescue_from_stopping_ones() {
    let mut moving = Moving::start(3).await;
    moving.store.set(Condition::Fails);
    let began = Instant::now();
    for number in 3..6 {
        moving.join().await;
        ready(moving.cluster.node(number)).await;
    }

    let stopping = [0, 1].map(|number| moving.cluster.take(number));
    join_all(stopping.iter().map(Node::shutdown)).await;
    assert_eq!(balances(moving.cluster.node(3)).await, [1; PURSES]);
    assert!(began.elapsed() < MOVE_WAIT / 4, "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_former_replica_that_lacks_the_purged_entries_does_not_prolong_the_gap() {
    let mut moving = Moving::with_log_bytes(1, 1 << 10).await;
    moving.store.set(Condition::Fails);
    moving.join().await;
    let Moving { cluster, store, archive, .. } = &moving;
    let purses = purses(cluster.node(1)).await;
    let moved_id = || cluster.ids_led_by(1, &purses, "purse").next();
    eventually(DEADLINE, "the new node leads a group", || moved_id().is_some()).await;
    let id = moved_id().unwrap();
    let moved = purses.group_of(&id);
    let purse = purses.entity(id);

    // The former replica never gets these entries, and the new one has no room for them.
    let mut writes = interval(Duration::from_millis(1));
    while cluster.status(1, moved).snapshot_index <= cluster.status(0, moved).last_index {
        writes.tick().await;
        purse.note(format!("{:?}", cluster.status(1, moved).applied)).await.unwrap();
    }
    let is_purged = || cluster.status(1, moved).purged > cluster.status(0, moved).last_index;
    eventually(DEADLINE, "the new replica has purged its log", is_purged).await;

    store.set(Condition::Works);
    let began = Instant::now();
    point(cluster.node(0)).await;
    assert!(began.elapsed() < MOVE_WAIT / 4, "{:?}", began.elapsed());
    assert_eq!(verify(archive).await.unwrap().timeline.ranges.len(), 2);
}
