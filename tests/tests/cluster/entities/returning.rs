//! Callers that return after the groups have expired their sessions.

use std::time::Duration;

use casty::cluster::NodeConfig;
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, eventually};
use futures_util::future::join_all;
use tokio::time::sleep;

use crate::clients::support::{CLIENT, client};

/// Longer than the time after which sessions expire.
const CUT: Duration = Duration::from_secs(75);

#[persistent]
struct Tape {
    numbers: Vec<u64>,
}

#[actor(name = "returning.Tape")]
impl Tape {
    fn new(_: EntityId) -> Self {
        Self { numbers: Vec::new() }
    }

    #[message]
    fn append(&mut self, number: u64) -> Vec<u64> {
        self.numbers.push(number);
        self.numbers.clone()
    }

    #[message]
    async fn append_slowly(&mut self, number: u64) {
        sleep(Duration::from_secs(2)).await;
        self.numbers.push(number);
    }

    #[message]
    fn pass_on(&mut self, to: String, number: u64, ctx: &mut Ctx<Self>) {
        ctx.post(&ctx.entity::<Tape>("tape", to), Append { number });
    }

    #[message]
    fn numbers(&self) -> Vec<u64> {
        self.numbers.clone()
    }
}

/// Nodes stay members for as long as those with a `data_dir`.
fn staying(config: NodeConfig) -> NodeConfig {
    config.remove_after(Duration::from_secs(600))
}

fn ids() -> impl Iterator<Item = String> {
    (0..30).map(|id| id.to_string())
}

async fn begin(tapes: &Entities<Tape>) {
    for id in ids() {
        assert_eq!(tapes.entity(id).append(1).await, Ok(vec![1]));
    }
}

/// Sends two messages to each tape and asks a third, before any answer has arrived.
async fn continue_in_order(tapes: &Entities<Tape>) {
    for id in ids() {
        for number in 2..=3 {
            tapes.send(id.as_str(), Append { number }).await.unwrap();
        }
    }
    for numbers in join_all(ids().map(|id| tapes.ask(id, Append { number: 4 }))).await {
        assert_eq!(numbers, Ok(vec![1, 2, 3, 4]));
    }
}

async fn cut_off(cluster: &Cluster, number: usize) {
    cluster.isolate(number);
    sleep(CUT).await;
    cluster.network.heal();
    sleep(Duration::from_secs(30)).await;
}

#[tokio::test(start_paused = true)]
async fn the_first_sends_and_asks_of_a_returned_node_arrive_in_order() {
    let cluster = Cluster::start_paused(3, staying).await;
    let tapes = cluster.entities::<Tape>("tape").await.remove(2);
    begin(&tapes).await;
    cut_off(&cluster, 2).await;
    continue_in_order(&tapes).await;
}

#[tokio::test(start_paused = true)]
async fn the_first_sends_and_asks_of_a_returned_client_arrive_in_order() {
    let cluster = Cluster::start_paused(1, staying).await;
    cluster.entities::<Tape>("tape").await;
    let client = client(&cluster).await;
    let tapes = client.entities::<Tape>("tape").await.unwrap();
    begin(&tapes).await;
    cluster.network.cut(CLIENT, &cluster.node(0).address());
    cluster.network.sever(CLIENT, &cluster.node(0).address());
    sleep(CUT).await;
    cluster.network.heal();
    eventually(DEADLINE, "the client connects again", || client.connected_to().is_some()).await;
    sleep(Duration::from_secs(1)).await;
    continue_in_order(&tapes).await;
}

#[tokio::test(start_paused = true)]
async fn a_group_that_has_not_expired_the_caller_finishes_its_requests_in_order() {
    let cluster = Cluster::start_paused(3, staying).await;
    let tapes = cluster.entities::<Tape>("tape").await.remove(2);
    let known = tapes.entity("known");
    known.append(1).await.unwrap();
    cut_off(&cluster, 2).await;
    let other = tapes.entity(ids().find(|id| tapes.group_of(id) != tapes.group_of("known")).unwrap());
    let renew = async {
        sleep(Duration::from_secs(1)).await;
        assert_eq!(known.append(2).await, Ok(vec![1, 2]));
        other.append(2).await
    };
    assert_eq!(tokio::join!(other.append_slowly(1), renew), (Ok(()), Ok(vec![1, 2])));
}

#[tokio::test(start_paused = true)]
async fn the_first_post_of_a_returned_node_does_not_fail() {
    let cluster = Cluster::start_paused(3, staying).await;
    let tapes = cluster.entities::<Tape>("tape").await;
    begin(&tapes[2]).await;
    cut_off(&cluster, 2).await;
    // Its runner makes the first request of the node.
    let sender = cluster.ids_led_by(2, &tapes[0], "sender").next().unwrap();
    let target = ids().find(|id| tapes[0].group_of(id) != tapes[0].group_of(&sender)).unwrap();
    tapes[0].entity(sender).pass_on(target.clone(), 2).await.unwrap();
    sleep(Duration::from_millis(100)).await;
    assert_eq!(tapes[0].entity(target).numbers().await, Ok(vec![1, 2]));
}
