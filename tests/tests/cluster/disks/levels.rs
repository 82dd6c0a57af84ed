//! Clusters that raise their format level after an upgrade, so that earlier releases can no longer read their data.

use std::time::Duration;

use casty::cluster::Node;
use casty::cluster::{NodeConfig, StartError};
use casty::storage::StoreError;
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, NEWEST_LEVEL, config, eventually, node, ready};
use casty_tests::fixtures::unpack;
use futures_util::FutureExt;

/// Configures a node to act as a release without level 1.
fn earlier(config: NodeConfig) -> NodeConfig {
    config.level_newest(0)
}

fn later(config: NodeConfig) -> NodeConfig {
    config.level_after(Duration::ZERO)
}

async fn reached_newest_level(cluster: &Cluster) {
    let has_risen = || cluster.live().all(|(_, node)| node.level() == NEWEST_LEVEL);
    eventually(DEADLINE, "the cluster reaches the newest level", has_risen).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_level_rises_when_all_nodes_run_the_later_release_and_is_kept() {
    let folders = Folders::new(3);
    let mut cluster = Cluster::start_in_with(&folders, earlier).await;
    let accounts = cluster.entities::<Account>("account").await;
    assert_eq!(accounts[0].ask("alice", Deposit { amount: 5 }).await, Ok(5));
    drop(accounts);
    for number in 0..3 {
        assert_eq!(cluster.node(number).level(), 0);
        cluster.take(number).shutdown().await;
        cluster.begin_restart_with(&folders, [number], later).await;
        ready(cluster.node(number)).await;
    }
    reached_newest_level(&cluster).await;
    cluster.stop().await;

    let older = earlier(config(1, 3).data_dir(folders.path(0)));
    let refused = Node::start(older).await.expect_err("an earlier release must refuse data of a later one");
    assert!(matches!(refused, StartError::Store(StoreError::Later { level: NEWEST_LEVEL, .. })), "{refused}");

    cluster.begin_restart_with(&folders, 0..3, later).await;
    reached_newest_level(&cluster).await;
    let accounts = cluster.entities::<Account>("account").await;
    assert_eq!(accounts[1].entity("alice").deposit(Deposit { amount: 5 }).timeout(DEADLINE).await, Ok(10));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_folder_of_format_4_opens_only_in_a_release_that_supports_its_level() {
    let folders = Folders::new(1);
    unpack("10cd7c8/node-1.redb", &folders.path(0).join("casty.redb"));
    let refused = Node::start(earlier(config(1, 1).data_dir(folders.path(0)))).await;
    assert!(matches!(refused, Err(StartError::Store(StoreError::Later { level: 1, .. }))));
    let node = node(config(1, 1).data_dir(folders.path(0))).await;
    ready(&node).await;
    assert_eq!(node.level(), 1);
    let accounts = node.entities::<Account>("account").start().await.unwrap();
    assert_eq!(accounts.entity("alice").balance(GetBalance).await, Ok(5));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_has_the_highest_level_at_once_and_admits_no_earlier_release() {
    let hour = Duration::from_secs(3_600);
    let mut cluster = Cluster::start_with(3, |config| later(config).level_after(hour)).await;
    reached_newest_level(&cluster).await;
    let joins = |number, level| {
        let seed = cluster.node(0).address();
        node(config(number, 3).seeds([seed]).net(cluster.network.of(number - 1)).level_newest(level))
    };
    let (older, newer) = (joins(4, NEWEST_LEVEL - 1).await, joins(5, NEWEST_LEVEL).await);
    eventually(DEADLINE, "both nodes are visible", || cluster.node(0).members().len() == 5).await;
    ready(&newer).await;
    assert!(older.ready().now_or_never().is_none(), "the earlier release must not join");
    cluster.add(older);
    cluster.add(newer);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_with_a_limit_keeps_the_cluster_and_all_files_at_its_level() {
    let folders = Folders::new(2);
    let mut cluster = Cluster::start_in_with(&folders, earlier).await;
    cluster.stop().await;
    cluster.begin_restart_with(&folders, [0], later).await;
    cluster.begin_restart_with(&folders, [1], |config| later(config).level_max(1)).await;
    eventually(DEADLINE, "the cluster rises to the limit", || cluster.live().all(|(_, node)| node.level() == 1)).await;
    cluster.stop().await;
    // Both nodes can return to the release of that level.
    cluster.begin_restart_with(&folders, 0..2, |config| config.level_newest(1)).await;
    ready(cluster.node(0)).await;
}
