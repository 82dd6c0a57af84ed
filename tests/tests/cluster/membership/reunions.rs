//! Nodes that have declared each other down find each other again, although their only seed is gone.

use std::time::Duration;

use casty::cluster::{Net, Timings};
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE, eventually, insecure, node};
use tokio::time::{sleep, timeout};

#[tokio::test(start_paused = true)]
async fn a_majority_serves_again_after_a_partition() {
    reunite_after(Duration::ZERO).await;
}

#[tokio::test(start_paused = true)]
async fn gossip_does_not_forget_a_node_of_the_cluster() {
    reunite_after(Timings::default().forget_after + DEADLINE).await;
}

async fn reunite_after(apart: Duration) {
    // The first node is the seed of the others.
    let mut cluster = Cluster::start(3).await;
    let account = cluster.entities::<Account>("account").await[1].entity("ann");
    cluster.replicated(3).await;

    cluster.crash(0);
    cluster.tear_off(1);
    let have_members = |count| cluster.live().all(|(_, node)| node.members().len() == count);
    eventually(DEADLINE, "both nodes are alone", || have_members(1)).await;
    sleep(apart).await;
    cluster.network.heal();

    eventually(DEADLINE, "the nodes find each other", || have_members(2)).await;
    assert_eq!(account.deposit(Deposit { amount: 1 }).await, Ok(1));
}

/// Its address may belong to another program by now.
#[tokio::test(start_paused = true)]
async fn nobody_looks_for_a_node_that_has_left() {
    let mut cluster = Cluster::start(4).await;
    let address = cluster.node(3).address();
    cluster.take(3).leave().await.unwrap();
    cluster.settled_on(&[0, 1, 2]).await;

    let mut listener = cluster.network.of(3).bind(&address).await.unwrap();
    // The attempts that had begun before the node was removed end by themselves.
    let _ = timeout(DEADLINE, async { while listener.accept().await.is_ok() {} }).await;
    assert!(timeout(DEADLINE, listener.accept()).await.is_err(), "a node has dialled");
}

/// It would join, and so would the other nodes of its new cluster. With the same ids, they would replace ours.
#[tokio::test(start_paused = true)]
async fn a_new_process_with_the_address_and_the_id_of_a_failed_node_is_left_alone() {
    let mut cluster = Cluster::start(3).await;
    cluster.replicated(3).await;
    let address = cluster.node(2).address();
    let id = cluster.node(2).id();
    cluster.crash(2);
    sleep(DEADLINE).await;

    let config = insecure(&address).node_id(id.as_str()).expected_size(3).seeds(["127.0.0.1:1"]);
    let stranger = node(config.net(cluster.network.of(2))).await;
    sleep(DEADLINE).await;

    assert_eq!(stranger.members().len(), 1);
    assert_eq!(cluster.node(0).members().len(), 2);
}
