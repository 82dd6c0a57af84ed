//! A client calls leaders directly, and is relayed where it cannot.

use std::future::IntoFuture;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use casty::cluster::{Client, Entities, Kind, NodeConfig};
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE};
use futures_util::future::join_all;
use tokio::time::{Instant, timeout};

use super::support::{CLIENT, Phone, client, gateway};

/// The number of handlers that have run in a cluster.
type Runs = Arc<AtomicU64>;

/// How long a handler of `wait` takes.
const WAIT: Duration = Duration::from_millis(100);

#[persistent]
struct Tally {
    count: u64,
}

#[actor(name = "direct.Tally")]
impl Tally {
    fn new(_: EntityId) -> Self {
        Self { count: 0 }
    }

    #[message]
    fn add(&mut self) -> u64 {
        self.count += 1;
        self.count
    }

    #[message]
    async fn wait(&mut self) -> u64 {
        let _ = timeout(WAIT, std::future::pending::<()>()).await;
        self.count += 1;
        self.count
    }

    #[message]
    fn count(&self, ctx: &Ctx<Self>) -> u64 {
        ctx.provided::<Runs>().unwrap().fetch_add(1, Ordering::Relaxed);
        self.count
    }

    #[message]
    fn large(&self) -> Vec<u8> {
        vec![7; 100_000]
    }

    #[message]
    async fn call(&self, back: ActorRef<Phone>) -> bool {
        back.ring("hello".to_owned()).await.is_ok()
    }
}

/// A cluster of three nodes and a client.
struct Setup {
    cluster: Cluster,
    client: Client,
    tallies: Entities<Tally>,
    runs: Runs,
    gateway: usize,
    /// The other nodes, each with an entity that it runs.
    leaders: Vec<(usize, EntityRef<Tally>)>,
}

impl Setup {
    async fn new(settings: fn(NodeConfig) -> NodeConfig) -> Self {
        let runs = Runs::default();
        let cluster = Cluster::start_paused(3, |config| settings(config).provide(runs.clone())).await;
        let on_nodes = cluster.entities::<Tally>("tally").await;
        let client = client(&cluster).await;
        let tallies = client.entities::<Tally>("tally").await.unwrap();
        let gateway = gateway(&cluster, &client).unwrap();
        let entity = |number: usize| tallies.entity(cluster.ids_led_by(number, &on_nodes[number], "t").next().unwrap());
        let leaders = (0..3).filter(|number| *number != gateway).map(|number| (number, entity(number))).collect();
        Self { cluster, client, tallies, runs, gateway, leaders }
    }

    /// Calls each leader often enough for a direct connection.
    async fn warm_up(&self) {
        for (_, tally) in &self.leaders {
            for _ in 0..30 {
                tally.count().await.unwrap();
            }
        }
    }

    /// Returns for each leader whether it answers while the gateway relays nothing.
    async fn are_direct(&self) -> Vec<bool> {
        for (leader, _) in &self.leaders {
            self.cluster.hold(self.gateway, *leader, Kind::RELAY);
        }
        let answers = join_all(self.leaders.iter().map(async |(_, tally)| tally.count().timeout(WAIT).await.is_ok()));
        let answers = answers.await;
        self.cluster.network.heal();
        answers
    }

    fn sever(&self, leader: usize) {
        self.cluster.network.sever(CLIENT, &self.cluster.node(leader).address());
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_calls_each_leader_directly_after_a_few_calls() {
    let setup = Setup::new(|config| config).await;
    assert_eq!(setup.are_direct().await, [false, false]);
    setup.warm_up().await;
    assert_eq!(setup.are_direct().await, [true, true]);
    let phone = setup.client.spawn(Phone::default()).await.unwrap();
    for (_, tally) in &setup.leaders {
        assert_eq!(tally.call(phone.clone()).await, Ok(true), "the leader reaches the client's actors");
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_is_relayed_while_the_cluster_may_have_older_nodes() {
    let setup = Setup::new(|config| config.level_max(1)).await;
    setup.warm_up().await;
    assert_eq!(setup.are_direct().await, [false, false]);
}

#[tokio::test(start_paused = true)]
async fn no_handler_runs_twice_when_busy_callers_change_to_direct_connections() {
    let setup = Setup::new(|config| config).await;
    let call = async |caller: u64| {
        for _ in 0..50 {
            setup.tallies.entity(format!("t-{}", caller / 2)).count().await.unwrap();
        }
    };
    join_all((0..64).map(call)).await;
    assert_eq!(setup.runs.load(Ordering::Relaxed), 64 * 50);
    setup.warm_up().await;
    assert_eq!(setup.are_direct().await, [true, true]);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_cannot_reach_a_leader_is_relayed_without_a_delay() {
    let setup = Setup::new(|config| config).await;
    let (leader, tally) = &setup.leaders[0];
    setup.cluster.network.cut(CLIENT, &setup.cluster.node(*leader).address());
    for expected in 1..=100 {
        assert_eq!(tally.add().timeout(WAIT).await, Ok(expected));
    }
}

#[tokio::test(start_paused = true)]
async fn calls_and_subscriptions_go_on_through_the_gateway_when_a_direct_connection_breaks() {
    let setup = Setup::new(|config| config).await;
    setup.warm_up().await;
    let (leader, tally) = &setup.leaders[0];
    let mut counts = setup.tallies.subscribe(tally.id().clone(), Count);
    assert_eq!(counts.next().await, Some(Ok(0)));
    let began = Instant::now();
    let calls = join_all((0..2).map(|_| tally.wait().into_future()));
    let breaks = async {
        let _ = timeout(WAIT / 2, std::future::pending::<()>()).await;
        setup.sever(*leader);
    };
    let (replies, (), changed) = tokio::join!(calls, breaks, counts.next());
    assert_eq!(replies, [Ok(1), Ok(2)]);
    assert!(matches!(changed, Some(Ok(1 | 2))), "{changed:?}");
    assert!(began.elapsed() < 3 * WAIT, "{:?}", began.elapsed());
    assert_eq!(setup.are_direct().await, [false, true]);
    let _ = timeout(Duration::from_secs(30), std::future::pending::<()>()).await;
    setup.warm_up().await;
    assert_eq!(setup.are_direct().await, [true, true], "the client dials again");
}

#[tokio::test(start_paused = true)]
async fn a_call_survives_a_direct_connection_that_goes_silent() {
    let setup = Setup::new(|config| config).await;
    setup.warm_up().await;
    let (leader, tally) = &setup.leaders[0];
    setup.cluster.network.cut(CLIENT, &setup.cluster.node(*leader).address());
    let (added, large) = tokio::join!(tally.add().into_future(), tally.large().into_future());
    assert_eq!((added, large.map(|reply| reply.len())), (Ok(1), Ok(100_000)));
    assert_eq!(tally.add().timeout(WAIT).await, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn each_request_counts_once_when_a_directly_called_leader_crashes() {
    let mut setup = Setup::new(|config| config).await;
    setup.warm_up().await;
    let (leader, tally) = setup.leaders[0].clone();
    let calls = tokio::spawn(async move {
        for expected in 1..=20 {
            assert_eq!(tally.wait().await, Ok(expected));
        }
    });
    while setup.leaders[0].1.count().await.unwrap() < 5 {
        let _ = timeout(WAIT / 3, std::future::pending::<()>()).await;
    }
    setup.cluster.crash(leader);
    timeout(DEADLINE, calls).await.unwrap().unwrap();
}
