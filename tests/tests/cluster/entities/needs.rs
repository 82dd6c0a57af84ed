//! Entities that need a value which not every node has.

use std::sync::atomic::{AtomicUsize, Ordering};

use casty::cluster::{Client, ClientConfig};
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE};
use tokio::time::timeout;

struct Db(&'static str);

#[persistent]
struct Desk {
    calls: u64,
}

#[actor]
impl Desk {
    fn new(_: EntityId) -> Self {
        Self { calls: 0 }
    }

    #[message]
    fn database(&mut self, ctx: &Ctx<Self>) -> Option<String> {
        self.calls += 1;
        ctx.provided::<Db>().map(|db| db.0.to_owned())
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_without_a_value_leaves_the_entities_that_need_it_to_the_others() {
    only_nodes_with_the_value_run_entities(0).await;
}

#[tokio::test(start_paused = true)]
async fn a_need_also_applies_on_nodes_that_do_not_start_the_type() {
    only_nodes_with_the_value_run_entities(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_need_also_applies_on_a_node_that_joins_later() {
    let mut cluster = Cluster::start_with(1, |config| config.provide(Db("ledger"))).await;
    cluster.node(0).entities::<Desk>("desk").needs::<Db>().start().await.unwrap();
    let client = Client::connect(ClientConfig::new([cluster.node(0).address()]).tls(Tls::insecure())).await.unwrap();
    let desk = client.entities::<Desk>("desk").await.unwrap().entity("a");
    let later = cluster.join(1, 2).await;
    cluster.settled_on(&[0, later]).await;
    cluster.take(0).leave().await.unwrap();
    let refused = async {
        while !desk.database().await.unwrap_err().to_string().contains("Db`, which the entities need") {
            tokio::task::yield_now().await;
        }
    };
    timeout(DEADLINE, refused).await.unwrap();
}

/// Starts the type on one node of three. Node 0 does not have the value.
async fn only_nodes_with_the_value_run_entities(starter: usize) {
    let started = AtomicUsize::new(0);
    let cluster = Cluster::start_with(3, |config| match started.fetch_add(1, Ordering::Relaxed) {
        0 => config,
        _ => config.provide(Db("ledger")),
    })
    .await;
    let desks = cluster.node(starter).entities::<Desk>("desk").needs::<Db>().start().await.unwrap();
    // A leader without the value hands its group over with the first request.
    for id in 0..30 {
        let database = timeout(DEADLINE, database(&desks.entity(id.to_string()))).await.unwrap();
        assert_eq!(database.as_deref(), Some("ledger"));
    }
}

/// Calls the entity until the leader of its group can run it.
async fn database(desk: &EntityRef<Desk>) -> Option<String> {
    loop {
        match desk.database().await {
            Ok(database) => return database,
            Err(error) => assert!(matches!(error, AskError::Unavailable { .. }), "{error}"),
        }
    }
}
