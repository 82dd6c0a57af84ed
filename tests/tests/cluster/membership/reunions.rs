//! Nodes that have declared each other down find each other again, although their only seed is gone.

use casty::cluster::Net;
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE, eventually};
use tokio::time::timeout;

#[tokio::test(start_paused = true)]
async fn a_majority_serves_again_after_a_partition() {
    // The first node is the seed of the others.
    let mut cluster = Cluster::start(3).await;
    let account = cluster.entities::<Account>("account").await[1].entity("ann");
    cluster.replicated(3).await;

    cluster.crash(0);
    cluster.tear_off(1);
    let have_members = |count| cluster.live().all(|(_, node)| node.members().len() == count);
    eventually(DEADLINE, "both nodes are alone", || have_members(1)).await;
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
