//! Tests of the archive.

mod faults;
mod moves;
mod paused;
#[path = "../../../fixtures/8e07ee94/archive.rs"]
mod program;
mod restoring;
mod undo;

use std::time::Duration;

use casty::admin::Recover;
use casty::archive::{Archive, ArchiveError, ArchiveReport, At, ClusterArchive, Point};
use casty::cluster::{Entities, GroupId, Node};
use casty::monitor::{FindingKind, Status};
use casty_tests::cluster::{Cluster, DEADLINE, Folders, insecure, node, ready};
use casty_tests::health::{all_is_well, finding, finding_about};
use futures_util::future::join_all;
use tempfile::TempDir;

use self::program::{Purse, Sum};

const PURSES: usize = 24;

async fn purses(node: &Node) -> Entities<Purse> {
    node.entities("purse").start().await.unwrap()
}

/// Adds an amount to each purse.
async fn add(node: &Node, cents: i64) {
    let purses = &purses(node).await;
    join_all((0..PURSES).map(|id| async move { purses.entity(id.to_string()).credit(cents).await.unwrap() })).await;
}

async fn balances(node: &Node) -> Vec<i64> {
    let purses = &purses(node).await;
    join_all((0..PURSES).map(|id| async move { purses.entity(id.to_string()).balance().await.unwrap() })).await
}

fn handle(node: &Node) -> ClusterArchive {
    node.monitor().archive().unwrap()
}

async fn point(node: &Node) -> Point {
    handle(node).point().await.unwrap()
}

/// Waits until the status of a node fulfils a condition.
async fn report_with(node: &Node, condition: impl Fn(&ArchiveReport) -> bool) -> ArchiveReport {
    let mut looks = tokio::time::interval(Duration::from_millis(100));
    let begun = looks.tick().await;
    loop {
        let report = node.monitor().cluster().await.archive.clone().unwrap();
        if condition(&report) {
            return report;
        }
        assert!(looks.tick().await < begun + DEADLINE, "{report:#?}");
    }
}

/// Restores a point, and returns the only node of the new cluster with its folder. The node has the same archive.
async fn restored(archive: &Archive, at: impl Into<At>) -> (Node, TempDir) {
    let into = TempDir::new().unwrap();
    Recover::from_archive(archive.clone(), at.into(), into.path()).node_id("first").await.unwrap();
    let config = insecure("127.0.0.1:0").node_id("first").data_dir(into.path()).ask_timeout(DEADLINE);
    let node = node(config.archive(archive.clone())).await;
    ready(&node).await;
    (node, into)
}

async fn verify(archive: &Archive) -> Result<casty::archive::Verification, ArchiveError> {
    archive.verify(TempDir::new().unwrap().path()).await
}
