//! Machines that stop before the writes of their nodes are synced to disk.

use std::time::Duration;

use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, config, node, ready};
use casty_tests::fixtures::unpack;
use futures_util::future::{join_all, select_all};
use tokio::time::timeout;

use crate::support::accounts;

/// How long a test checks that a cluster does not become ready.
const WATCHED: Duration = Duration::from_secs(2);

/// Marks the file of a node as the first release did it: its machine stopped before the file was synced, and any part may be missing.
fn mark_unsynced(folders: &Folders, number: usize) {
    std::fs::write(folders.path(number).join("unsynced"), "an earlier start of the machine").unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_unsynced_writes_joins_as_a_new_node_and_nothing_is_lost() {
    let folders = Folders::new(3);
    let mut cluster = Cluster::start_in(&folders).await;
    let before = accounts(cluster.node(0)).await;
    for user in 0..50 {
        assert_eq!(before.ask(format!("user-{user}"), Deposit { amount: user }).await, Ok(user));
    }
    let keys: Vec<_> = cluster.live().map(|(_, node)| node.me().key).collect();
    cluster.stop().await;
    mark_unsynced(&folders, 1);
    cluster.start_again(&folders, 0..3).await;
    cluster.settled_on(&[0, 1, 2]).await;
    let again: Vec<_> = cluster.live().map(|(_, node)| node.me().key).collect();
    assert_eq!((again[0], again[2]), (keys[0], keys[2]), "the others keep their identities");
    assert_ne!(again[1], keys[1], "the node has a new identity, because it may have lost a vote");
    // The new node has all replicas as well.
    cluster.crash(0);
    let after = accounts(cluster.node(1)).await;
    for user in 0..50 {
        let account = after.entity(format!("user-{user}"));
        assert_eq!(account.balance(GetBalance).timeout(DEADLINE).await, Ok(user));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_journal_of_bcbb309_is_read() {
    let folders = Folders::new(1);
    unpack("bcbb309/node-1.redb", &folders.path(0).join("casty.redb"));
    unpack("bcbb309/node-1.journal", &folders.path(0).join("casty.journal"));
    std::fs::write(folders.path(0).join("unsynced"), "journal an earlier start of the machine").unwrap();
    let node = node(config(1, 1).data_dir(folders.path(0))).await;
    ready(&node).await;
    let accounts = node.entities::<Account>("account").start().await.unwrap();
    assert_eq!(accounts.entity("alice").balance(GetBalance).await, Ok(5));
}

/// Starts a cluster, writes some accounts, and stops all machines at once. Then starts two nodes again, which wait for the third.
async fn after_a_blackout(folders: &Folders) -> Cluster {
    let mut cluster = Cluster::start_in(folders).await;
    let accounts = accounts(cluster.node(0)).await;
    for user in 0..50 {
        assert_eq!(accounts.ask(format!("user-{user}"), Deposit { amount: user }).await, Ok(user));
    }
    cluster.stop().await;
    for number in 0..3 {
        std::fs::write(folders.path(number).join("unsynced"), "journal an earlier start of the machine").unwrap();
    }
    cluster.begin_restart(folders, 0..2).await;
    // No node can know that it has all acknowledged writes before it has asked all others.
    let readies = cluster.live().map(|(_, node)| Box::pin(ready(node)));
    assert!(timeout(WATCHED, select_all(readies)).await.is_err(), "a node is ready");
    cluster
}

async fn assert_has_all_accounts(cluster: &Cluster) {
    let accounts = accounts(cluster.node(1)).await;
    for user in 0..50 {
        let account = accounts.entity(format!("user-{user}"));
        assert_eq!(account.balance(GetBalance).timeout(DEADLINE).await, Ok(user));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_continues_after_all_machines_have_stopped_at_once() {
    let folders = Folders::new(3);
    let mut cluster = after_a_blackout(&folders).await;
    cluster.begin_restart(&folders, 2..3).await;
    for (_, node) in cluster.live() {
        ready(node).await;
    }
    assert_has_all_accounts(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_can_continue_without_a_machine_that_does_not_start_again() {
    let folders = Folders::new(3);
    let cluster = after_a_blackout(&folders).await;
    let node = cluster.node(0);
    for placement in node.placements() {
        let recovery = node.recover_group(placement.group).await.unwrap();
        assert!(recovery.from.is_some() && (recovery.found, recovery.replicas) == (2, 3), "{recovery}");
    }
    for (_, node) in cluster.live() {
        ready(node).await;
    }
    assert_has_all_accounts(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_does_not_start_if_a_majority_has_unsynced_writes() {
    for lost in [&[0, 1][..], &[0, 1, 2]] {
        let folders = Folders::new(3);
        let mut cluster = Cluster::start_in(&folders).await;
        assert_eq!(accounts(cluster.node(0)).await.ask("user", Deposit { amount: 1 }).await, Ok(1));
        cluster.stop().await;
        lost.iter().for_each(|number| mark_unsynced(&folders, *number));
        cluster.begin_restart(&folders, 0..3).await;
        let readies = cluster.live().map(|(_, node)| Box::pin(ready(node)));
        assert!(timeout(WATCHED, select_all(readies)).await.is_err(), "a node is ready");
        let nodes: Vec<_> = (0..3).map(|number| cluster.take(number)).collect();
        join_all(nodes.iter().map(|node| node.shutdown())).await;
    }
}
