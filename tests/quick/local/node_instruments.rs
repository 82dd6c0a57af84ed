//! Tests the metrics of nodes, entities, groups, links and disks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use casty::base::GroupId;
use casty::prelude::*;
use casty::storage::{DiskStores, Identity};
use casty_tests::bank::{Account, Deposit};
use casty_tests::cluster::{Cluster, DEADLINE, config, eventually, node, ready};
use metrics_util::debugging::{DebugValue, DebuggingRecorder, Snapshotter};
use tempfile::TempDir;
use tokio::runtime::Builder;
use tokio::time::{Instant, interval};

/// The gauges that are changed and not set.
const CHANGED: [&str; 3] = ["casty_entities_live", "casty_entity_queue_depth", "casty_proposals_pending"];

/// The time between two snapshots. The nodes update their state once a second.
const SNAPSHOT_PERIOD: Duration = Duration::from_millis(1_100);

/// The sum or last value of each metric, by its name and its labels except for `system`. That of a histogram is the number of its
/// values.
#[derive(Default)]
struct Values(BTreeMap<String, f64>);

impl Values {
    /// Adds what was recorded since the last snapshot.
    fn add(&mut self, snapshotter: &Snapshotter) {
        for (key, _, _, value) in snapshotter.snapshot().into_vec() {
            let labels = key.key().labels().filter(|label| label.key() != "system").map(|label| label.value());
            let name = [key.key().name()].into_iter().chain(labels).collect::<Vec<_>>().join(" ");
            let total = self.0.entry(name).or_default();
            match value {
                DebugValue::Counter(count) => *total += count as f64,
                DebugValue::Histogram(values) => *total += values.len() as f64,
                // A snapshot resets each gauge. These are changed step by step, and the others are set once a second.
                DebugValue::Gauge(value) if CHANGED.iter().any(|name| key.key().name() == *name) => *total += value.0,
                DebugValue::Gauge(value) => *total = value.0,
            }
        }
    }

    fn get(&self, name: &str) -> Option<f64> {
        self.0.get(name).copied()
    }

    fn is_positive(&self, name: &str) -> bool {
        self.get(name).is_some_and(|value| value > 0.0)
    }
}

/// An entity that never answers `wait`.
#[persistent]
struct Silent;

#[actor(name = "instruments.Silent")]
impl Silent {
    fn new(_: EntityId) -> Self {
        Self
    }

    #[message]
    async fn wait(&mut self) {
        std::future::pending().await
    }

    #[message]
    fn vanish(&mut self, ctx: &mut Ctx<Self>) {
        ctx.delete();
    }

    #[message]
    fn plan(&mut self, ctx: &mut Ctx<Self>) {
        ctx.remind("fail", casty::durable::When::now(), Fail);
    }

    #[message]
    fn fail(&mut self) {
        unreachable!("the reminder gets stuck");
    }

    /// The entity `stuck` never gets past its step, and `undone` returns an `Err`.
    #[message(flow, then = Self::ended)]
    async fn walk(flow: &mut casty::durable::Flow<'_, Self>) -> Result<(), ()> {
        let id = flow.id();
        let result = if id.as_str() == "stuck" { Err("no answer") } else { Ok(()) };
        flow.run("step", |_, _| std::future::ready(result)).await;
        if id.as_str() == "undone" { Err(()) } else { Ok(()) }
    }

    fn ended(&mut self, _: Result<(), ()>) {}

    #[message]
    fn hike_often(&mut self, ctx: &mut Ctx<Self>) {
        ctx.remind("hike", casty::durable::When::every(std::time::Duration::from_secs(2)), Hike);
    }

    /// The same as a `#[flow]`.
    #[flow]
    async fn hike(flow: &mut casty::durable::Run<'_, Self>) -> Result<(), ()> {
        let id = flow.id();
        let result = if id.as_str() == "stuck" { Err("no answer") } else { Ok(()) };
        flow.attempt("step", casty::durable::Retry::forever(), |_| std::future::ready(result)).await.map_err(drop)?;
        if id.as_str() == "undone" { Err(()) } else { Ok(()) }
    }
}

