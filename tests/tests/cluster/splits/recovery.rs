//! Backups and recovery of groups that have split. Afterwards, each entity has exactly one group.

use std::ops::Range;
use std::path::Path;

use casty::GroupId;
use casty::admin::{RecoverGroupError, inspect, recover};
use casty::cluster::{Durability, GroupPlacement, Node, NodeConfig};
use casty_tests::cluster::{Cluster, DEADLINE, Folders, config, eventually, node, ready};
use casty_tests::fixtures::unpack;
use futures_util::TryStreamExt;
use futures_util::future::join_all;
use tempfile::TempDir;

use super::{accounts, assert_rounds, deposit, one_group, rounds};
use crate::disks::recovery::alone;

const USERS: u64 = 100;

async fn listed(node: &Node) -> usize {
    accounts(node).await.ids("").try_collect::<Vec<_>>().await.unwrap().len()
}

/// Continues all groups that have lost their majority.
async fn recover_groups(node: &Node) {
    eventually(DEADLINE, "the node is alone", || node.members().len() == 1).await;
    for group in node.placements().into_iter().map(|placement| placement.group) {
        if let Err(error) = node.recover_group(group).await {
            assert_eq!(error, RecoverGroupError::NotLost { group });
        }
    }
    ready(node).await;
}

/// Recovers a cluster of three groups, checks its accounts, and writes to them.
async fn recovered(from: &[&Path]) {
    let into = TempDir::new().unwrap();
    let recovery = recover(from.iter().map(|path| path.to_path_buf()), into.path()).await.unwrap();
    let groups = inspect(into.path()).unwrap().groups;
    assert_eq!(groups.iter().map(|group| group.entities.len()).sum::<usize>(), USERS as usize);
    let cluster = alone(recovery.node.as_str(), into.path()).await;
    assert_rounds(cluster.node(0), USERS, 2).await;
    deposit(cluster.node(0), USERS).await;
    assert_rounds(cluster.node(0), USERS, 3).await;
    assert_eq!((listed(cluster.node(0)).await, cluster.node(0).leaders().len()), (USERS as usize, 3), "{recovery}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copies_from_before_and_after_splits_are_recovered_together() {
    let (folders, backups) = (Folders::new(3), Folders::new(3));
    let [early, late, whole] = [0, 1, 2].map(|number| backups.path(number).join("backup"));
    let mut cluster = Cluster::start_in_with(&folders, one_group).await;
    deposit(cluster.node(0), USERS).await;
    cluster.quiet().await;
    cluster.node(0).backup(&early).await.unwrap();
    cluster.split(1, 64).await;
    cluster.split(1, 32).await;
    deposit(cluster.node(0), USERS).await;
    cluster.quiet().await;
    cluster.node(1).backup(&late).await.unwrap();
    assert_eq!(cluster.node(2).backup_cluster(&whole).await.unwrap().groups, 1 + 3);
    cluster.stop().await;
    drop(cluster);
    for from in [&[&*whole][..], &[&early, &late], &[folders.path(0), folders.path(2)]] {
        recovered(from).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_operator_continues_both_halves_after_their_majority_is_lost() {
    let mut cluster = Cluster::start_with(3, one_group).await;
    deposit(cluster.node(0), USERS).await;
    cluster.split(1, 64).await;
    deposit(cluster.node(0), USERS).await;
    cluster.quiet().await;
    cluster.crash(1);
    cluster.crash(2);
    recover_groups(cluster.node(0)).await;
    assert_rounds(cluster.node(0), USERS, 2).await;
    assert_eq!(listed(cluster.node(0)).await, USERS as usize);
}

/// Splits the group of the only node into three parts, of which the largest is the last or the middle one. A second node takes that part.
/// Each group has one replica.
async fn split_and_move(cluster: &mut Cluster, second: NodeConfig, largest: Range<u8>) -> GroupId {
    cluster.split(1, if largest.end < 128 { largest.end } else { 32 }).await;
    let moved = cluster.split(1, largest.start).await;
    cluster.add(node(one_replica(second.seeds([cluster.node(0).address()]))).await);
    eventually(DEADLINE, "the largest part moves", || {
        let has_moved = |at: &GroupPlacement| at.group == moved && at.replicas == [cluster.node(1).id()];
        cluster
            .live()
            .map(|(_, node)| node.placements())
            .all(|all| all.iter().all(|at| at.settled) && all.iter().any(has_moved))
    })
    .await;
    deposit(cluster.node(0), USERS).await;
    moved
}

fn one_replica(config: NodeConfig) -> NodeConfig {
    one_group(config).durability(Durability::high_durability().replicas(1))
}

/// Asserts that the accounts of one group have got both deposits, and the others so many. Returns the number of the former.
async fn assert_only_one_is_whole(node: &Node, whole: GroupId, others: u64) -> usize {
    let accounts = accounts(node).await;
    let is_in_whole = |user: &u64| accounts.group_of(&format!("user-{user}")) == whole;
    let expected: Vec<_> = (1..USERS).map(|user| if is_in_whole(&user) { 2 } else { others }).collect();
    assert_eq!(rounds(node, USERS).await, expected);
    (0..USERS).filter(is_in_whole).count()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_from_before_the_splits_gives_rows_only_to_the_parts_that_have_no_copy() {
    join_all([48..128, 24..104].map(async |largest| {
        let (folders, more) = (Folders::new(1), Folders::new(3));
        let mut cluster = Cluster::start_in_with(&folders, one_replica).await;
        deposit(cluster.node(0), USERS).await;
        cluster.node(0).backup(more.path(0)).await.unwrap();
        let moved = split_and_move(&mut cluster, config(2, 1).data_dir(more.path(1)), largest).await;
        cluster.stop().await;
        drop(cluster);
        let recovery = recover([0, 1].map(|number| more.path(number).to_owned()), more.path(2)).await.unwrap();
        let groups = inspect(more.path(2)).unwrap().groups;
        assert_eq!(groups.iter().map(|group| group.entities.len()).sum::<usize>(), USERS as usize);
        let cluster = alone(recovery.node.as_str(), more.path(2)).await;
        assert_only_one_is_whole(cluster.node(0), moved, 1).await;
        assert_eq!(listed(cluster.node(0)).await, USERS as usize);
    }))
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_that_starts_empty_does_not_take_the_buckets_of_its_child() {
    let folders = [Folders::new(1), Folders::new(1)];
    let mut cluster = Cluster::start_in_with(&folders[0], one_replica).await;
    deposit(cluster.node(0), USERS).await;
    let last = split_and_move(&mut cluster, config(2, 1).data_dir(folders[1].path(0)), 48..128).await;
    cluster.crash(0);
    recover_groups(cluster.node(1)).await;
    let left = assert_only_one_is_whole(cluster.node(1), last, 0).await;
    assert_eq!(listed(cluster.node(1)).await, left);
    assert_eq!(cluster.node(1).end_of_group(GroupId(1)), Some(32));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_parent_that_returns_to_the_node_of_its_child_does_not_create_it_again() {
    let folders = [Folders::new(1), Folders::new(1)];
    let mut cluster = Cluster::start_in_with(&folders[0], one_replica).await;
    deposit(cluster.node(0), USERS).await;
    cluster.split(1, 112).await;
    cluster.split(1, 96).await;
    let second = config(2, 1).data_dir(folders[1].path(0)).seeds([cluster.node(0).address()]);
    cluster.add(node(one_replica(second)).await);
    let has_moved = |at: &GroupPlacement| at.group == GroupId(1) && at.settled && at.replicas == [cluster.node(1).id()];
    eventually(DEADLINE, "the parent moves", || {
        cluster.node(0).placements().iter().any(has_moved) && cluster.node(0).end_of_group(GroupId(1)).is_none()
    })
    .await;
    accounts(cluster.node(1)).await;
    deposit(cluster.node(0), USERS).await;
    // The new replica applies the log from its start, with both splits.
    cluster.take(1).leave().await.unwrap();
    cluster.crash(0);
    cluster.start_again(&folders[0], [0]).await;
    assert_rounds(cluster.node(0), USERS, 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_folder_of_level_1_opens_with_its_splits() {
    let folder = TempDir::new().unwrap();
    unpack("4af1526e/split.redb", &folder.path().join("casty.redb"));
    let cluster = alone("node-1", folder.path()).await;
    assert_rounds(cluster.node(0), 20, 3).await;
    assert_eq!(cluster.node(0).leaders().len(), 3);
}
