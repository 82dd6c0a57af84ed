//! Replicas that the network or their disks keep from working.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use casty::cluster::Kind;
use casty::monitor::{FindingKind, Status};
use casty_tests::cluster::Cluster;
use casty_tests::fault::PORT;
use casty_tests::health::{all_is_well, finding, finding_about};
use parking_lot::Mutex;

use super::{add, patient};
use crate::support::Filling;

/// Holds back the frames of a kind between a node and all others.
fn hold_all(cluster: &Cluster, number: usize, kind: Kind) {
    for (other, _) in cluster.live().filter(|(other, _)| *other != number) {
        cluster.hold(number, other, kind);
        cluster.hold(other, number, kind);
    }
}

#[tokio::test(start_paused = true)]
async fn replicas_catch_up_and_elect_leaders_when_the_network_works_again() {
    let cluster = Cluster::start_paused(3, patient).await;
    hold_all(&cluster, 2, Kind::RAFT);
    finding_about(cluster.node(0), Status::Degraded, FindingKind::ReplicasBehind, &["node-3"]).await;
    hold_all(&cluster, 1, Kind::RAFT);
    finding_about(cluster.node(0), Status::Degraded, FindingKind::NoLeader, &["4 of 4"]).await;
    hold_all(&cluster, 1, Kind::QUERY);
    finding_about(cluster.node(0), Status::Ok, FindingKind::NodeSilent, &["node-2"]).await;
    cluster.network.heal();
    all_is_well(cluster.node(0)).await;
}

#[tokio::test(start_paused = true)]
async fn a_restarted_node_gets_its_replicas_again() {
    let mut cluster = Cluster::start_paused(3, patient).await;
    hold_all(&cluster, 2, Kind::RAFT);
    cluster.crash(2);
    add(&mut cluster, 3, |config| config).await;
    finding_about(cluster.node(0), Status::Degraded, FindingKind::TooFewReplicas, &["restarted"]).await;
    finding(cluster.node(0), Status::Ok, FindingKind::GroupsMoving).await;
    cluster.network.heal();
    all_is_well(cluster.node(0)).await;
}

#[tokio::test(start_paused = true)]
async fn a_leaving_node_is_listed_until_others_have_its_replicas() {
    let mut cluster = Cluster::start_paused(3, patient).await;
    for from in 0..3 {
        cluster.network.hold(from, &format!("node-4:{PORT}"), Kind::RAFT);
    }
    let spare = add(&mut cluster, 4, |config| config).await;
    hold_all(&cluster, spare, Kind::RAFT);
    finding_about(cluster.node(0), Status::Degraded, FindingKind::NodeStarting, &["node-4"]).await;
    let leaving = cluster.take(2);
    let follow = async {
        finding_about(cluster.node(0), Status::Ok, FindingKind::NodeLeaving, &["node-3"]).await;
        cluster.network.heal();
    };
    tokio::join!(leaving.leave(), follow).0.unwrap();
    all_is_well(cluster.node(0)).await;
}

#[tokio::test(start_paused = true)]
async fn groups_have_too_few_replicas_until_a_new_node_has_its_copies() {
    let mut cluster = Cluster::start_paused(2, patient).await;
    for from in 0..2 {
        cluster.network.hold(from, &format!("node-3:{PORT}"), Kind::RAFT);
    }
    let new = add(&mut cluster, 3, |config| config).await;
    hold_all(&cluster, new, Kind::RAFT);
    finding_about(cluster.node(0), Status::Degraded, FindingKind::TooFewReplicas, &["4 of 4"]).await;
    cluster.network.heal();
    all_is_well(cluster.node(0)).await;
}

#[tokio::test(start_paused = true)]
async fn many_groups_get_more_nodes() {
    let mut cluster = Cluster::start_paused(1, |config| config.groups(8)).await;
    cluster.split(1, 64).await;
    finding_about(cluster.node(0), Status::Ok, FindingKind::TooManyGroups, &["9 groups", "1 node"]).await;
    add(&mut cluster, 2, |config| config).await;
    all_is_well(cluster.node(0)).await;
}

#[tokio::test(start_paused = true)]
async fn one_full_disk_degrades_the_cluster_and_all_make_it_unavailable() {
    let disks = Mutex::new(Vec::new());
    let cluster = Cluster::start_paused(3, |config| {
        let disk = Arc::new(Filling::default());
        disks.lock().push(disk.clone());
        config.stores(disk)
    })
    .await;
    let fill = |number: usize, is_full| disks.lock()[number].0.store(is_full, Ordering::Relaxed);
    fill(2, true);
    finding_about(cluster.node(0), Status::Degraded, FindingKind::DiskFull, &["node-3"]).await;
    assert_eq!(cluster.node(0).monitor().cluster().await.health.status, Status::Degraded);
    fill(0, true);
    fill(1, true);
    let full = finding_about(cluster.node(0), Status::Unavailable, FindingKind::NoSpaceForWrites, &["3 of 4"]).await;
    assert!(full.remedy.starts_with("Enlarge the disk, or delete other files"), "{full:?}");
    for number in 0..3 {
        fill(number, false);
    }
    all_is_well(cluster.node(0)).await;
}