/// Runs a test with a recorder of its own.
fn recorded<F: Future<Output = ()> + Send + 'static>(test: fn(Snapshotter) -> F) {
    let recorder: &DebuggingRecorder = Box::leak(Box::new(DebuggingRecorder::new()));
    // Other tests run in the same process, so only the threads of this runtime use the recorder.
    let record = || std::mem::forget(metrics::set_default_local_recorder(recorder));
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().on_thread_start(record).build().unwrap();
    runtime.block_on(async { tokio::spawn(test(recorder.snapshotter())).await.unwrap() });
}

#[test]
fn a_node_with_a_monitor_counts_stuck_work() {
    recorded(|snapshotter| async move {
        let node = node(config(1, 1)).await;
        let (_monitor, silents) = (node.monitor(), node.entities::<Silent>("silent").start().await.unwrap());
        silents.entity("stuck").plan().await.unwrap();
        let mut values = Values::default();
        eventually(DEADLINE, "the reminder is counted", || {
            values.add(&snapshotter);
            values.get("casty_stuck_work") == Some(1.0)
        })
        .await;
    });
}

#[tokio::test]
async fn each_skipped_firing_is_counted() {
    let recorder = DebuggingRecorder::new();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let cluster = casty::testkit::TestCluster::start().await;
    cluster.entities::<Silent>("silent").await.entity("stuck").hike_often().await.unwrap();

    // The first of ten firings starts a run that never finishes.
    let _ = cluster.try_advance(std::time::Duration::from_secs(21)).await;

    let mut values = Values::default();
    values.add(&recorder.snapshotter());
    assert_eq!(values.get(&format!("casty_flow_skipped_firings_total silent {}::Hike", module_path!())), Some(9.0));
}

#[tokio::test]
async fn runs_of_flows_are_counted_and_as_stuck_only_after_a_minute() {
    let recorder = DebuggingRecorder::new();
    let snapshotter = recorder.snapshotter();
    // A test cluster has only this thread.
    let _recording = metrics::set_default_local_recorder(&recorder);
    let cluster = casty::testkit::TestCluster::start().await;
    let silents = cluster.entities::<Silent>("silent").await;
    for id in ["first", "second", "undone", "stuck"] {
        silents.entity(id).walk().await.unwrap();
        silents.entity(id).hike().await.unwrap();
    }
    let mut values = Values::default();
    for stuck in [None, Some(1.0), Some(1.0)] {
        cluster.try_advance(std::time::Duration::from_secs(50)).await.unwrap_err();
        values.add(&snapshotter);
        for flow in ["Walk", "Hike"] {
            let count = |event| values.get(&format!("casty_flow_runs_total silent {}::{flow} {event}", module_path!()));
            assert_eq!(["begun", "ended", "undone"].map(count), [4.0, 2.0, 1.0].map(Some), "{flow}");
            assert_eq!(count("stuck").filter(|count| *count > 0.0), stuck, "{flow}");
        }
    }
}

#[test]
fn the_last_node_of_three_counts_all_groups_as_without_a_leader_whether_it_has_led_them_or_not() {
    recorded(|snapshotter| async move {
        let mut cluster = Cluster::start(3).await;
        let groups = cluster.node(0).placements().len() as f64;
        let last = cluster.leader_of(GroupId::META, 0).await;
        for number in (0..3).filter(|number| *number != last) {
            cluster.crash(number);
        }
        let mut values = Values::default();
        eventually(DEADLINE, "the groups are counted", || {
            values.add(&snapshotter);
            values.get("casty_groups_without_leader") == Some(groups)
        })
        .await;
    });
}

#[test]
fn a_cluster_reports_its_state_and_its_work() {
    recorded(report);
}

