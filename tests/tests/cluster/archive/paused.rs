//! Restores whose background work waits for an operator.

use casty::admin::RecoverError;
use casty_tests::cluster::eventually;

use super::*;

/// Returns the backup of a cluster with this level and this many entity types.
async fn backup(level: u16, types: usize) -> TempDir {
    let cluster = Cluster::start_with(1, |config| config.groups(1).level_max(level)).await;
    eventually(DEADLINE, "the level rises", || cluster.node(0).level() == level).await;
    for number in 0..types {
        cluster.entities::<Purse>(&number.to_string()).await;
    }
    let folder = TempDir::new().unwrap();
    cluster.node(0).backup_cluster(folder.path()).await.unwrap();
    folder
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_restore_holds_all_types_and_keeps_the_earlier_pauses() {
    let [folder, into] = [(); 2].map(|()| TempDir::new().unwrap());
    let archive = Archive::new(folder.path());
    let cluster = Cluster::start_with(1, |config| config.level_max(3).archive(archive.clone())).await;
    for name in ["purse", "held", "other"] {
        cluster.entities::<Purse>(name).await;
    }
    point(cluster.node(0)).await;
    cluster.node(0).monitor().pause("held", None).await.unwrap();
    cluster.node(0).monitor().pause("purse", Some("lend")).await.unwrap();
    let point = point(cluster.node(0)).await;
    drop(cluster);

    let recovered = Recover::from_archive(archive, point.into(), into.path()).node_id("first").paused().await.unwrap();
    assert_eq!(recovered.paused, ["other", "purse"]);
    let node = node(insecure("127.0.0.1:0").node_id("first").data_dir(into.path()).ask_timeout(DEADLINE)).await;
    let purses = purses(&node).await;
    purses.entity("ann").pay("bob".to_owned()).await.unwrap();
    for name in ["purse", "held", "other"] {
        finding_about(&node, Status::Degraded, FindingKind::Paused, &[&format!("`{name}`")]).await;
    }
    assert_eq!(purses.entity("bob").balance().await, Ok(0));

    assert_eq!(node.monitor().resume("purse", None).await.unwrap().len(), 1, "the flow's pause stays");
    let arrives = async { while purses.entity("bob").balance().await != Ok(1) {} };
    tokio::time::timeout(DEADLINE, arrives).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_that_cannot_pause_writes_nothing() {
    let into = TempDir::new().unwrap();
    let refusal = async |from: TempDir| Recover::new([from.path().to_owned()], into.path()).paused().await.unwrap_err();
    assert!(matches!(refusal(backup(2, 1).await).await, RecoverError::TooOldToPause { level: 2 }));
    assert!(matches!(refusal(backup(3, 257).await).await, RecoverError::TooManyPauses { pauses: 257 }));
    assert_eq!(std::fs::read_dir(into.path()).unwrap().count(), 0);
}
