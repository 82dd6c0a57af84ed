//! Counts the round trips of calls. Work takes no time on the paused clock, so the counts are the same on any machine.

use std::convert::Infallible;
use std::time::Duration;

use casty::GroupId;
use casty::cluster::{Client, ClientConfig};
use casty::durable::{GaveUp, Retry, Run};
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, eventually, insecure, node, ready};
use futures_util::future::join_all;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::delays::{Delays, address};

const GROUP: GroupId = GroupId(1);

/// The number of the client in the network.
const CLIENT: usize = 9;

/// The number of entities that post to one, and the posts of each.
const SENDERS: usize = 512;
const POSTS: usize = 24;

/// Counts the posts of each sender that have reached their handlers.
type Arrived = watch::Sender<[usize; SENDERS]>;

#[persistent]
#[derive(Default)]
struct Parcel {
    count: u64,
    label: String,
}

#[actor(name = "trips.Parcel", messages = "trips")]
impl Parcel {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    fn add(&mut self) {
        self.count += 1;
    }

    #[message]
    fn count(&self) -> u64 {
        self.count
    }

    #[message]
    fn relabel(&mut self, label: String) {
        self.label = label;
    }

    #[message]
    fn announce(&mut self, sender: usize, ctx: &mut Ctx<Self>) {
        ctx.post(&ctx.entity::<Self>("parcel", "hot"), Arrive { sender });
    }

    #[message]
    fn arrive(&mut self, sender: usize, ctx: &mut Ctx<Self>) {
        self.count += 1;
        ctx.provided::<Arrived>().unwrap().send_modify(|arrived| arrived[sender] += 1);
    }

    #[flow]
    async fn ship(flow: &mut Run<'_, Self>, steps: u64) -> Result<u64, GaveUp> {
        let mut sum = 0;
        for step in 1..=steps {
            sum += flow.attempt("step", Retry::forever(), |_| async move { Ok::<_, Infallible>(step) }).await?;
        }
        Ok(sum)
    }
}

/// Three nodes with one group of entities, which node 0 leads.
struct Setup {
    cluster: Cluster,
    delays: Delays,
    round_trip: Duration,
    parcels: Entities<Parcel>,
    arrived: Arrived,
}

fn config(number: usize, delays: &Delays) -> NodeConfig {
    // With `groups(1)`, the group would split to give each node its share.
    let config = insecure(&address(number)).node_id(format!("node-{number}")).expected_size(3).split_above(1 << 30);
    config.seeds((0..3).map(address)).remove_after(Duration::from_secs(600)).net(delays.of(number))
}

impl Setup {
    /// Starts nodes that are this many milliseconds apart.
    async fn start(round_trip: u64) -> Self {
        let delays = Delays::new(round_trip);
        let arrived = Arrived::new([0; SENDERS]);
        let mut cluster = Cluster::empty().await;
        for node in join_all((0..3).map(|number| node(config(number, &delays).provide(arrived.clone())))).await {
            ready(&node).await;
            cluster.add(node);
        }

        let parcels = cluster.entities::<Parcel>("parcel").await.remove(0);
        eventually(DEADLINE, "node 0 leads", || cluster.leader_now(GROUP, 0) == Some(0)).await;
        parcels.entity("first").add().await.unwrap();
        Self { cluster, delays, round_trip: Duration::from_millis(round_trip), parcels, arrived }
    }

    /// A part of the entities would give better figures.
    fn assert_has_one_group(&self) {
        assert_eq!(self.cluster.node(0).leaders().len(), 1, "the group has split");
    }

    async fn announce(&self, sender: usize) {
        self.parcels.entity(format!("sender-{sender}")).announce(sender).await.unwrap();
    }

    /// Returns how many round trips a call takes.
    async fn count(&self, call: impl Future<Output = ()>) -> f64 {
        let began = Instant::now();
        call.await;
        self.assert_has_one_group();
        began.elapsed().div_duration_f64(self.round_trip)
    }

    /// Makes calls at random times, 100 in a second, whether or not earlier ones are answered. Returns their median.
    async fn median_of_arrivals(&self, seed: u64, call: impl AsyncFn()) -> f64 {
        let mut rng = StdRng::seed_from_u64(seed);
        let began = Instant::now();
        let call_at = async |millis| {
            sleep_until(began + Duration::from_millis(millis)).await;
            self.count(call()).await
        };

        let mut counts = join_all((0..300).map(|_| call_at(rng.random_range(0..3_000)))).await;
        counts.sort_by(f64::total_cmp);
        counts[counts.len() / 2]
    }

