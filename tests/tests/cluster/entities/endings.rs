//! An orderly stop finishes the sends that it has accepted, and keeps the writes that it has answered.

use casty::cluster::{Acknowledge, Entities, EntityRef};
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, eventually};
use casty_tests::load::Load;

use crate::clients::support::client;

/// Counts payments and credits. It has no `on_stop`, so nothing waits for it when its group moves.
#[persistent]
struct Purse {
    paid: u64,
    credited: u64,
}

#[actor(name = "endings.Purse")]
impl Purse {
    fn new(_: EntityId) -> Self {
        Self { paid: 0, credited: 0 }
    }

    #[message]
    async fn pay(&mut self, to: EntityRef<Purse>) -> u64 {
        self.paid += u64::from(to.credit().send().await.is_ok());
        self.paid
    }

    #[message]
    fn credit(&mut self) {
        self.credited += 1;
    }

    #[message]
    fn sums(&self) -> (u64, u64) {
        (self.paid, self.credited)
    }
}

/// When it stops, it sends a farewell to its host, and asks purses to take a tip.
#[persistent(farewells)]
struct Guest {
    host: Option<EntityRef<Guest>>,
    purses: Vec<EntityRef<Purse>>,
    farewells: u64,
}

#[actor(name = "endings.Guest")]
impl Guest {
    fn new(_: EntityId) -> Self {
        Self { host: None, purses: Vec::new(), farewells: 0 }
    }

    #[message]
    fn visit(&mut self, host: EntityRef<Guest>, purses: Vec<EntityRef<Purse>>) -> u64 {
        (self.host, self.purses) = (Some(host), purses);
        self.farewells
    }

    #[message]
    fn farewell(&mut self) {
        self.farewells += 1;
    }

    #[message]
    fn farewells(&self) -> u64 {
        self.farewells
    }

    async fn on_stop(&mut self) {
        if let Some(host) = &self.host {
            host.farewell().send().await.unwrap();
        }
        for purse in &self.purses {
            purse.credit().await.unwrap();
        }
    }
}

const PAYMENTS: u64 = 200;

async fn send_payments(purses: &Entities<Purse>) {
    for number in 0..PAYMENTS {
        purses.entity(format!("payer-{}", number % 10)).pay(purses.entity("shop")).send().await.unwrap();
    }
}

/// Waits until the shop has been credited this often.
async fn credited(purses: &Entities<Purse>, shop: &str, payments: u64) {
    let mut seen = 0;
    let all = async {
        while seen < payments {
            seen = purses.entity(shop).sums().await.unwrap().1;
        }
    };
    let _ = tokio::time::timeout(DEADLINE, all).await;
    assert_eq!(seen, payments);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_alone_handles_its_sends_and_their_consequences_before_it_stops() {
    let folders = Folders::new(1);
    let mut cluster = Cluster::start_in(&folders).await;
    let guests = cluster.entities::<Guest>("guest").await.remove(0);
    assert_eq!(guests.entity("host").farewells().await, Ok(0));
    let purses = cluster.entities::<Purse>("purse").await.remove(0);
    let tipped: Vec<_> = (0..8).map(|number| format!("waiter-{number}")).collect();
    assert!(tipped.iter().any(|id| purses.group_of(id) != guests.group_of("guest")));
    let waiters = tipped.iter().map(|id| purses.entity(id.as_str())).collect();
    assert_eq!(guests.entity("guest").visit(guests.entity("host"), waiters).await, Ok(0));
    send_payments(&purses).await;
    let node = cluster.take(0);
    node.shutdown().await;
    assert_eq!(node.dead_letters().total(), 0);

    cluster.start_again(&folders, [0]).await;
    let purses = cluster.entities::<Purse>("purse").await.remove(0);
    assert_eq!(purses.entity("shop").sums().await, Ok((0, PAYMENTS)));
    for id in tipped {
        assert_eq!(purses.entity(id).sums().await, Ok((0, 1)));
    }
    assert_eq!(cluster.entities::<Guest>("guest").await[0].entity("host").farewells().await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn a_client_and_a_node_that_leaves_finish_their_sends() {
    let mut cluster = Cluster::start(3).await;
    let purses = cluster.entities::<Purse>("purse").await;
    let client = client(&cluster).await;
    send_payments(&client.entities("purse").await.unwrap()).await;
    let system = ActorSystem::clone(&client);
    client.shutdown().await;
    assert_eq!(system.dead_letters().total(), 0);
    send_payments(&purses[2]).await;
    cluster.take(2).leave().await.unwrap();
    credited(&purses[0], "shop", 2 * PAYMENTS).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_restart_under_load_keeps_early_answers_and_credits_every_payment() {
    let folders = Folders::new(3);
    let mut cluster = Cluster::start_in(&folders).await;
    cluster.node(0).entities::<Purse>("purse").acknowledge(Acknowledge::Leader).start().await.unwrap();
    let client = client(&cluster).await;
    let purses = client.entities::<Purse>("purse").await.unwrap();
    let paying = purses.clone();
    // Each reply has to be the next count, so a lost early answer ends the load.
    let load = Load::of(16, move |id| {
        let (payer, shop) = (paying.entity(id), paying.entity(format!("shop-of-{id}")));
        async move { payer.pay(shop).timeout(DEADLINE).await }
    });
    for number in 0..3 {
        let before = load.written();
        eventually(DEADLINE, "payments are made", || load.written() > before + 100).await;
        cluster.take(number).shutdown().await;
        cluster.start_again(&folders, [number]).await;
    }
    for (id, paid) in load.finish().await {
        credited(&purses, &format!("shop-of-{id}"), paid).await;
    }
}
