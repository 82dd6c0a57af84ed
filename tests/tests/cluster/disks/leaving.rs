//! Nodes that leave the cluster, and what their folders contain afterwards.

use std::time::Duration;

use casty::cluster::{Durability, Kind};
use casty::prelude::*;
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, REMOVE_AFTER, eventually, insecure, node, ready};
use futures_util::future::join_all;
use tempfile::TempDir;
use tokio::time::timeout;

use crate::membership::joining::{check_balances, fill};

/// How long two nodes try to leave. The cluster removes the crashed node earlier.
const WATCHED: Duration = Duration::from_secs(5);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_state_is_there_again_after_all_nodes_have_left_at_once() {
    for size in [2, 3] {
        let folders = Folders::new(size);
        let mut cluster = Cluster::start_in(&folders).await;
        fill(&cluster.entities::<Account>("account").await[0], 50).await;
        let nodes: Vec<_> = (0..size).map(|number| cluster.take(number)).collect();
        for left in timeout(DEADLINE, join_all(nodes.iter().map(|node| node.leave()))).await.unwrap() {
            left.unwrap();
        }
        drop(nodes);
        cluster.start_again(&folders, 0..size).await;
        check_balances(&cluster.entities::<Account>("account").await[1], 50).await;
        // No node is still marked as leaving: each of them gets its replicas again.
        cluster.settled_on(&(0..size).collect::<Vec<_>>()).await;
        cluster.replicated(size).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_leave_keep_the_state_if_the_only_node_that_stays_crashes() {
    for noticed in [true, false] {
        let folders = Folders::new(3);
        let mut cluster = Cluster::start_in_with(&folders, |config| config.remove_after(REMOVE_AFTER)).await;
        fill(&cluster.entities::<Account>("account").await[0], 50).await;
        cluster.crash(2);
        if noticed {
            let is_noticed = || cluster.live().all(|(_, node)| node.members().len() == 2);
            eventually(DEADLINE, "the others have noticed the crash", is_noticed).await;
        }
        let nodes = [cluster.take(0), cluster.take(1)];
        let left = timeout(if noticed { DEADLINE } else { WATCHED }, join_all(nodes.iter().map(|node| node.leave())));
        // If the cluster has allowed both nodes to leave before it noticed the crash, they wait for the crashed node.
        assert!(left.await.is_ok_and(|left| left.iter().all(Result::is_ok)) || !noticed);
        join_all(nodes.iter().map(|node| node.shutdown())).await;
        drop(nodes);
        // The folder of the crashed node is lost.
        cluster.start_again(&folders, 0..2).await;
        check_balances(&cluster.entities::<Account>("account").await[0], 50).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_node_hands_over_before_it_leaves_although_it_does_not_know_the_latest_placements() {
    let folders = Folders::new(2);
    let durability = Durability::high_durability().replicas(1);
    let cluster = Cluster::start_in_with(&folders, |config| config.durability(durability.clone())).await;
    // The third node is not a founder. After a restart, it first knows only the founders.
    let (folder, seed) = (TempDir::new().unwrap(), cluster.node(0).address());
    let third = |address: &str| {
        let config = insecure(address).node_id("node-3").expected_size(2).seeds([seed.clone()]);
        config.data_dir(folder.path()).durability(durability.clone()).net(cluster.network.of(2))
    };
    let joined = node(third("127.0.0.1:0")).await;
    ready(&joined).await;
    let accounts = cluster.entities::<Account>("account").await;
    let holds_data = || joined.groups().len() > 1 && joined.placements().iter().all(|at| at.settled);
    eventually(DEADLINE, "the third node has replicas", holds_data).await;
    fill(&accounts[0], 50).await;
    let address = joined.address();
    joined.shutdown().await;
    drop(joined);
    (0..2).for_each(|founder| cluster.network.hold(founder, &address, Kind::RAFT));
    let restarted = node(third(&address)).await;
    let id = restarted.id();
    let left = tokio::spawn(async move { restarted.leave().await.map(drop) });
    let is_planned = || cluster.node(0).placements().iter().any(|at| !at.settled && !at.replicas.contains(&id));
    eventually(DEADLINE, "the cluster begins to move the replicas", is_planned).await;
    cluster.network.heal();
    timeout(DEADLINE, left).await.unwrap().unwrap().unwrap();
    check_balances(&accounts[0], 50).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_removed_while_it_asked_to_leave_joins_at_its_next_start() {
    let folders = Folders::new(4);
    let mut cluster = Cluster::start_in_with(&folders, |config| config.remove_after(REMOVE_AFTER)).await;
    // The names of a node are free when the node is removed.
    let _desk = cluster.node(3).spawn(Desk).named("desk").await.unwrap();
    let desk = cluster.node(0).watch_name("desk");
    eventually(DEADLINE, "node 0 knows the name", || desk.node().is_some()).await;
    cluster.tear_off(3);

    let leaving = cluster.take(3);
    let remove = async {
        eventually(DEADLINE, "the node is removed", || desk.node().is_none()).await;
        cluster.network.heal();
    };
    tokio::join!(leaving.leave(), remove).0.unwrap();
    drop(leaving);
    cluster.start_again(&folders, [3]).await;
}

struct Desk;

#[actor(name = "leaving.Desk")]
impl Desk {}
