//! When nodes bootstrap a cluster, and when they do not.

use std::net::TcpListener;
use std::time::Duration;

use casty::cluster::Node;
use casty::cluster::StartError;
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE, config, eventually, insecure, node, ready};
use tokio::time::timeout;

/// How long a test checks that no cluster is bootstrapped. A bootstrap takes about 200 ms.
const WATCHED: Duration = Duration::from_millis(1_500);

#[tokio::test(start_paused = true)]
async fn two_of_three_expected_nodes_wait_for_the_third_before_they_bootstrap() {
    let mut cluster = Cluster::empty().await;
    let first = node(config(1, 3)).await;
    let seed = first.address();
    cluster.add(first);
    cluster.add(node(config(2, 3).seeds([seed.as_str()])).await);
    eventually(DEADLINE, "the two know each other", || cluster.live().all(|(_, node)| node.members().len() == 2)).await;
    assert!(timeout(WATCHED, cluster.node(0).ready()).await.is_err());
    assert!(cluster.live().all(|(_, node)| node.groups().is_empty() && node.leaders().is_empty() && !node.is_leader()));
    cluster.add(node(config(3, 3).seeds([seed])).await);
    for (_, node) in cluster.live() {
        ready(node).await;
    }
    let accounts = cluster.entities::<Account>("account").await;
    assert_eq!(accounts[2].ask("alice", Deposit { amount: 1 }).await, Ok(1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_start_before_their_seed_join_it_later() {
    let mut cluster = Cluster::empty().await;
    let seed = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    for number in [2, 3] {
        cluster.add(node(config(number, 3).seeds([seed.as_str()])).await);
    }
    assert!(timeout(Duration::from_millis(300), cluster.node(0).ready()).await.is_err());
    let late = insecure(&seed).node_id("node-1").expected_size(3).seeds([seed.as_str()]);
    cluster.add(node(late).await);
    for (_, node) in cluster.live() {
        ready(node).await;
    }
}

#[tokio::test]
async fn binding_to_all_interfaces_requires_an_advertised_address() {
    let refused = Node::start(insecure("0.0.0.0:0")).await;
    let error = refused.err().unwrap();
    assert!(matches!(error, StartError::Cluster(_)) && error.to_string().contains("advertise"), "{error}");
    let node = node(insecure("0.0.0.0:0").advertise("127.0.0.1:0")).await;
    assert!(node.address().starts_with("127.0.0.1:") && !node.address().ends_with(":0"), "{}", node.address());
}
