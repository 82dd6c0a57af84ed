//! Clones of a node or a client are handles of the same one.

use casty::cluster::Client;
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, eventually};
use tokio::time::timeout;

use super::support::{Counter, client};

#[tokio::test(start_paused = true)]
async fn a_node_runs_until_its_last_clone_is_dropped() {
    let mut cluster = Cluster::start_paused(3, |config| config).await;
    cluster.entities::<Counter>("counter").await;
    let clone: Node = cluster.node(2).clone();

    cluster.crash(2);
    let counters = clone.entities::<Counter>("counter").start().await.unwrap();
    assert_eq!(counters.entity("c").next().await, Ok(1));

    drop(clone);
    eventually(DEADLINE, "the node is gone", || cluster.node(0).members().len() == 2).await;
}

#[tokio::test]
async fn a_client_runs_until_its_last_clone_is_dropped() {
    let cluster = Cluster::start(1).await;
    cluster.entities::<Counter>("counter").await;
    let original = client(&cluster).await;
    let clone: Client = original.clone();

    drop(original);
    let counter = clone.entities::<Counter>("counter").await.unwrap().entity("c");
    assert_eq!(counter.next().await, Ok(1));

    drop(clone);
    let error = counter.next().await.unwrap_err();
    assert!(error.to_string().contains("the client is gone"), "{error}");
}

#[tokio::test]
async fn each_clone_can_shut_a_client_down_for_all() {
    let cluster = Cluster::start(1).await;
    cluster.entities::<Counter>("counter").await;
    let original = client(&cluster).await;
    let counter = original.entities::<Counter>("counter").await.unwrap().entity("c");

    let both = async { tokio::join!(original.clone().shutdown(), original.clone().shutdown()) };
    timeout(DEADLINE, both).await.unwrap();

    let error = counter.next().await.unwrap_err();
    assert!(error.to_string().contains("the client has been shut down"), "{error}");
    timeout(DEADLINE, original.shutdown()).await.unwrap();
}
