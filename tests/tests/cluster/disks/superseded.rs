//! A node that another process with its id has replaced. It may still have the last copy of a write.

use std::fs;
use std::path::{Path, PathBuf};

use casty::admin::recover;
use casty::cluster::{LeaveError, NodeConfig, NotReady, StartError};
use casty::monitor::{FindingKind, Status};
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, eventually, ready};
use casty_tests::health::health_with;
use tokio::time::timeout;

use super::recovery::alone;
use crate::support::accounts;

const REPLACED: usize = 2;

/// Starts three nodes that all have a deposit of 100.
async fn with_deposit(folders: &Folders) -> Cluster {
    deposit_in(Cluster::start_in(folders).await).await
}

async fn deposit_in(cluster: Cluster) -> Cluster {
    assert_eq!(accounts(cluster.node(0)).await.ask("ana", Deposit { amount: 100 }).await, Ok(100));
    cluster.replicated(3).await;
    cluster.quiet().await;
    cluster
}

/// Starts the node with its own folder, and stops it when it has learned that it was replaced.
async fn start_until_superseded(cluster: &mut Cluster, folders: &Folders) {
    cluster.begin_restart(folders, [REPLACED]).await;
    assert_eq!(timeout(DEADLINE, cluster.node(REPLACED).ended()).await, Ok(NotReady::Superseded));
    cluster.take(REPLACED).shutdown().await;
}

/// Starts a node that the meta group has replaced, and returns why it may not join as a new one.
async fn refused_start(cluster: &mut Cluster, folders: &Folders) -> String {
    let refused = cluster.try_restart_with(folders, REPLACED, |config| config).await;
    assert_eq!(set_aside(folders.path(REPLACED)), [] as [PathBuf; 0]);
    match refused {
        Err(StartError::Replaced { reason }) => reason,
        other => panic!("{other:?}"),
    }
}

fn set_aside(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.to_string_lossy().contains("given-up")).collect()
}

