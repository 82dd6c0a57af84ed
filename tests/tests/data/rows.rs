//! The rows that an entity reads and uses.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use casty::base::RangeScan;
use casty::cluster::GroupId;
use casty::prelude::*;
use casty::storage::{Change, FrozenRows, KeyScan, LogStore, MemoryLog, MemoryState, StagedRows, StateStore, Stores};
use casty_tests::cluster::Cluster;
use parking_lot::Mutex;
use tokio::time::sleep;

use crate::library::*;

const IDLE: Duration = Duration::from_secs(1);

/// Stores that count the reads of rows. They list no keys, so the entries of a dropped map are never removed. A test can make the listing fail.
#[derive(Default)]
struct Watched {
    logs: Mutex<BTreeMap<GroupId, Arc<MemoryLog>>>,
    reads: Arc<AtomicUsize>,
    fails_to_list: Arc<AtomicBool>,
}

struct Table {
    rows: MemoryState,
    reads: Arc<AtomicUsize>,
    fails_to_list: Arc<AtomicBool>,
}

impl Stores for Watched {
    fn log(&self, group: GroupId) -> io::Result<Arc<dyn LogStore>> {
        Ok(self.logs.lock().entry(group).or_default().clone())
    }

    fn state(&self, _: GroupId) -> io::Result<Box<dyn StateStore>> {
        let reads = self.reads.clone();
        let fails_to_list = self.fails_to_list.clone();
        Ok(Box::new(Table { rows: MemoryState::default(), reads, fails_to_list }))
    }
}

impl StateStore for Table {
    fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        self.rows.get(key)
    }

    fn range(&self, scan: &mut RangeScan) -> io::Result<()> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        self.rows.range(scan)
    }

    fn scan(&self, _: &mut KeyScan) -> io::Result<()> {
        if self.fails_to_list.load(Ordering::Relaxed) { Err(io::Error::other("a bad sector")) } else { Ok(()) }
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

async fn start() -> (Cluster, EntityRef<Ledger>, Arc<Watched>) {
    let stores = Arc::new(Watched::default());
    let cluster = Cluster::start_paused(1, |config| config.groups(1).stores(stores.clone())).await;
    let ledgers = cluster.node(0).entities::<Ledger>("ledger").passivate_after(IDLE).start().await.unwrap();
    (cluster, ledgers.entity("ann"), stores)
}

/// Lets the paused clock run until the entity has left memory.
async fn unload(cluster: &Cluster) {
    while cluster.node(0).monitor().cluster().await.types[0].in_memory > 0 {
        sleep(IDLE).await;
    }
}

#[tokio::test(start_paused = true)]
async fn loading_an_entity_with_half_a_million_entries_reads_one_row() {
    let (cluster, ledger, stores) = start().await;
    for _ in 0..50 {
        ledger.book(0..10_000, End::Well).await.unwrap();
    }
    unload(&cluster).await;
    let before = stores.reads.load(Ordering::Relaxed);
    assert_eq!(ledger.lines().await, Ok(500_000));
    assert_eq!(stores.reads.load(Ordering::Relaxed) - before, 1);
}

#[tokio::test(start_paused = true)]
async fn a_new_map_does_not_meet_the_rows_of_one_that_an_earlier_instance_has_dropped() {
    let (cluster, ledger, _) = start().await;
    ledger.book(0..20, End::Well).await.unwrap();
    ledger.forget_lines().await.unwrap();
    unload(&cluster).await;
    ledger.book(5..7, End::Well).await.unwrap();
    assert_eq!(ledger.statement(u64::MAX, 9).await.unwrap(), [(1, 6), (0, 5)]);
}

#[tokio::test(start_paused = true)]
async fn a_lookup_reads_one_range_once_its_group_knows_that_no_entity_is_left_out() {
    let (cluster, _, stores) = start().await;
    let orders = cluster.node(0).entities::<Order>("order").start().await.unwrap();
    place(&orders, 0..5).await;
    assert_eq!(orders.index(Order::BY_STATUS).count().await, Ok(5));
    place(&orders, 5..9).await;

    let before = stores.reads.load(Ordering::Relaxed);
    assert_eq!(orders.index(Order::BY_STATUS).all().await.unwrap().len(), 9);
    assert_eq!(stores.reads.load(Ordering::Relaxed) - before, 1);
}

#[persistent]
struct Calendar {}

#[actor]
impl Calendar {
    fn new(_: EntityId) -> Self {
        Self {}
    }

    #[message]
    fn count_reminders(&self, ctx: &Ctx<Self>) -> usize {
        ctx.reminders().len()
    }
}

#[tokio::test(start_paused = true)]
async fn a_handler_fails_if_it_cannot_read_its_reminders() {
    let (cluster, _, stores) = start().await;
    let calendar = cluster.node(0).entities::<Calendar>("calendar").start().await.unwrap().entity("ann");
    assert_eq!(calendar.count_reminders().await, Ok(0));
    stores.fails_to_list.store(true, Ordering::Relaxed);
    assert_eq!(calendar.count_reminders().await, Err(AskError::Failed));
}
