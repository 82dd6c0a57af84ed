//! Backups and recovery of groups that have split. Afterwards, each entity has exactly one group.

use std::path::Path;

use casty::admin::{RecoverGroupError, recover};
use casty_tests::cluster::{Cluster, Folders, ready};
use futures_util::TryStreamExt;
use tempfile::TempDir;

use super::{accounts, assert_rounds, deposit, one_group};
use crate::durable::recovery::alone;

const USERS: u64 = 100;

/// Recovers a cluster of three groups, checks its accounts, and writes to them.
async fn recovered(from: &[&Path], rounds: u64) {
    let into = TempDir::new().unwrap();
    let recovery = recover(from.iter().map(|path| path.to_path_buf()), into.path()).await.unwrap();
    let cluster = alone(recovery.node.as_str(), into.path()).await;
    assert_rounds(cluster.node(0), USERS, rounds).await;
    deposit(cluster.node(0), USERS).await;
    assert_rounds(cluster.node(0), USERS, rounds + 1).await;
    let ids: Vec<_> = accounts(cluster.node(0)).await.ids("").try_collect().await.unwrap();
    assert_eq!((ids.len() as u64, cluster.node(0).leaders().len()), (USERS, 3), "{recovery}");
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
        recovered(from, 2).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_continues_both_halves_after_their_majority_is_lost() {
    let mut cluster = Cluster::start_with(3, one_group).await;
    deposit(cluster.node(0), USERS).await;
    cluster.split(1, 64).await;
    deposit(cluster.node(0), USERS).await;
    cluster.quiet().await;
    cluster.crash(1);
    cluster.crash(2);
    let node = cluster.node(0);
    for group in node.placements().into_iter().map(|placement| placement.group) {
        let recovered = tokio::time::timeout(casty_tests::cluster::DEADLINE, async {
            let mut tries = tokio::time::interval(std::time::Duration::from_millis(50));
            // The node needs a moment to notice that the others are gone.
            while node.recover_group(group).await == Err(RecoverGroupError::NotLost { group }) {
                tries.tick().await;
            }
        });
        recovered.await.unwrap();
    }
    ready(node).await;
    assert_rounds(node, USERS, 2).await;
    assert_eq!(accounts(node).await.ids("").try_collect::<Vec<_>>().await.unwrap().len() as u64, USERS);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_folder_of_level_1_opens_with_its_splits() {
    let folder = TempDir::new().unwrap();
    casty_tests::fixtures::unpack("level-1/split.redb", &folder.path().join("casty.redb"));
    let cluster = alone("node-1", folder.path()).await;
    assert_rounds(cluster.node(0), 20, 3).await;
    assert_eq!(cluster.node(0).leaders().len(), 3);
}
