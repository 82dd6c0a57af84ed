//! Counts the round trips of reads on the paused clock, and checks that a deposed leader answers none.

use std::time::Duration;

use casty::cluster::{Client, ClientConfig, Kind};
use casty::data::{Cursor, Map, Page};
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, NEWEST_LEVEL, eventually, insecure, node, ready};
use futures_util::future::{join_all, maybe_done};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

use super::delays::{Delays, address};

/// The number of the client in the network.
const CLIENT: usize = 9;

const ROUND_TRIP: Duration = Duration::from_millis(20);

/// Whether the handler of `count_later` may return.
type Gate = watch::Sender<bool>;

#[persistent(count, lines, maps(lines), index(count))]
#[derive(Default)]
struct Turnstile {
    count: u64,
    lines: Map<u64, u64>,
    glances: u64,
}

#[actor(name = "reads.Turnstile", messages = "reads")]
impl Turnstile {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    fn pass(&mut self) {
        self.count += 1;
        self.lines.push(self.count);
    }

    #[message]
    fn count(&self) -> u64 {
        self.count
    }

    #[message]
    async fn count_later(&self, ctx: &Ctx<Self>) -> u64 {
        let mut gate = ctx.provided::<Gate>().unwrap().subscribe();
        gate.wait_for(|is_open| *is_open).await.unwrap();
        self.count
    }

    #[message]
    async fn count_of(&self, other: String, ctx: &Ctx<Self>) -> u64 {
        ctx.entity::<Self>("turnstile", other).count().await.unwrap()
    }

    #[message(transient)]
    fn glance(&mut self) -> u64 {
        self.glances += 1;
        self.glances
    }

    #[message]
    fn padding(&self, bytes: usize) -> String {
        "x".repeat(bytes)
    }

    #[message]
    fn since(&self, from: u64) -> Page<u64> {
        self.lines.page(from, 5)
    }
}

/// Gives each node a replica of each group. Three nodes have only one group.
fn fully_replicated(config: NodeConfig, size: usize) -> NodeConfig {
    config.durability(Durability::balanced().replicas(size)).split_above(1 << 30).remove_after(Duration::from_secs(600))
}

/// Nodes that are one [`ROUND_TRIP`] apart. The turnstile `a` has been passed once.
struct Zones {
    cluster: Cluster,
    delays: Delays,
    turnstiles: Vec<Entities<Turnstile>>,
    /// The leader of `a`.
    leader: usize,
}

impl Zones {
    async fn start(size: usize, settings: impl Fn(usize, NodeConfig) -> NodeConfig) -> Self {
        let delays = Delays::new(ROUND_TRIP.as_millis() as u64);
        let start = |number: usize| {
            let config = insecure(&address(number)).node_id(format!("node-{number}")).expected_size(size);
            node(settings(number, fully_replicated(config, size).seeds((0..size).map(address)).net(delays.of(number))))
        };
        let mut cluster = Cluster::empty().await;
        for node in join_all((0..size).map(start)).await {
            ready(&node).await;
            cluster.add(node);
        }

        let turnstiles = cluster.entities::<Turnstile>("turnstile").await;
        cluster.replicated(size).await;
        turnstiles[0].entity("a").pass().await.unwrap();
        cluster.quiet().await;
        let leader = cluster.leader_of(turnstiles[0].group_of("a"), 0).await;
        Self { cluster, delays, turnstiles, leader }
    }

    async fn of_three() -> Self {
        Self::start(3, |_, config| config).await
    }

    fn follower(&self) -> &Entities<Turnstile> {
        &self.turnstiles[self.cluster.other_than(&[self.leader])]
    }
}

/// Returns how many round trips a call takes.
async fn trips<T, E: std::fmt::Debug>(call: impl IntoFuture<Output = Result<T, E>>) -> f64 {
    let began = Instant::now();
    call.await.unwrap();
    began.elapsed().div_duration_f64(ROUND_TRIP)
}