/// Returns the balance in the only files that the node has set aside.
async fn recovered_balance(mut cluster: Cluster, folders: &Folders) -> u64 {
    // Only four clusters run at a time, so tests that each wait for a second one would block each other.
    cluster.stop().await;
    drop(cluster);

    let files = set_aside(folders.path(REPLACED));
    assert_eq!(files.len(), 1, "{files:?}");

    let into = Folders::new(1);
    let recovery = recover(files, into.path(0)).await.unwrap();
    let recovered = alone(recovery.node.as_str(), into.path(0)).await;
    accounts(recovered.node(0)).await.ask("ana", GetBalance).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_superseded_node_joins_as_a_new_one_and_keeps_files_that_can_be_recovered() {
    let folders = Folders::new(3);
    let mut cluster = with_deposit(&folders).await;
    cluster.take(REPLACED).shutdown().await;
    let empty = Folders::new(3);
    cluster.start_again(&empty, [REPLACED]).await;
    let other = cluster.node(REPLACED).me();
    cluster.take(REPLACED).shutdown().await;

    start_until_superseded(&mut cluster, &folders).await;
    cluster.start_again(&folders, [REPLACED]).await;
    assert!(cluster.node(REPLACED).me().incarnation > other.incarnation);
    assert_eq!(accounts(cluster.node(REPLACED)).await.ask("ana", Deposit { amount: 5 }).await, Ok(105));

    // A restart sets nothing else aside.
    let joined = cluster.node(REPLACED).me();
    cluster.take(REPLACED).shutdown().await;
    cluster.start_again(&folders, [REPLACED]).await;
    assert_eq!(cluster.node(REPLACED).me().key, joined.key);
    assert_eq!(recovered_balance(cluster, &folders).await, 100);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_superseded_node_continues_with_its_data_if_the_cluster_has_never_admitted_the_other_process() {
    let folders = Folders::new(3);
    let mut cluster = with_deposit(&folders).await;
    let before = cluster.node(REPLACED).me();
    cluster.take(REPLACED).shutdown().await;
    cluster.take(1).shutdown().await;

    // Node 0 has no majority, so only its gossip knows the other process.
    let empty = Folders::new(3);
    cluster.begin_restart(&empty, [REPLACED]).await;
    let other = cluster.node(REPLACED).me();
    let is_known = || cluster.node(0).members().iter().any(|member| member.key == other.key);
    eventually(DEADLINE, "node 0 knows the other process", is_known).await;
    cluster.crash(REPLACED);
    start_until_superseded(&mut cluster, &folders).await;
    let note = fs::read_to_string(folders.path(REPLACED).join("superseded")).unwrap();
    assert_eq!(note, format!("{}\n", before.incarnation));

    // Node 0 still knows the other process, but that is no reason to move the files.
    cluster.begin_restart(&folders, [REPLACED]).await;
    assert_eq!(set_aside(folders.path(REPLACED)), [] as [PathBuf; 0]);
    assert_eq!(timeout(DEADLINE, cluster.node(REPLACED).ended()).await, Ok(NotReady::Superseded));
    health_with(cluster.node(0), |health| {
        let mut unreachable = health.findings.iter().filter(|finding| finding.kind == FindingKind::NodeUnreachable);
        unreachable.any(|it| it.text.starts_with("node-3 was superseded") && it.remedy.contains("stop all nodes"))
    })
    .await;

    // Node 1 stays away, so the deposit needs the replica of the superseded node.
    cluster.stop().await;
    cluster.start_again(&folders, [0, REPLACED]).await;
    assert_eq!(cluster.node(REPLACED).me().key, before.key);
    assert_eq!(accounts(cluster.node(REPLACED)).await.ask("ana", Deposit { amount: 5 }).await, Ok(105));
    assert_eq!(set_aside(folders.path(REPLACED)), [] as [PathBuf; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replaced_node_keeps_its_files_although_gossip_has_forgotten_the_other_process() {
    let folders = Folders::new(3);
    let mut cluster = with_deposit(&folders).await;
    cluster.take(REPLACED).shutdown().await;
    let empty = Folders::new(3);
    cluster.start_again(&empty, [REPLACED]).await;
    cluster.stop().await;
    cluster.start_again(&folders, [0, 1]).await;

    start_until_superseded(&mut cluster, &folders).await;
    let note = fs::read_to_string(folders.path(REPLACED).join("superseded")).unwrap();
    assert!(note.ends_with(" admitted\n"), "{note}");

    // The meta group has decided, so the node stays out until the others have a majority without it.
    cluster.take(1).shutdown().await;
    let reason = refused_start(&mut cluster, &folders).await;
    assert!(reason.contains("no current majority"), "{reason}");

    cluster.start_again(&folders, [1]).await;
    cluster.start_again(&folders, [REPLACED]).await;
    assert_eq!(set_aside(folders.path(REPLACED)).len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_replaced_nodes_with_their_old_volumes_are_no_majority() {
    let folders = Folders::new(3);
    let mut cluster = with_deposit(&folders).await;
    let empty = Folders::new(3);
    for number in [1, REPLACED] {
        cluster.take(number).shutdown().await;
        cluster.start_again(&empty, [number]).await;
        cluster.replicated(3).await;
        cluster.quiet().await;
    }
    cluster.stop().await;
    cluster.begin_restart(&folders, [0, 1, REPLACED]).await;

    let health = health_with(cluster.node(0), |health| health.headline.contains("latest voters")).await;
    assert_eq!(health.status, Status::Unavailable);
    assert!(health.advice.contains("directories that they have used last"), "{health:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_superseded_node_that_is_told_to_leave_says_why_it_cannot_and_keeps_its_data() {
    let folders = Folders::new(3);
    let mut cluster = with_deposit(&folders).await;
    cluster.take(REPLACED).shutdown().await;
    let empty = Folders::new(3);
    cluster.start_again(&empty, [REPLACED]).await;
    cluster.take(REPLACED).shutdown().await;

    cluster.begin_restart(&folders, [REPLACED]).await;
    assert_eq!(timeout(DEADLINE, cluster.node(REPLACED).ended()).await, Ok(NotReady::Superseded));
    let left = timeout(DEADLINE, cluster.node(REPLACED).leave()).await.unwrap();
    assert_eq!(left.unwrap_err(), LeaveError::Ended { why: NotReady::Superseded });

    cluster.take(REPLACED).shutdown().await;
    cluster.start_again(&folders, [REPLACED]).await;
    assert_eq!(recovered_balance(cluster, &folders).await, 100);
}

/// Earlier releases have one message for a removal and a replacement.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replaced_node_keeps_its_files_although_an_earlier_release_reports_a_removal() {
    let earlier = |config: NodeConfig| config.level_newest(4);
    let folders = Folders::new(3);
    let mut cluster = deposit_in(Cluster::start_in_with(&folders, earlier).await).await;
    cluster.take(REPLACED).shutdown().await;
    let empty = Folders::new(3);
    cluster.begin_restart_with(&empty, [REPLACED], earlier).await;
    ready(cluster.node(REPLACED)).await;
    cluster.stop().await;
    cluster.begin_restart_with(&folders, [0, 1], earlier).await;

    cluster.begin_restart(&folders, [REPLACED]).await;
    assert_eq!(timeout(DEADLINE, cluster.node(REPLACED).ended()).await, Ok(NotReady::Removed));
    cluster.take(REPLACED).shutdown().await;

    cluster.start_again(&folders, [REPLACED]).await;
    assert_eq!(accounts(cluster.node(REPLACED)).await.ask("ana", Deposit { amount: 5 }).await, Ok(105));
    assert_eq!(recovered_balance(cluster, &folders).await, 100);
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replaced_node_keeps_its_data_and_stays_out_until_its_disk_has_room_for_a_second_copy() {
    let folders = Folders::new(3);
    let disk = match casty_tests::processes::Disk::mount(folders.path(REPLACED).to_owned(), 128 << 20) {
        Ok(disk) => disk,
        Err(error) => return casty_tests::skips::skipped("a replaced node without room", &error.to_string()),
    };
    let mut cluster = with_deposit(&folders).await;
    let before = cluster.node(REPLACED).me();
    cluster.take(REPLACED).shutdown().await;
    let empty = Folders::new(3);
    cluster.start_again(&empty, [REPLACED]).await;
    cluster.take(REPLACED).shutdown().await;

    // This leaves enough room to run, but less than the two reserves that a copy has to leave.
    let spare = disk.path().join("spare");
    fs::write(&spare, vec![0; 24 << 20]).unwrap();
    disk.fill().unwrap();
    fs::remove_file(spare).unwrap();
    for _ in 0..2 {
        start_until_superseded(&mut cluster, &folders).await;
        assert_eq!(set_aside(disk.path()), [] as [PathBuf; 0]);
    }

    disk.free().unwrap();
    cluster.start_again(&folders, [REPLACED]).await;
    assert!(cluster.node(REPLACED).me().incarnation > before.incarnation);
    assert_eq!(recovered_balance(cluster, &folders).await, 100);
}

/// After a rollback, an earlier release clears the store and joins as a new node, but leaves the note.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_note_of_an_earlier_incarnation_sets_nothing_aside() {
    let folders = Folders::new(3);
    let mut cluster = with_deposit(&folders).await;
    let before = cluster.node(REPLACED).me();
    cluster.take(REPLACED).shutdown().await;
    let note = folders.path(REPLACED).join("superseded");
    fs::write(&note, (before.incarnation - 1).to_string()).unwrap();

    cluster.start_again(&folders, [REPLACED]).await;
    assert_eq!(cluster.node(REPLACED).me().key, before.key);
    assert!(!note.exists());
}
