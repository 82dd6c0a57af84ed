//! The identity of a node that restarts.

use std::time::Duration;

use casty::cluster::{NotReady, StartError};
use casty::prelude::*;
use casty::storage::StoreError;
use casty::{AskError, LookupError};
use casty_tests::cluster::{Cluster, DEADLINE, Folders, config, eventually, node, ready};
use tokio::time::timeout;

struct Room;

#[actor(name = "durable.Room")]
impl Room {
    #[message]
    fn number(&self) -> u64 {
        7
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_restart_the_old_actors_are_gone_and_their_names_are_free() {
    let folders = Folders::new(3);
    let mut cluster = Cluster::start_in(&folders).await;
    let _room = cluster.node(1).spawn(Room).named("general").await.unwrap();
    let _other = cluster.node(1).spawn(Room).named("other").await.unwrap();
    let seen: ActorRef<Room> = cluster.node(0).lookup("general").await.unwrap();
    assert_eq!(seen.number().await, Ok(7));
    cluster.crash(1);
    cluster.start_again(&folders, [1]).await;
    // The new actor must not get a number that an actor of the last process had.
    let room = cluster.node(1).spawn(Room).named("general").await.unwrap();
    let again: ActorRef<Room> = cluster.node(0).lookup("general").await.unwrap();
    assert_eq!(again.number().await, Ok(7));
    assert_eq!(room.number().await, Ok(7));
    let gone = seen.number().await;
    assert!(matches!(gone, Err(AskError::Stopped | AskError::Unavailable { .. })), "{gone:?}");
    let other = cluster.node(2).lookup::<Room>("other").within(Duration::ZERO).await;
    assert!(matches!(other, Err(LookupError::NotFound { .. })), "{other:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watcher_is_notified_when_the_node_of_the_actor_restarts() {
    let folders = Folders::new(3);
    let mut cluster = Cluster::start_in(&folders).await;
    let _room = cluster.node(1).spawn(Room).named("general").await.unwrap();
    let seen: ActorRef<Room> = cluster.node(0).lookup("general").await.unwrap();
    let ended = tokio::spawn(async move { seen.stopped().await });
    cluster.crash(1);
    cluster.start_again(&folders, [1]).await;
    timeout(DEADLINE, ended).await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_folder_cannot_be_used_by_another_process_node_or_cluster() {
    let folders = Folders::new(1);
    let settings = |number| config(number, 1).data_dir(folders.path(0));
    let first = node(settings(1)).await;
    ready(&first).await;
    let refused = Node::start(settings(1)).await.unwrap_err();
    assert!(matches!(refused, StartError::Store(StoreError::Locked { .. })), "{refused:?}");
    assert!(refused.to_string().contains(&std::process::id().to_string()), "{refused}");
    first.shutdown().await;
    let refused = Node::start(settings(2)).await.unwrap_err();
    assert!(matches!(refused, StartError::Store(StoreError::OtherNode { .. })), "{refused:?}");
    let refused = Node::start(settings(1).cluster_name("another")).await.unwrap_err();
    assert!(matches!(refused, StartError::Store(StoreError::OtherCluster { .. })), "{refused:?}");
    ready(&node(settings(1)).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_left_or_was_removed_can_join_again_with_its_folder() {
    let folders = Folders::new(4);
    let mut cluster = Cluster::start_in(&folders).await;
    let before = cluster.node(3).me();
    cluster.take(3).leave().await.unwrap();
    cluster.start_again(&folders, [3]).await;
    let second = cluster.node(3).me();
    assert!(second.incarnation > before.incarnation, "{second} after {before}");
    // The node returns after the others have removed it.
    let _room = cluster.node(3).spawn(Room).named("there").await.unwrap();
    cluster.crash(3);
    for number in 0..3 {
        cluster.take(number).shutdown().await;
    }
    let removing_soon = |number: usize, seed: String| {
        config(number + 1, 4).seeds([seed]).data_dir(folders.path(number)).remove_after(Duration::from_millis(500))
    };
    let mut others = vec![node(removing_soon(0, "127.0.0.1:1".to_owned())).await];
    for number in 1..3 {
        others.push(node(removing_soon(number, others[0].address())).await);
    }
    // The names of a node are free when the node is removed.
    let watch = || others[0].watch_name("there");
    eventually(DEADLINE, "the node knows the name again", || watch().node().is_some()).await;
    let there = watch();
    eventually(DEADLINE, "the node is removed", || there.node().is_none()).await;
    let back = node(removing_soon(3, others[0].address())).await;
    assert_eq!(timeout(DEADLINE, back.ended()).await, Ok(NotReady::Removed));
    back.shutdown().await;
    let third = node(removing_soon(3, others[0].address())).await;
    ready(&third).await;
    assert!(third.me().incarnation > second.incarnation);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_never_joined_a_cluster_can_start_again_in_its_folder() {
    let folders = Folders::new(2);
    let alone = node(config(1, 2).data_dir(folders.path(0))).await;
    let first = alone.me();
    alone.shutdown().await;
    let cluster = Cluster::start_in(&folders).await;
    assert!(cluster.node(0).me().incarnation > first.incarnation);
}