/// Makes calls at random times for 20 round trips, whether or not earlier ones are answered. Returns the mean of their results.
async fn mean_of_arrivals(calls: u32, call: impl AsyncFn() -> f64) -> f64 {
    let mut rng = StdRng::seed_from_u64(calls.into());
    let began = Instant::now();
    let call_at = async |part: f64| {
        sleep_until(began + ROUND_TRIP.mul_f64(20.0 * part)).await;
        call().await
    };
    join_all((0..calls).map(|_| call_at(rng.random()))).await.iter().sum::<f64>() / f64::from(calls)
}

#[tokio::test(start_paused = true)]
async fn reads_that_arrive_at_random_take_one_round_trip_from_any_of_three_replicas_and_two_from_a_client() {
    let zones = Zones::of_three().await;
    let config = ClientConfig::new([address(zones.leader)]).tls(Tls::insecure()).net(zones.delays.of(CLIENT));
    let client = Client::connect(config).await.unwrap();
    let of_client = client.entities::<Turnstile>("turnstile").await.unwrap();
    let leader = &zones.turnstiles[zones.leader];

    let callers = [("the leader", leader, 1.15), ("a follower", zones.follower(), 1.0), ("a client", &of_client, 2.15)];
    for (caller, turnstiles, limit) in callers {
        for (reads, writes) in [(20, 0), (80, 0), (400, 0), (400, 40)] {
            let (mean, _) = tokio::join!(
                mean_of_arrivals(reads, async || trips(turnstiles.entity("a").count()).await),
                mean_of_arrivals(writes, async || trips(leader.entity("b").pass()).await),
            );
            println!("{reads} reads of {caller} beside {writes} writes take {mean:.2} round trips");
            assert!(mean <= limit);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn lookups_pages_and_large_replies_take_one_round_trip_from_a_follower() {
    let zones = Zones::of_three().await;
    let turnstiles = zones.follower();
    assert_eq!(trips(turnstiles.index(Turnstile::BY_COUNT).all()).await, 1.0);
    assert_eq!(trips(turnstiles.index(Turnstile::BY_COUNT).count()).await, 1.0);
    assert_eq!(trips(turnstiles.exists("a")).await, 1.0);
    assert_eq!(trips(turnstiles.entity("a").since(0)).await, 1.0);

    // The first large replies open the send window of the link.
    for _ in 0..5 {
        turnstiles.entity("a").padding(20_000).await.unwrap();
    }
    assert_eq!(trips(turnstiles.entity("a").padding(20_000)).await, 1.0);

    // One round trip subscribes, and the other one reads.
    let mut lines = turnstiles.follow("a", Cursor::default(), |from| Since { from });
    assert_eq!(trips(async { lines.next().await.unwrap() }).await, 2.0);
}

#[tokio::test(start_paused = true)]
async fn the_leader_confirms_the_replies_of_handlers_that_ask_or_are_transient() {
    let zones = Zones::of_three().await;
    let turnstile = zones.follower().entity("a");
    assert_eq!(trips(turnstile.glance()).await, 2.0);
    assert_eq!(trips(turnstile.count_of("b".to_owned())).await, 3.0, "the nested read takes one");
    assert_eq!(trips(turnstile.count()).await, 1.0);
}

#[tokio::test(start_paused = true)]
async fn the_leader_of_five_replicas_confirms_each_read() {
    let zones = Zones::start(5, |_, config| config).await;
    assert_eq!(trips(zones.follower().entity("a").count()).await, 2.0);
}

#[tokio::test(start_paused = true)]
async fn the_leader_confirms_each_read_if_it_or_the_caller_runs_an_earlier_release() {
    for older in 0..3 {
        let level = |number| if number == older { 4 } else { NEWEST_LEVEL };
        let zones = Zones::start(3, |number, config| config.level_newest(level(number))).await;
        for caller in (0..3).filter(|caller| *caller != zones.leader) {
            let expected = if [caller, zones.leader].contains(&older) { 2.0 } else { 1.0 };
            assert_eq!(trips(zones.turnstiles[caller].entity("a").count()).await, expected, "{caller} and {older}");
        }
    }
}

/// Replaces the leader, while it and the caller's router hear nothing of that. Then reads on the caller's node.
///
/// Among three nodes, the caller votes for the next leader. Among five, it keeps voting for the first. Returns whether the old leader
/// has still served these reads.
async fn try_to_read_from_a_deposed_leader(size: usize) -> bool {
    let gate = Gate::new(false);
    let settings = |config| fully_replicated(config, size).provide(gate.clone());
    let mut cluster = Cluster::start_paused_with_defaults(size, settings).await;
    let turnstiles = cluster.entities::<Turnstile>("turnstile").await;
    cluster.replicated(size).await;
    let group = turnstiles[0].group_of("0");
    let mut ids = (0..).map(|id: u32| id.to_string()).filter(|id| turnstiles[0].group_of(id) == group);
    let [early_id, late_id, other_id] = std::array::from_fn(|_| ids.next().unwrap());
    let leader = cluster.leader_of(group, 0).await;
    let caller = cluster.other_than(&[leader]);
    let others: Vec<_> = (0..size).filter(|node| ![leader, caller].contains(node)).collect();
    let pass_both = async |node: usize| {
        for id in [&*early_id, &*late_id] {
            turnstiles[node].entity(id).pass().await.unwrap();
        }
    };
    pass_both(leader).await;
    cluster.quiet().await;

    // The caller misses a write, so it cannot win the election.
    cluster.hold(leader, caller, Kind::RAFT);
    turnstiles[leader].entity(&*other_id).pass().await.unwrap();
    let turnstiles = &turnstiles[caller];
    let mut early = Box::pin(maybe_done(async { turnstiles.entity(&*early_id).count_later().await }));
    assert!(timeout(Duration::from_millis(1), &mut early).await.is_err());

    cluster.hold(caller, leader, Kind::RAFT);
    for &other in &others {
        cluster.hold(other, caller, Kind::ROUTE);
        if size > 3 {
            cluster.hold(other, caller, Kind::RAFT);
        }
        for (from, to) in [(leader, other), (other, leader)] {
            cluster.hold(from, to, Kind::RAFT);
            cluster.hold(from, to, Kind::ROUTE);
        }
    }
    let has_successor = || cluster.leader_now(group, others[0]).is_some_and(|next| next != leader);
    eventually(DEADLINE, "another node leads", has_successor).await;
    pass_both(others[0]).await;

    gate.send_replace(true);
    let late = async { turnstiles.entity(&*late_id).count().await };
    let lookup = turnstiles.index(Turnstile::BY_COUNT).at(2).count();
    let mut reads = Box::pin(maybe_done(async { tokio::join!(late, lookup) }));
    _ = timeout(Duration::from_millis(30), async { tokio::join!(&mut early, &mut reads) }).await;
    let has_served = [leader, caller].iter().all(|node| cluster.leader_now(group, *node) == Some(leader));

    cluster.network.heal();
    tokio::join!(&mut early, &mut reads);
    let (late, found) = reads.as_mut().take_output().unwrap();
    assert_eq!((late, found.unwrap()), (Ok(2), 2), "a read misses a write that was acknowledged before it");
    assert_eq!(early.as_mut().take_output(), Some(Ok(2)), "the old instance has answered after it was replaced");

    cluster.stop().await;
    has_served
}

async fn read_from_a_deposed_leader(size: usize) {
    // Election timeouts are random, and after a slow election the old leader has already noticed that it has no majority.
    for _ in 0..40 {
        if try_to_read_from_a_deposed_leader(size).await {
            return;
        }
    }
    panic!("no election was fast enough");
}

#[tokio::test(start_paused = true)]
async fn a_caller_that_has_voted_for_the_next_leader_takes_no_reply_from_the_deposed_one() {
    read_from_a_deposed_leader(3).await;
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_and_one_loyal_voter_of_five_answer_no_read() {
    read_from_a_deposed_leader(5).await;
}
