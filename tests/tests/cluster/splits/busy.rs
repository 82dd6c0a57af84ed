//! A small cluster keeps its one group until the leader is busy, or more nodes join.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use casty::cluster::{Node, NodeConfig};
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, config_with_default_groups, eventually, insecure, node, ready, steady};
use casty_tests::fault::PORT;
use tokio::task::{JoinSet, yield_now};
use tokio::time::timeout;

use super::{accounts, assert_rounds, deposit};

const USERS: u64 = 600;

/// Returns how many groups a node knows, and how many nodes lead them.
fn groups_and_leaders(node: &Node) -> (usize, usize) {
    let leaders = node.leaders();
    (leaders.len(), leaders.into_iter().filter_map(|(_, leader)| leader).collect::<BTreeSet<_>>().len())
}

/// Starts three nodes with live entities.
async fn with_entities(settings: fn(NodeConfig) -> NodeConfig) -> Cluster {
    let cluster = Cluster::start_paused_with_defaults(3, settings).await;
    for (_, node) in cluster.live() {
        accounts(node).await;
    }
    deposit(cluster.node(0), USERS).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_calm_cluster_keeps_its_one_group_until_a_fourth_node_joins() {
    let mut cluster = with_entities(|config| config).await;
    let has_split = eventually(Duration::MAX, "", || cluster.node(0).leaders().len() > 1);
    assert!(timeout(Duration::from_secs(30), has_split).await.is_err());
    let config = insecure(&format!("node-4:{PORT}")).node_id("node-4").seeds([cluster.node(0).address()]);
    let fourth = cluster.add(node(config.expected_size(3).net(cluster.network.of(3))).await);
    ready(cluster.node(fourth)).await;
    accounts(cluster.node(fourth)).await;
    eventually(DEADLINE, "each node leads a group", || groups_and_leaders(cluster.node(0)).1 == 4).await;
    assert_rounds(cluster.node(0), USERS, 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_cluster_that_sets_one_group_splits_it_although_it_is_calm() {
    let cluster = with_entities(|config| config.groups(1)).await;
    eventually(DEADLINE, "each node leads a group", || groups_and_leaders(cluster.node(0)).1 == 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_short_of_room_for_entities_gives_a_third_to_each_node() {
    let cluster = with_entities(|config| config.live_entities_max(1_000)).await;
    eventually(DEADLINE, "each node leads a group", || groups_and_leaders(cluster.node(0)) == (3, 3)).await;
    let accounts = accounts(cluster.node(0)).await;
    for (group, _) in cluster.node(0).leaders() {
        let users = (0..USERS).filter(|user| accounts.group_of(&format!("user-{user}")) == group).count();
        assert!((160..=240).contains(&users), "group {group} has {users} of {USERS}");
    }
    assert_rounds(cluster.node(0), USERS, 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_single_node_does_not_split_for_room() {
    let cluster = Cluster::start_paused_with_defaults(1, |config| config.live_entities_max(1_000)).await;
    deposit(cluster.node(0), USERS).await;
    let has_split = eventually(Duration::MAX, "", || cluster.node(0).leaders().len() > 1);
    assert!(timeout(Duration::from_secs(30), has_split).await.is_err());
}

fn spin() {
    let began = Instant::now();
    while began.elapsed() < Duration::from_micros(500) {}
}

#[persistent]
struct Mill {
    turns: u64,
}

#[actor(name = "busy.Mill")]
impl Mill {
    fn new(_: EntityId) -> Self {
        Self { turns: 0 }
    }

    #[message]
    fn grind(&self) -> u64 {
        spin();
        self.turns
    }
}

#[tokio::test]
async fn a_leader_that_is_short_of_processor_time_splits_its_group_with_few_entities() {
    let node = node(steady(config_with_default_groups(1, 1))).await;
    ready(&node).await;
    let mills = node.entities::<Mill>("mill").start().await.unwrap();
    let mut callers = JoinSet::new();
    for number in 0..4 {
        let mill = mills.entity(format!("mill-{number}"));
        callers.spawn(async move { while mill.grind().await.is_ok() {} });
    }
    // On a crowded machine, the runtime would otherwise be idle while the threads of the handlers wait for a core.
    callers.spawn(async {
        loop {
            spin();
            yield_now().await;
        }
    });
    eventually(3 * DEADLINE, "the group splits", || node.leaders().len() == 3).await;
    assert!(callers.try_join_next().is_none(), "a call has failed");
}
