//! Which actor gets a name, and when the name is free again.

use std::time::Duration;

use casty::{ActorRef, SpawnError};
use casty_tests::cluster::{Cluster, DEADLINE, REMOVE_AFTER, eventually};
use futures_util::FutureExt;
use tokio::time::timeout;

use super::room::{Private, Room};

async fn spawn(cluster: &Cluster, node: usize, name: &str) -> Result<ActorRef<Room>, SpawnError> {
    cluster.node(node).spawn(Room(format!("of node {node}"))).named(name).await
}

#[tokio::test(start_paused = true)]
async fn a_name_can_be_used_once_and_the_error_names_the_node_of_its_actor() {
    let cluster = Cluster::start(3).await;
    let _room = spawn(&cluster, 0, "general").await.unwrap();
    for (node, expected) in [(0, "NameTaken"), (1, "NameTakenElsewhere"), (2, "NameTakenElsewhere")] {
        let error = spawn(&cluster, node, "general").await.unwrap_err();
        assert!(format!("{error:?}").starts_with(expected), "{error:?}");
        assert!(node == 0 || error.to_string().contains("node node-1"), "{error}");
    }
    // Names of local actors are unique only on their node.
    for node in 0..3 {
        let _private = cluster.node(node).spawn(Private).named("private").await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn only_one_of_many_simultaneous_spawns_gets_a_name() {
    let cluster = Cluster::start(3).await;
    let all = (0..30).map(|n| spawn(&cluster, n % 3, "wanted"));
    let got = futures_util::future::join_all(all).await;
    assert_eq!(got.iter().filter(|one| one.is_ok()).count(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_name_is_free_on_every_node_when_stopped_returns() {
    let cluster = Cluster::start(3).await;
    for round in 0..20 {
        let (here, next) = (round % 3, (round + 1) % 3);
        // With one name, the look-up could find the actor of the round before.
        let name = format!("general-{round}");
        let room = spawn(&cluster, here, &name).await.unwrap();
        let elsewhere = cluster.node(next).lookup::<Room>(&name).await.unwrap();
        room.stop();
        let stopped = if round % 2 == 0 { room.stopped().boxed() } else { elsewhere.stopped().boxed() };
        timeout(DEADLINE, stopped).await.unwrap();
        let again = spawn(&cluster, next, &name).await.unwrap();
        again.stop();
        timeout(DEADLINE, again.stopped()).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_name_is_free_when_its_actor_has_stopped_and_watchers_are_notified() {
    let cluster = Cluster::start(3).await;
    let room = spawn(&cluster, 0, "general").await.unwrap();
    let mut watch = cluster.node(2).watch_name("general");
    if watch.node().is_none() {
        assert_eq!(timeout(DEADLINE, watch.changed()).await.unwrap(), Some("node-1".into()));
    }
    room.stop();
    assert_eq!(timeout(DEADLINE, watch.changed()).await.unwrap(), None);
    let _again = spawn(&cluster, 1, "general").await.unwrap();
    assert_eq!(timeout(DEADLINE, watch.changed()).await.unwrap(), Some("node-2".into()));
}

#[tokio::test(start_paused = true)]
async fn the_names_of_a_node_are_free_when_it_is_removed() {
    let mut cluster = Cluster::start_with(3, |config| config.remove_after(REMOVE_AFTER)).await;
    let room = spawn(&cluster, 2, "general").await.unwrap();
    let mut watch = cluster.node(0).watch_name("general");
    if watch.node().is_none() {
        timeout(DEADLINE, watch.changed()).await.unwrap();
    }
    drop(room);
    cluster.crash(2);
    assert_eq!(timeout(DEADLINE, watch.changed()).await.unwrap(), None);
    let _again = spawn(&cluster, 1, "general").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn without_a_majority_no_actor_gets_a_name() {
    let mut cluster = Cluster::start_with(3, |config| config.ask_timeout(Duration::from_millis(500))).await;
    cluster.crash(1);
    cluster.crash(2);
    let refused = spawn(&cluster, 0, "general").await;
    assert!(matches!(refused, Err(SpawnError::NameUnavailable { .. })), "{refused:?}");
    // The actor is not registered, not even on this node.
    assert!(cluster.node(0).lookup::<Room>("general").within(Duration::ZERO).await.is_err());
}

// This test runs on one thread. With more threads, the cluster might agree on the name before the spawn is polled again.
#[tokio::test]
async fn a_cancelled_spawn_does_not_keep_its_name() {
    let cluster = Cluster::start(3).await;
    for _ in 0..20 {
        let mut spawning = Box::pin(spawn(&cluster, 0, "general"));
        assert!((&mut spawning).now_or_never().is_none(), "the cluster has to agree");
    }
    let mut rooms = Vec::new();
    let begun = tokio::time::Instant::now();
    while rooms.is_empty() && begun.elapsed() < DEADLINE {
        rooms.extend(spawn(&cluster, 1, "general").await);
    }
    assert_eq!(rooms.len(), 1, "the name is free after some time");
    eventually(DEADLINE, "every node knows the new owner of the name", || {
        (0..3).all(|node| cluster.node(node).watch_name("general").node() == Some("node-2".into()))
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_name_of_an_actor_that_stops_during_a_long_partition_is_free_afterwards() {
    let cluster = Cluster::start_paused(3, |config| config.remove_after(Duration::from_secs(600))).await;
    let room = spawn(&cluster, 0, "general").await.unwrap();
    cluster.quiet().await;
    let mut name = cluster.node(1).watch_name("general");
    cluster.isolate(0);
    room.stop();
    assert!(timeout(Duration::from_secs(90), cluster.node(0).ended()).await.is_err());

    cluster.network.heal();
    timeout(DEADLINE, async { while name.changed().await.is_some() {} }).await.expect("the name is released");
    let _again = spawn(&cluster, 1, "general").await.unwrap();
}
