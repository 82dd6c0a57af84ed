//! A cluster in memory that has lost the majority of its nodes.

use std::time::Duration;

use casty::admin::RecoverGroupError;
use casty::cluster::{Durability, Node, NotReady};
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE, config, eventually, insecure, node, ready};
use casty_tests::fault::PORT;
use futures_util::future::join_all;
use tokio::time::{advance, timeout};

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

/// Does the same in a paused cluster of `size` nodes, and returns the new number of the node.
async fn again_paused(cluster: &mut Cluster, number: usize, size: usize) -> usize {
    let next = cluster.size();
    let config =
        insecure(&format!("returned-{next}:{PORT}")).node_id(format!("node-{}", number + 1)).expected_size(size);
    let config = config.seeds([cluster.node(0).address()]).net(cluster.network.of(next));
    cluster.add(node(config).await)
}

#[tokio::test(start_paused = true)]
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

#[tokio::test(start_paused = true)]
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

#[tokio::test(start_paused = true)]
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

#[tokio::test(start_paused = true)]
async fn a_returned_node_that_is_admitted_and_has_no_vote_yet_ends_with_the_others() {
    let mut cluster = Cluster::start_paused(3, |config| config).await;
    cluster.quiet().await;
    cluster.crash(1);
    let returned = again_paused(&mut cluster, 1, 3).await;
    let is_admitted = || cluster.node(returned).placements().first().is_some_and(|meta| !meta.settled);
    // Some milliseconds later, the node has its votes. `eventually` could miss this moment.
    let admission = async {
        while !is_admitted() {
            advance(Duration::from_micros(10)).await;
        }
    };
    timeout(DEADLINE, admission).await.expect("the node is admitted");
    cluster.crash(2);
    again_paused(&mut cluster, 2, 3).await;
    assert_eq!(join_all(cluster.live().map(|(_, node)| ended(node))).await, [NotReady::StateLost; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_cannot_hear_every_returned_one_ends_with_the_others() {
    let mut cluster = Cluster::start_paused(5, |config| config.durability(Durability::balanced().replicas(5))).await;
    for crashed in [2, 3, 4] {
        cluster.crash(crashed);
    }
    for crashed in [2, 3, 4] {
        again_paused(&mut cluster, crashed, 5).await;
    }
    let last = cluster.size() - 1;
    cluster.network.cut(last, &cluster.node(1).address());
    cluster.network.cut(1, &cluster.node(last).address());
    assert_eq!(join_all(cluster.live().map(|(_, node)| ended(node))).await, [NotReady::StateLost; 5]);
}

#[tokio::test(start_paused = true)]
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