async fn report(snapshotter: Snapshotter) {
    let (folder, mut values) = (TempDir::new().unwrap(), Values::default());
    let identity = Identity { node: "node-1".into(), cluster: "casty".to_owned() };
    let stores = Arc::new(DiskStores::open(folder.path(), &identity).unwrap());
    // Both nodes share one thread. If a busy machine held it up for an election timeout, all entities would start again.
    let config = |number, size| config(number, size).election_timeout(Duration::from_secs(3));
    let first = node(config(1, 2).groups(8).stores(stores)).await;
    let second = node(config(2, 2).seeds([first.address()])).await;
    ready(&first).await;
    ready(&second).await;
    // The nodes still share the leaderships out. If a group changed its leader later, its entities would start twice.
    eventually(DEADLINE, "each node leads half of the groups", || {
        let leaders = first.leaders();
        let ours = leaders.iter().filter(|(_, leader)| *leader == Some(first.id())).count();
        leaders.iter().all(|(_, leader)| leader.is_some()) && 2 * ours == leaders.len()
    })
    .await;
    let accounts = first.entities::<Account>("account").start().await.unwrap();
    for number in 0..40_u64 {
        let account = accounts.entity(format!("user-{}", number % 8));
        assert_eq!(account.deposit(Deposit { amount: 1 }).await, Ok(number / 8 + 1));
    }
    let silents = first.entities::<Silent>("silent").start().await.unwrap();
    silents.entity("gone").vanish().await.unwrap();
    let begun = Instant::now();
    let mut looks = interval(SNAPSHOT_PERIOD);
    while values.get("casty_ready") != Some(1.0)
        || values.get("casty_groups_unsettled") != Some(0.0)
        || !values.is_positive("casty_link_round_trip_seconds node-2")
        || cfg!(unix) && !values.is_positive("casty_disk_free_bytes")
    {
        assert!(begun.elapsed() < DEADLINE, "{:#?}", values.0);
        looks.tick().await;
        values.add(&snapshotter);
    }
    let deposit = std::any::type_name::<Deposit>();
    for (name, expected) in [
        ("casty_nodes up", 2.0),
        ("casty_nodes unreachable", 0.0),
        ("casty_losses_tolerated", 0.0),
        ("casty_groups_without_leader", 0.0),
        ("casty_clients", 0.0),
        ("casty_entities_live account", 8.0),
        ("casty_entity_starts_total account", 8.0),
        ("casty_entity_deletes_total silent", 1.0),
        ("casty_entity_queue_depth account", 0.0),
        (&format!("casty_entity_calls_total account {deposit} answered"), 40.0),
        (&format!("casty_entity_handler_seconds account {deposit}"), 40.0),
        ("casty_proposals_pending", 0.0),
        ("casty_requests_unknown_total account", 0.0),
    ] {
        assert_eq!(values.get(name), Some(expected), "{name}");
    }
    for name in [
        "casty_leader_changes_total",
        "casty_commit_seconds",
        "casty_log_sync_seconds",
        "casty_store_bytes",
        "casty_store_memory_bytes logs",
        "casty_store_memory_budget_bytes",
        "casty_entities_memory_bytes",
        "casty_link_sent_bytes_total node-2 bulk",
        "casty_link_sent_bytes_total node-1 control",
    ] {
        assert!(values.is_positive(name), "{name}: {:?}", values.get(name));
    }
    let silent = silents.entity("one");
    while !values.is_positive("casty_requests_unknown_total silent") {
        assert!(begun.elapsed() < DEADLINE, "{:#?}", values.0);
        assert!(silent.wait().timeout(SNAPSHOT_PERIOD).await.is_err());
        values.add(&snapshotter);
    }
    drop(second);
    while !values.is_positive("casty_link_breaks_total node-2") || values.get("casty_nodes unreachable") != Some(1.0) {
        assert!(begun.elapsed() < DEADLINE, "{:#?}", values.0);
        looks.tick().await;
        values.add(&snapshotter);
    }
}
