//! Subscriptions to the answers of entities. `simulation/reminders.rs` has the test of their delay.

use std::fmt::Debug;
use std::time::Duration;

use casty::cluster::{Client, ClientConfig, Kind};
use casty::prelude::*;
use casty::storage::MemoryEntityStore;
use casty_tests::cluster::{Cluster, DEADLINE, eventually, steady};
use casty_tests::gates::Gate;
use futures_util::future::join_all;
use futures_util::{Stream, StreamExt};
use tokio::time::timeout;

#[persistent]
struct Gauge {
    level: u64,
}

#[actor(name = "watching.Gauge", messages = "watching")]
impl Gauge {
    fn new(_: EntityId) -> Self {
        Self { level: 0 }
    }

    #[message]
    fn set(&mut self, level: u64, ctx: &mut Ctx<Self>) {
        self.level = level;
        if level == 0 {
            ctx.delete();
        }
    }

    /// The gate of the entity counts the reads.
    #[message]
    fn tens(&self, ctx: &Ctx<Self>) -> Result<u64, u64> {
        Gate::of(ctx.id().as_str()).enter();
        assert_ne!(self.level, 13, "an unlucky level");
        if self.level > 1_000 { Err(self.level) } else { Ok(self.level / 10) }
    }

    #[message]
    async fn level_after_gate(&self, ctx: &Ctx<Self>) -> u64 {
        let gate = Gate::of(ctx.id().as_str());
        gate.enter();
        gate.pass().await;
        self.level
    }
}

/// Waits until a subscription shows a value.
pub(crate) async fn reaches<T: PartialEq + Debug, E: Debug>(
    items: &mut (impl Stream<Item = Result<T, E>> + Unpin),
    expected: T,
) {
    let mut last = None;
    let shown = async {
        while !matches!(&last, Some(Ok(item)) if *item == expected) {
            last = Some(items.next().await.expect("the stream continues"));
        }
    };
    assert!(timeout(DEADLINE, shown).await.is_ok(), "{last:?} is not {expected:?}");
}

pub(crate) async fn client_of(cluster: &Cluster) -> Client {
    let seeds = cluster.live().map(|(_, node)| node.address());
    Client::connect(ClientConfig::new(seeds).tls(Tls::insecure()).ask_timeout(DEADLINE)).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_follows_entities_in_the_cluster_and_in_a_database_through_a_failover_below_the_level() {
    let store = MemoryEntityStore::new();
    let mut cluster =
        Cluster::start_with(3, |config| steady(config).level_max(0).entity_store("store", store.clone())).await;
    let here = cluster.node(0).entities::<Gauge>("here").start().await.unwrap();
    let stored = cluster.node(0).entities::<Gauge>("stored").stored_in("store").start().await.unwrap();
    let (client, mut all) = (client_of(&cluster).await, Vec::new());
    for gauges in [here, stored] {
        let id = cluster.ids_led_by(1, &gauges, gauges.name()).next().unwrap();
        let mut tens = client.entities::<Gauge>(gauges.name()).await.unwrap().subscribe(&*id, Tens);
        assert_eq!(tens.next().await, Some(Ok(0)));
        gauges.entity(&*id).set(20).await.unwrap();
        assert_eq!(tens.next().await, Some(Ok(2)));
        all.push((gauges.entity(id), tens));
    }
    cluster.crash(1);
    for (gauge, tens) in &mut all {
        gauge.set(30).await.unwrap();
        reaches(tens, 3).await;
    }
    client.shutdown().await;
    assert!(timeout(DEADLINE, all.remove(0).1.collect::<Vec<_>>()).await.unwrap().iter().all(Result::is_err));
}

#[tokio::test(start_paused = true)]
async fn a_stream_whose_link_breaks_during_a_read_needs_no_renewal_to_see_later_changes() {
    /// A renewal of the note would come later.
    const PATIENCE: Duration = Duration::from_secs(7);
    let cluster = Cluster::start_with(3, steady).await;
    let gauges = cluster.entities::<Gauge>("gauge").await;
    let id = cluster.ids_led_by(1, &gauges[1], "flapping").next().unwrap();
    let (gauge, gate, mut levels) = (gauges[1].entity(&*id), Gate::of(&id), gauges[0].subscribe(&*id, LevelAfterGate));
    let lose_the_notification = async {
        eventually(DEADLINE, "the stream reads", || gate.entered() == 1).await;
        cluster.hold(1, 0, Kind::REPLY);
        gate.open(100);
        gauge.set(1).await.unwrap();
        gauge.tens().await.unwrap();
        cluster.network.sever(0, &cluster.node(1).address());
        cluster.network.sever(1, &cluster.node(0).address());
        cluster.network.heal();
    };
    tokio::join!(reaches(&mut levels, 1), lose_the_notification);
    gauge.set(2).await.unwrap();
    assert_eq!(timeout(PATIENCE, levels.next()).await, Ok(Some(Ok(2))));
}

#[tokio::test(start_paused = true)]
async fn streams_share_their_reads_drop_equal_replies_and_continue_after_errors() {
    let cluster = Cluster::start(1).await;
    let gauges = cluster.entities::<Gauge>("gauge").await.remove(0);
    let (gauge, mut all): (_, Vec<_>) =
        (gauges.entity("shared"), (0..200).map(|_| gauges.subscribe("shared", Tens)).collect());
    assert_eq!(join_all(all.iter_mut().map(|tens| tens.next())).await, vec![Some(Ok(0)); 200]);
    gauge.set(20).await.unwrap();
    assert_eq!(join_all(all.iter_mut().map(|tens| tens.next())).await, vec![Some(Ok(2)); 200]);
    assert!(Gate::of("shared").entered() < 50, "{} reads for 400 items", Gate::of("shared").entered());
    gauge.set(30).await.unwrap();
    assert_eq!(gauges.subscribe("shared", Tens).next().await, Some(Ok(3)), "a new stream gets no earlier reply");

    let mut tens = all.remove(0);
    assert_eq!(tens.next().await, Some(Ok(3)));
    for (levels, item) in [
        ([31, 13], Err(AskError::Failed)),
        ([13, 31], Ok(3)),
        ([32, 2_000], Err(AskError::Handler(2_000))),
        ([2_000, 0], Ok(0)),
    ] {
        for level in levels {
            gauge.set(level).await.unwrap();
        }
        assert_eq!(timeout(DEADLINE, tens.next()).await, Ok(Some(item)));
    }
}