    /// Stores this many megabytes, and replaces node 2 by an empty node. Returns how long its replica takes to catch up.
    async fn copy(&mut self, megabytes: usize, round_trip: u64, megabits: f64) -> Duration {
        for megabyte in 0..megabytes {
            let store = async |number| {
                self.parcels.entity(format!("{megabyte}-{number}")).relabel("x".repeat(100_000)).await.unwrap();
            };
            join_all((0..10).map(store)).await;
        }
        self.cluster.node(0).compact_logs().await.unwrap();
        self.delays.set(round_trip, |_, _| true);
        self.delays.set_megabits(megabits);
        self.cluster.take(2).shutdown().await;

        let began = Instant::now();
        let wanted = self.cluster.status(0, GROUP).applied;
        let new = node(config(2, &self.delays)).await;
        let has_replica = || new.groups().iter().any(|(group, _)| *group == GROUP);
        eventually(DEADLINE, "the new node has a replica", has_replica).await;
        println!("joining takes {:?}", began.elapsed());

        let began = Instant::now();
        let has_state = || new.groups().iter().any(|(group, status)| *group == GROUP && status.applied >= wanted);
        eventually(Duration::from_secs(60), "the new node has the state", has_state).await;
        self.cluster.add(new);
        self.assert_has_one_group();
        began.elapsed()
    }
}

#[tokio::test(start_paused = true)]
async fn a_lone_write_and_a_lone_read_each_take_one_round_trip() {
    for round_trip in [20, 60, 90] {
        let setup = Setup::start(round_trip).await;
        let parcel = setup.parcels.entity("a");
        for _ in 0..20 {
            assert_eq!(setup.count(async { parcel.add().await.unwrap() }).await, 1.0, "a write at {round_trip} ms");
        }
        for _ in 0..20 {
            let read = async { assert_eq!(parcel.count().await, Ok(20)) };
            assert_eq!(setup.count(read).await, 1.0, "a read at {round_trip} ms");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_of_an_entity_that_is_being_written_takes_at_most_two_round_trips() {
    let setup = Setup::start(40).await;
    let parcel = setup.parcels.entity("hot");
    let (write, read) = tokio::join!(
        setup.median_of_arrivals(1, async || parcel.add().await.unwrap()),
        setup.median_of_arrivals(2, async || _ = parcel.count().await.unwrap()),
    );
    println!("a write takes {write:.2} round trips, and a read {read:.2}");
    assert!(write <= 1.75 && read <= 1.75);
}

#[tokio::test(start_paused = true)]
async fn a_client_gets_the_outcome_of_three_attempts_after_five_round_trips() {
    let setup = Setup::start(40).await;
    let config = ClientConfig::new([address(0)]).tls(Tls::insecure()).net(setup.delays.of(CLIENT));
    let client = Client::connect(config).await.unwrap();
    let parcels = client.entities::<Parcel>("parcel").await.unwrap();
    let ship = async |id: &str, has_key: bool| {
        let run = if has_key { parcels.keyed(id, "key").ship(3).await } else { parcels.entity(id).ship(3).await };
        assert_eq!(parcels.outcome(id, run.unwrap()).await, Ok(Ok(Ok(6))));
    };
    ship("first", false).await;

    assert_eq!(setup.count(ship("plain", false)).await, 5.0);
    assert_eq!(setup.count(ship("keyed", true)).await, 5.0);
}

#[tokio::test(start_paused = true)]
async fn one_entity_takes_a_hundred_posts_in_a_round_trip() {
    let setup = Setup::start(40).await;
    let began = Instant::now();
    let send_one_by_one = async |sender: usize| {
        sleep_until(began + Duration::from_millis(sender as u64 % 40)).await;
        for sent in 1..=POSTS {
            setup.announce(sender).await;
            setup.arrived.subscribe().wait_for(|arrived| arrived[sender] == sent).await.unwrap();
        }
    };

    let took = setup.count(async { _ = join_all((0..SENDERS).map(send_one_by_one)).await }).await;
    let posts = (SENDERS * POSTS) as f64 / took;
    println!("{posts:.0} posts in a round trip");
    assert!(posts >= 100.0);
}

#[tokio::test(start_paused = true)]
async fn a_backlog_of_posts_to_one_entity_shrinks_by_a_hundred_in_a_round_trip() {
    let setup = Setup::start(40).await;
    // At most 6,144 posts may wait for one target.
    let each = POSTS / 2;
    let send_at_once = async |sender| {
        for _ in 0..each {
            setup.announce(sender).await;
        }
        setup.arrived.subscribe().wait_for(|arrived| arrived[sender] == each).await.unwrap();
    };

    let took = setup.count(async { _ = join_all((0..SENDERS).map(send_at_once)).await }).await;
    let posts = (SENDERS * each) as f64 / took;
    println!("{posts:.0} posts of a backlog in a round trip");
    assert!(posts >= 100.0);
}

#[tokio::test(start_paused = true)]
async fn a_distant_node_gets_a_hundred_megabytes_within_two_seconds() {
    let took = Setup::start(2).await.copy(100, 80, 1_000.0).await;
    println!("the copy takes {took:?}");
    assert!(took <= Duration::from_secs(2));
}

#[tokio::test(start_paused = true)]
async fn a_copy_over_a_narrow_link_fills_it_and_causes_no_election() {
    let mut setup = Setup::start(2).await;
    let term = setup.cluster.status(0, GROUP).term;
    // The link needs 4 s for these 10 MB.
    let took = setup.copy(10, 20, 20.0).await;
    println!("the copy takes {took:?}");
    assert!(took <= Duration::from_secs(6));
    assert_eq!(setup.cluster.status(0, GROUP).term, term);
}
