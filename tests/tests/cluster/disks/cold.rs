//! Rows that are only on a slow disk. Waiting for them blocks no group.

use std::collections::{BTreeMap, HashSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use casty::base::RangeScan;
use casty::cluster::GroupId;
use casty::prelude::*;
use casty::storage::{Change, FrozenRows, KeyScan, LogStore, MemoryLog, MemoryState, StagedRows, StateStore, Stores};
use casty_tests::cluster::{Cluster, DEADLINE, eventually, steady};
use futures_util::future::try_join_all;
use parking_lot::{Condvar, Mutex};

#[persistent]
struct Jar {
    beans: u64,
}

#[actor(name = "cold.Jar")]
impl Jar {
    fn new(_: EntityId) -> Self {
        Self { beans: 0 }
    }

    #[message]
    fn add_bean(&mut self) -> u64 {
        self.beans += 1;
        self.beans
    }
}

/// A disk on which the first read of a row waits while the test holds it.
#[derive(Default)]
struct Disk {
    state: Mutex<Reads>,
    released: Condvar,
}

#[derive(Default)]
struct Reads {
    /// The reads of keys that have this text wait.
    held: Option<&'static str>,
    /// The time after which a held read ends by itself.
    latency: Option<Duration>,
    waiting: usize,
    most_waiting: usize,
    cached: HashSet<Vec<u8>>,
}

impl Disk {
    fn hold(&self, held: Option<&'static str>) {
        self.state.lock().held = held;
        self.released.notify_all();
    }

    async fn has_waiting(&self, count: usize) {
        eventually(DEADLINE, "the reads are under way", || self.state.lock().most_waiting >= count).await;
    }

    fn read(&self, key: &[u8]) {
        let mut state = self.state.lock();
        let is_held = |state: &mut Reads| state.held.is_some_and(|held| String::from_utf8_lossy(key).contains(held));
        if !state.cached.contains(key) && is_held(&mut state) {
            state.waiting += 1;
            state.most_waiting = state.most_waiting.max(state.waiting);
            let latency = state.latency.unwrap_or(2 * DEADLINE);
            self.released.wait_while_for(&mut state, is_held, latency);
            state.waiting -= 1;
        }
        state.cached.insert(key.to_vec());
    }
}

#[derive(Default)]
struct SlowStores {
    logs: Mutex<BTreeMap<GroupId, Arc<MemoryLog>>>,
    disk: Arc<Disk>,
}

impl Stores for SlowStores {
    fn log(&self, group: GroupId) -> io::Result<Arc<dyn LogStore>> {
        Ok(self.logs.lock().entry(group).or_default().clone())
    }

    fn state(&self, _: GroupId) -> io::Result<Box<dyn StateStore>> {
        Ok(Box::new(Table { rows: MemoryState::default(), disk: self.disk.clone() }))
    }
}

struct Table {
    rows: MemoryState,
    disk: Arc<Disk>,
}

impl StateStore for Table {
    fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>> {
        self.disk.read(key);
        self.rows.get(key)
    }

    fn reads_slowly(&self) -> bool {
        true
    }

    fn is_in_memory(&self, key: &[u8]) -> bool {
        self.disk.state.lock().cached.contains(key)
    }

    fn range(&self, scan: &mut RangeScan) -> io::Result<()> {
        self.rows.range(scan)
    }

    fn scan(&self, scan: &mut KeyScan) -> io::Result<()> {
        self.rows.scan(scan)
    }

    fn write(&self, batch: &[Change<'_>]) -> io::Result<()> {
        self.rows.write(batch)
    }

    fn freeze(&self) -> io::Result<FrozenRows> {
        self.rows.freeze()
    }

    fn stage(&self) -> io::Result<Box<dyn StagedRows>> {
        self.rows.stage()
    }
}

/// Starts a cluster with one group. Returns the disk of each node too.
async fn start(size: usize) -> (Cluster, Vec<Arc<Disk>>) {
    let disks = Mutex::new(Vec::new());
    let cluster = Cluster::start_with(size, |config| {
        let stores = SlowStores::default();
        disks.lock().push(stores.disk.clone());
        steady(config).groups(1).stores(Arc::new(stores))
    })
    .await;
    (cluster, disks.into_inner())
}

async fn add_to_cold_jars(jars: Entities<Jar>) -> Vec<u64> {
    let jars: Vec<_> = (0..40).map(|number| jars.entity(format!("cold-{number}"))).collect();
    try_join_all(jars.iter().map(|jar| jar.add_bean())).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_entity_in_memory_is_written_while_others_of_its_group_wait_for_the_disk() {
    let (cluster, disks) = start(1).await;
    let jars = cluster.entities::<Jar>("jars").await.remove(0);
    assert_eq!(jars.entity("hot").add_bean().await, Ok(1));
    disks[0].hold(Some("cold"));
    let cold = tokio::spawn(add_to_cold_jars(jars.clone()));
    disks[0].has_waiting(8).await;
    assert_eq!(jars.entity("hot").add_bean().await, Ok(2));
    assert!(!cold.is_finished());
    disks[0].hold(None);
    assert_eq!(cold.await.unwrap(), [1; 40]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_reads_the_rows_of_its_next_entries_at_the_same_time() {
    let (cluster, disks) = start(3).await;
    cluster.replicated(3).await;
    let jars = cluster.entities::<Jar>("jars").await;
    let leader = cluster.leader_of(jars[0].group_of("first"), 0).await;
    let disk = &disks[cluster.other_than(&[leader])];
    // The follower falls behind, so that many entries wait for it, however the leader has divided the records.
    disk.hold(Some("first"));
    assert_eq!(jars[leader].entity("first").add_bean().await, Ok(1));
    disk.has_waiting(1).await;
    assert_eq!(jars[leader].entity("cold-alone").add_bean().await, Ok(1));
    assert_eq!(add_to_cold_jars(jars[leader].clone()).await, [1; 40]);
    // Only the next entry tells the follower that those are committed.
    assert_eq!(jars[leader].entity("last").add_bean().await, Ok(1));
    // The follower has already cut its next batches, which may be small. Their reads must end before the large one begins.
    disk.state.lock().latency = Some(Duration::from_secs(1));
    disk.hold(Some("cold"));
    disk.has_waiting(8).await;
    disk.hold(None);
    cluster.quiet().await;
}
