//! Nodes with empty folders start before the node that has the restored cluster.

use std::time::Duration;

use casty::cluster::{Node, NodeConfig};
use casty_tests::bank::*;
use casty_tests::cluster::{insecure, node, ready};
use casty_tests::fault::{Network, PORT};
use tokio::time::{Instant, timeout};

fn address(number: usize) -> String {
    format!("node-{number}:{PORT}")
}

fn config(network: &Network, number: usize) -> NodeConfig {
    insecure(&address(number)).node_id(format!("node-{number}")).net(network.of(number))
}

/// Starts nodes 2 to 4, which are enough to found a cluster. Node 1 is a seed too.
async fn empty_nodes(network: &Network, settings: fn(NodeConfig) -> NodeConfig) -> Vec<Node> {
    let mut nodes = Vec::new();
    for number in 2..=4 {
        nodes.push(node(settings(config(network, number).expected_size(3).seeds((1..=4).map(address)))).await);
    }
    nodes
}

/// Starts the empty nodes while they cannot reach the cluster of node 1, and checks that they join it later.
async fn join_after(delay: Duration, settings: fn(NodeConfig) -> NodeConfig) {
    let network = Network::default();
    let first = node(config(&network, 1)).await;
    let accounts = first.entities::<Account>("account").start().await.unwrap();
    accounts.ask("alice", Deposit { amount: 5 }).await.unwrap();
    for number in 2..=4 {
        network.cut(number, &address(1));
    }
    let nodes = empty_nodes(&network, settings).await;
    timeout(delay, nodes[0].ready()).await.expect_err("the nodes found no cluster");
    network.heal();
    for node in &nodes {
        ready(node).await;
        let accounts = node.entities::<Account>("account").start().await.unwrap();
        assert_eq!(accounts.ask("alice", GetBalance).await, Ok(5));
    }
}

#[tokio::test(start_paused = true)]
async fn empty_nodes_wait_for_a_seed_that_is_late() {
    join_after(Duration::from_secs(4), |config| config).await;
}

#[tokio::test(start_paused = true)]
async fn nodes_that_only_join_wait_without_a_limit() {
    join_after(Duration::from_secs(120), NodeConfig::join_only).await;
}

#[tokio::test(start_paused = true)]
async fn a_seed_that_never_answers_only_delays_the_founding() {
    let nodes = empty_nodes(&Network::default(), |config| config).await;
    let begun = Instant::now();
    timeout(Duration::from_secs(3), nodes[0].ready()).await.expect_err("the nodes wait");
    let health = nodes[0].monitor().cluster().await.health.to_string();
    assert!(health.contains(&format!("It waits for the seed {}", address(1))), "{health}");
    ready(&nodes[0]).await;
    assert!(begun.elapsed() < Duration::from_secs(13));
}
