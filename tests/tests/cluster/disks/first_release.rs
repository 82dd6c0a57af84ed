//! Folders and backups that commit 2d26a58 wrote open with all their data.

#[path = "../../../fixtures/2d26a58/program.rs"]
#[allow(
    dead_code,
    missing_docs,
    unreachable_pub,
    clippy::manual_is_multiple_of,
    reason = "the program is an unchanged copy of the original"
)]
mod program;

use std::fs;
use std::time::Duration;

use casty::admin::recover;
use casty_tests::cluster::{Cluster, Folders};
use casty_tests::fixtures::{text, unpack};
use program::Program;
use tempfile::TempDir;

use super::recovery::alone;

fn values() -> String {
    text("2d26a58/values.txt")
}

/// Starts the program on each node.
async fn start(cluster: &Cluster) -> Vec<Program> {
    futures_util::future::try_join_all(cluster.live().map(|(_, node)| Program::start(node))).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn folders_open_with_all_values_continue_split_and_open_again() {
    let folders = Folders::new(3);
    for number in 0..3 {
        unpack(&format!("2d26a58/node-{}.redb", number + 1), &folders.path(number).join("casty.redb"));
    }
    let mut cluster = Cluster::start_in_with(&folders, |config| config.level_after(Duration::ZERO)).await;
    let programs = start(&cluster).await;
    assert_eq!(programs[0].read().await.unwrap(), values());
    programs[1].write(3).await.unwrap();
    let changed = programs[2].read().await.unwrap();
    assert_ne!(changed, values());
    for family in 1..=3 {
        cluster.split(family, 64).await;
    }
    assert_eq!(programs[1].read().await.unwrap(), changed);
    drop(programs);
    cluster.stop().await;
    cluster.start_again(&folders, 0..3).await;
    assert_eq!(start(&cluster).await[0].read().await.unwrap(), changed);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_open_with_all_values() {
    let (backups, into) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let backups = ["backup-1", "backup-2"].map(|name| {
        let folder = backups.path().join(name);
        fs::create_dir(&folder).unwrap();
        unpack(&format!("2d26a58/{name}.redb"), &folder.join("backup.redb"));
        folder
    });
    let recovery = recover(backups, into.path()).await.unwrap();
    assert!(recovery.groups.iter().all(|group| group.complete), "{recovery}");
    let cluster = alone(recovery.node.as_str(), into.path()).await;
    assert_eq!(start(&cluster).await[0].read().await.unwrap(), values());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_2d26a58_recovered_opens_with_all_values() {
    let folder = TempDir::new().unwrap();
    unpack("2d26a58/recovered.redb", &folder.path().join("casty.redb"));
    let cluster = alone("node-2", folder.path()).await;
    assert_eq!(start(&cluster).await[0].read().await.unwrap(), values());
}

/// The meta group stores the shapes of all state types. If a shape changed, the state of existing entities would be unreadable.
#[test]
fn the_shapes_of_state_types_are_unchanged() {
    assert_eq!(program::shapes(), text("2d26a58/shapes.txt"));
}
