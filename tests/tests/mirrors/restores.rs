//! A cluster restarts, is restored, or is replaced.

use casty::admin::Recover;
use casty::archive::{Archive, Point};
use casty::cluster::NodeConfig;
use casty::mirror::{Change, MirrorState};
use casty_tests::cluster::{Cluster, Folders, insecure, node, ready};
use casty_tests::fixtures::unpack;
use tempfile::TempDir;

use crate::sink::Unchecked;
use crate::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_and_refused_rows_outlast_a_restart() {
    let folders = Folders::new(1);
    let mut cluster = Cluster::start_in(&folders).await;
    let sink = Scripted::default();
    let (accounts, mirror) = start(cluster.node(0), sink.clone()).await;
    sink.refuse(|row| row.id.as_str() == "refused");
    accounts.entity("refused").set(1).await.unwrap();
    accounts.entity("sent").set(1).await.unwrap();
    accounts.entity("gone").book(1, 1).await.unwrap();
    caught_up(&mirror).await.unwrap_err();
    sink.set_down(true);
    accounts.entity("gone").erase().await.unwrap();
    cluster.node(0).compact_logs().await.unwrap();
    accounts.entity("new").book(1, 1).await.unwrap();
    accounts.entity("new").swap().await.unwrap();
    cluster.stop().await;
    drop(cluster);
    if let Some(file) = std::env::var_os("CASTY_FIXTURE") {
        std::fs::copy(folders.path(0).join("casty.redb"), file).unwrap();
    }
    assert_sends_the_rest(&folders).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_marks_of_level_3_are_read_from_the_fixture() {
    let folders = Folders::new(1);
    unpack("8e07ee94/mirror.redb", &folders.path(0).join("casty.redb"));
    assert_sends_the_rest(&folders).await;
}

async fn assert_sends_the_rest(folders: &Folders) {
    let cluster = Cluster::start_in(folders).await;
    report_with(cluster.node(0), |report| report.waiting == 4 && report.refused == 1).await;
    let sink = Unchecked::default();
    caught_up(&start(cluster.node(0), sink.clone()).await.1).await.unwrap();
    let batches = sink.0.lock();
    let rows = batches.iter().flat_map(|batch| batch.rows());
    let mut sent: Vec<_> = rows.map(|row| (row.id.as_str(), row.change == Change::Deleted)).collect();
    sent.sort_unstable();
    assert_eq!(sent, [("gone", true), ("new", false), ("new", false), ("refused", false)]);
}

async fn restored(archive: &Archive, point: Point, settings: fn(NodeConfig) -> NodeConfig) -> (Node, TempDir) {
    let into = TempDir::new().unwrap();
    Recover::from_archive(archive.clone(), point.into(), into.path()).node_id("first").await.unwrap();
    let node =
        node(settings(insecure("127.0.0.1:0").node_id("first").data_dir(into.path()).ask_timeout(DEADLINE))).await;
    ready(&node).await;
    (node, into)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_cluster_leaves_the_lost_writes_in_the_sink_until_an_operator_copies() {
    let folder = TempDir::new().unwrap();
    let archive = Archive::new(folder.path());
    let cluster = Cluster::start_with(1, |config| config.groups(1).archive(archive.clone())).await;
    let sink = Scripted::default();
    let caught = sink.catch();
    let (accounts, mirror) = start(cluster.node(0), sink.clone()).await;
    // The point has the first copy without a confirmation. The lost rows get the id of that copy too.
    let caught = caught.await;
    accounts.entity("ann").set(1).await.unwrap();
    let point = cluster.node(0).monitor().archive().unwrap().point().await.unwrap();
    caught.pass();
    accounts.entity("ann").set(2).await.unwrap();
    accounts.entity("lost").book(1, 1).await.unwrap();
    caught_up(&mirror).await.unwrap();
    drop(cluster);

    let (held, _folder) = restored(&archive, point, NodeConfig::hold_reminders).await;
    assert!(start(&held, sink.clone()).await.1.copy().await.unwrap_err().to_string().contains("hold_reminders"));

    let (node, _folder) = restored(&archive, point, |config| config).await;
    let (_, unchecked) = start(&node, Unchecked::default()).await;
    assert!(matches!(caught_up(&unchecked).await, Err(MirrorError::Stopped { .. })));
    unchecked.stop();
    let (_, mirror) = start(&node, sink.clone()).await;
    assert!(matches!(caught_up(&mirror).await, Err(MirrorError::Stopped { .. })));
    assert_eq!((sink.cents("ann"), sink.cents("lost")), (Some(2), Some(1)));
    mirror.copy().await.unwrap();
    caught_up(&mirror).await.unwrap();
    assert_equal(&node, lines(), &sink.rows).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_with_more_or_fewer_groups_replaces_all_rows_and_only_when_ordered() {
    let sink = Scripted::default();
    for (groups, entities) in [(1, 30), (3, 20), (2, 10)] {
        let cluster = Cluster::start_paused_with_defaults(1, |config| config.groups(groups)).await;
        sink.take_written();
        let (accounts, mirror) = start(cluster.node(0), sink.clone()).await;
        for id in 0..entities {
            accounts.entity(id.to_string()).set(1).await.unwrap();
        }
        if groups > 1 {
            report_with(cluster.node(0), |report| report.state == MirrorState::Stopped).await;
            assert_eq!(sink.take_written().len(), 0);
            mirror.copy().await.unwrap();
        }
        caught_up(&mirror).await.unwrap();
        assert_eq!(sink.rows.rows(), entities);
    }
    let other = Cluster::start_paused(1, |config| config.cluster_name("staging")).await;
    let error = start(other.node(0), sink).await.1.copy().await.unwrap_err();
    assert!(error.to_string().contains("belongs to the cluster"), "{error}");
}
