//! Flows through splits, failovers, a rush and a backup, from a client, and below their level.

#[expect(dead_code, reason = "its `main` has written the fixture")]
#[path = "../../fixtures/3e5f8880/flows.rs"]
mod fixture;

use std::time::Duration;

use casty::actor::{Handles, Registered, SentTo, WireMessage};
use casty::admin::recover;
use casty::cluster::{Client, ClientConfig, Node, Tls};
use casty::durable::When;
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, insecure, node, ready};
use casty_tests::fixtures::unpack;
use futures_util::future::join_all;
use tempfile::TempDir;
use tokio::time::timeout;

use crate::stage::*;

const PLAYERS: u32 = 24;

async fn types(node: &Node) -> (Entities<Player>, Entities<Till>) {
    (node.entities("player").start().await.unwrap(), node.entities("till").start().await.unwrap())
}

/// Waits until an entity has this number of notes, and returns them.
async fn notes<A, M>(entities: &Entities<A>, id: &str, read: impl SentTo<A, Message = M>, count: usize) -> Vec<String>
where
    A: Registered + Handles<M, Reply = Vec<String>, Ok = Vec<String>>,
    M: WireMessage,
{
    let mut notes = entities.subscribe(id, read);
    let enough = async {
        loop {
            if let Ok(notes) = notes.next().await.unwrap()
                && notes.len() >= count
            {
                return notes;
            }
        }
    };
    timeout(DEADLINE, enough).await.unwrap_or_else(|_| panic!("{id} does not get {count} notes"))
}

/// Lets each player take from its own till and wait. The journals have pages.
async fn begin(players: &Entities<Player>) {
    for number in 0..PLAYERS {
        let id = number.to_string();
        let script =
            vec![take(&id, 1), Do::Read(2_000), note("waits"), Do::Until(Duration::MAX), take(&id, 2 * (number % 2))];
        assert!(players.entity(id).play(script).await.unwrap());
    }
}

/// Lets the players go on. The second call of every other one is refused.
async fn finish((players, tills): (Entities<Player>, Entities<Till>)) {
    for number in 0..PLAYERS {
        let id = number.to_string();
        players.entity(&*id).go().await.unwrap();
        let (end, last) =
            if number % 2 == 1 { ("Ok(2005)", "take 2") } else { (r#"Err("nothing to take")"#, "give back 1") };
        assert_eq!(notes(&players, &id, GetNotes, 2).await, ["waits", end]);
        assert_eq!(notes(&tills, &id, ListNotes, 2).await, ["take 1", last]);
    }
}

#[tokio::test(start_paused = true)]
async fn runs_go_on_through_splits_and_a_failover_and_are_counted_once() {
    let mut cluster = Cluster::start_paused(3, |config| config).await;
    cluster.entities::<Till>("till").await;
    let players = cluster.entities::<Player>("player").await.remove(1);
    cluster.replicated(3).await;
    tokio::join!(begin(&players), cluster.split(1, 64));
    cluster.split(2, 32).await;
    let counts = cluster.node(2).monitor().flows().await.unwrap();
    assert_eq!(counts.flows.iter().map(|it| it.runs).sum::<u64>(), u64::from(PLAYERS), "{counts:?}");
    cluster.crash(0);
    finish(types(cluster.node(2)).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_begins_runs_which_go_on_in_a_restored_backup() {
    let folders = Folders::new(3);
    let cluster = Cluster::start_in(&folders).await;
    cluster.entities::<Till>("till").await;
    cluster.entities::<Player>("player").await;
    let config = ClientConfig::new([cluster.node(1).address()]).tls(Tls::insecure()).ask_timeout(DEADLINE);
    let client = Client::connect(config).await.unwrap();
    begin(&client.entities("player").await.unwrap()).await;
    // The last runs are still making their calls.
    let backup = TempDir::new().unwrap();
    cluster.node(1).backup_cluster(backup.path()).await.unwrap();
    drop(cluster);

    let into = TempDir::new().unwrap();
    let recovery = recover([backup.path().to_owned()], into.path()).await.unwrap();
    let config = insecure("127.0.0.1:0").node_id(recovery.node.as_str()).data_dir(into.path()).ask_timeout(DEADLINE);
    let restored = node(config).await;
    ready(&restored).await;
    finish(types(&restored).await).await;
}

#[tokio::test]
async fn a_rush_of_runs_that_call_one_entity_finishes() {
    let stage = Stage::start().await;
    // Together, the answers take more room than one chain of posts gets.
    let play = async |number: u32| stage.players.entity(number.to_string()).play(vec![Do::Read(30_000); 2]).await;
    assert!(join_all((0..600).map(play)).await.into_iter().all(|begun| begun == Ok(true)));
    stage.cluster.settle().await;
    assert!(!stage.has_runs().await);
    assert_eq!(stage.players.entity("599").get_notes().await.unwrap(), ["Ok(60000)"]);
}

#[tokio::test(start_paused = true)]
async fn no_flow_begins_while_older_nodes_may_return() {
    let cluster = Cluster::start_paused(1, |config| config.level_max(1)).await;
    let ann = cluster.entities::<Player>("player").await.remove(0).entity("ann");
    let planned = ann.plan("later".to_owned(), When::after(HOUR), Vec::new()).await.unwrap_err();
    for error in [ann.play(Vec::new()).await.unwrap_err(), planned] {
        assert!(
            matches!(&error, AskError::Unavailable { reason } if reason.contains("cannot begin a flow")),
            "{error}"
        );
    }
    assert_eq!(ann.list_reminders().await.unwrap(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn runs_go_on_from_the_log_and_the_snapshot_of_the_fixture() {
    let folders = Folders::new(1);
    unpack("3e5f8880/flows.redb", &folders.path(0).join("casty.redb"));
    let cluster = Cluster::start_in(&folders).await;
    let trips = cluster.entities::<fixture::Trip>("trip").await.remove(0);
    for (id, end) in [("old", "Err((2000, 7))"), ("new", "Err((3, 7))")] {
        trips.entity(id).cancel().await.unwrap();
        assert_eq!(notes(&trips, id, fixture::Notes, 3).await, ["waits", end, "refunded"]);
    }
}
