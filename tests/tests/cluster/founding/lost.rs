//! A cluster in memory that has lost the majority of its nodes.

use std::time::Duration;

use casty::admin::RecoverGroupError;
use casty::cluster::{Node, NotReady};
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE, config, eventually, node, ready};
use futures_util::future::join_all;
use tokio::time::timeout;

/// How long a test checks that a node does not end. A cluster that has lost its state ends within five seconds.
const WATCHED: Duration = Duration::from_secs(7);

async fn ended(node: &Node) -> NotReady {
    timeout(DEADLINE, node.ended()).await.expect("the node ends")
}

/// Starts the node again that had this number, with the others as seeds.
async fn again(cluster: &Cluster, number: usize) -> Node {
    let seeds: Vec<_> = cluster.live().map(|(_, node)| node.address()).collect();
    let first = if seeds.is_empty() { vec!["127.0.0.1:1".to_owned()] } else { seeds };
    node(config(number + 1, 3).seeds(first)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_have_lost_the_state_end_and_found_a_new_cluster() {
    let mut cluster = Cluster::start(3).await;
    let accounts = cluster.entities::<Account>("account").await;
    assert_eq!(accounts[0].ask("alice", Deposit { amount: 5 }).await, Ok(5));
    for crashed in [1, 2] {
        cluster.crash(crashed);
    }
    for returned in [1, 2] {
        let node = again(&cluster, returned).await;
        cluster.add(node);
    }
    let reasons = join_all(cluster.live().map(|(_, node)| ended(node))).await;
    assert_eq!(reasons, [NotReady::StateLost; 3]);
    let stopped = timeout(DEADLINE, cluster.node(0).shutdown_on_ctrl_c()).await.expect("no signal is needed");
    assert_eq!(stopped.unwrap_err().to_string(), NotReady::StateLost.to_string());
    cluster.stop().await;
    for number in 0..3 {
        let node = again(&cluster, number).await;
        cluster.add(node);
    }
    for (_, node) in cluster.live() {
        ready(node).await;
    }
    let accounts = cluster.entities::<Account>("account").await;
    assert_eq!(accounts[0].ask("alice", GetBalance).await, Ok(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_two_nodes_keeps_the_state_when_the_other_one_restarts() {
    let mut cluster = Cluster::start(2).await;
    let accounts = cluster.entities::<Account>("account").await;
    assert_eq!(accounts[1].ask("alice", Deposit { amount: 5 }).await, Ok(5));
    for (crashed, balance) in [(1, 6), (0, 7)] {
        cluster.crash(crashed);
        let seed = cluster.live().next().unwrap().1.address();
        let returned = node(config(crashed + 1, 2).seeds([seed])).await;
        cluster.add(returned);
        for (_, node) in cluster.live() {
            ready(node).await;
        }
        let accounts = cluster.entities::<Account>("account").await;
        assert_eq!(accounts[1].ask("alice", Deposit { amount: 1 }).await, Ok(balance));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_restart_too_quickly_one_after_the_other_serve_or_end() {
    for waits_for_meta in [false, true] {
        let mut cluster = Cluster::start(3).await;
        let accounts = cluster.entities::<Account>("account").await.remove(0);
        assert_eq!(accounts.ask("alice", Deposit { amount: 5 }).await, Ok(5));
        cluster.quiet().await;
        for crashed in [1, 2] {
            cluster.crash(crashed);
            let returned = again(&cluster, crashed).await;
            let returned = cluster.add(returned);
            // Which groups have replaced the first node when the second one stops depends on the machine.
            let has_data = || cluster.held(returned) > 0;
            let votes = || has_data() && cluster.node(returned).placements()[0].settled;
            eventually(DEADLINE, "the node votes in the meta group", || crashed == 2 || !waits_for_meta || votes())
                .await;
        }
        let outcomes = join_all(cluster.live().map(|(_, node)| timeout(WATCHED, node.ready()))).await;
        if outcomes.contains(&Ok(Err(NotReady::StateLost))) {
            assert_eq!(join_all(cluster.live().map(|(_, node)| ended(node))).await, [NotReady::StateLost; 3]);
            continue;
        }
        // While any group lives, no node ends. An operator continues the others with the replicas of the node that has stayed.
        for group in cluster.node(0).placements().iter().map(|placement| placement.group) {
            if let Err(error) = cluster.node(0).recover_group(group).await {
                assert_eq!(error, RecoverGroupError::NotLost { group });
            }
        }
        join_all(cluster.live().map(|(_, node)| ready(node))).await;
        cluster.entities::<Account>("account").await;
        assert_eq!(accounts.ask("alice", GetBalance).await, Ok(5));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partition_does_not_end_a_node() {
    let mut cluster = Cluster::start(3).await;
    cluster.crash(1);
    cluster.tear_off(2);
    cluster.network.cut(3, &cluster.node(2).address());
    let seed = cluster.node(0).address();
    let returned = node(config(2, 3).seeds([seed]).net(cluster.network.of(3))).await;
    let returned = cluster.add(returned);
    eventually(DEADLINE, "the node has returned", || cluster.node(0).members().len() == 2).await;
    let ended = timeout(WATCHED, cluster.node(0).ended()).await;
    assert!(ended.is_err(), "one of three nodes is lost, and one is unreachable: {ended:?}");
    assert_eq!(cluster.node(returned).groups().len(), 1, "the node waits for its admission");
}
