//! Many groups on few nodes cost few frames and no further round trips.

use std::time::Duration;

use casty::prelude::*;
use casty_tests::cluster::{Cluster, insecure, node, ready};
use futures_util::TryStreamExt;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::delays::{Delays, address};

const ROUND_TRIP_MS: u64 = 20;
const TICKETS: usize = 200;

#[persistent(index(price))]
struct Ticket {
    price: usize,
}

#[actor(name = "groups.Ticket", messages = "groups")]
impl Ticket {
    fn new(_: EntityId) -> Self {
        Self { price: 0 }
    }

    #[message]
    fn reprice(&mut self, price: usize) {
        self.price = price;
    }
}

/// Three nodes with tickets in all their groups.
struct ManyGroups {
    cluster: Cluster,
    delays: Delays,
    tickets: Entities<Ticket>,
}

impl ManyGroups {
    async fn start(groups: usize, settings: impl Fn(usize, NodeConfig) -> NodeConfig) -> Self {
        let delays = Delays::new(ROUND_TRIP_MS);
        let mut cluster = Cluster::empty().await;
        let start = |number| {
            let config = insecure(&address(number)).node_id(format!("node-{number}")).expected_size(3).groups(groups);
            node(settings(number, config.seeds((0..3).map(address)).net(delays.of(number))))
        };
        for node in join_all((0..3).map(start)).await {
            ready(&node).await;
            cluster.add(node);
        }
        cluster.quiet().await;

        let tickets = cluster.entities::<Ticket>("ticket").await.remove(0);
        join_all((0..TICKETS).map(async |id| tickets.entity(id.to_string()).reprice(id + 1).await.unwrap())).await;
        Self { cluster, delays, tickets }
    }

    /// Lets the paused clock run without calls, and returns how many frames a node sends in a second. No group may hold an election.
    async fn idle(&self) -> u64 {
        sleep(Duration::from_secs(1)).await;
        let terms = self.cluster.terms();
        let before = self.delays.frames();
        sleep(Duration::from_secs(5)).await;
        assert_eq!(self.cluster.terms(), terms);
        (self.delays.frames() - before) / 5 / 3
    }
}

async fn round_trips(call: impl Future<Output = ()>) -> f64 {
    let began = Instant::now();
    call.await;
    began.elapsed().div_duration_f64(Duration::from_millis(ROUND_TRIP_MS))
}

#[tokio::test(start_paused = true)]
async fn an_idle_node_with_64_groups_sends_few_frames_and_its_first_writes_are_not_delayed() {
    let many = ManyGroups::start(64, |_, config| config).await;
    let frames = many.idle().await;
    println!("{frames} frames a second");
    assert!(frames <= 150);

    for id in many.cluster.ids_led_by(0, &many.tickets, "first").take(5) {
        let write = async { many.tickets.entity(id).reprice(1).await.unwrap() };
        assert_eq!(round_trips(write).await, 1.0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_lookup_a_count_and_a_listing_ask_64_groups_at_once() {
    let many = ManyGroups::start(64, |_, config| config).await;
    let by_price = || many.tickets.index(Ticket::BY_PRICE);
    // The first lookup waits for the index, and opens the sessions.
    by_price().count().await.unwrap();

    let trips = [
        round_trips(async { assert_eq!(by_price().rev().limit(20).all().await.unwrap().len(), 20) }).await,
        round_trips(async { assert_eq!(by_price().all().await.unwrap().len(), TICKETS) }).await,
        round_trips(async { assert_eq!(by_price().count().await, Ok(TICKETS)) }).await,
        round_trips(async { assert_eq!(many.tickets.ids("").try_collect::<Vec<_>>().await.unwrap().len(), TICKETS) })
            .await,
    ];
    assert!(trips.iter().all(|trips| *trips <= 2.0), "{trips:?}");
}

#[tokio::test(start_paused = true)]
async fn many_groups_keep_their_leaders_on_a_narrow_link() {
    let many = ManyGroups::start(64, |_, config| config).await;
    let terms = many.cluster.terms();
    many.delays.set_megabits(0.5);

    for price in 1_000..1_005 {
        join_all((0..TICKETS).map(async |id| many.tickets.entity(id.to_string()).reprice(price).await.unwrap())).await;
        assert_eq!(many.tickets.index(Ticket::BY_PRICE).all().await.unwrap().len(), TICKETS);
    }
    many.idle().await;
    assert_eq!(many.cluster.terms(), terms);
}

#[tokio::test(start_paused = true)]
async fn a_node_of_the_last_release_gets_a_frame_for_each_heartbeat() {
    let many = ManyGroups::start(24, |number, config| if number == 2 { config.level_newest(4) } else { config }).await;
    // Its 8 groups have two followers each, and it follows 16 groups. Each heartbeat has an answer.
    let of_older_node = 10 * (2 * 8 + 16) * 2;
    let frames = 3 * many.idle().await;
    assert!((of_older_node..of_older_node + 200).contains(&frames), "{frames} frames a second");
}
