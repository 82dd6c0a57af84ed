//! The figures from before an incident are there after it.

use std::time::Duration;

use casty::monitor::Sample;
use casty_tests::cluster::Cluster;
use casty_tests::health::all_is_well;
use tokio::time::sleep;

use super::calls::{Page, every};
use super::{add, patient};

#[tokio::test(start_paused = true)]
async fn a_node_that_starts_later_shows_the_calls_of_one_that_has_died() {
    let mut cluster = Cluster::start_paused(3, patient).await;
    let page = cluster.entities::<Page>("page").await[2].entity("ann");
    let _monitors: Vec<_> = cluster.live().map(|(_, node)| node.monitor()).collect();
    let callers = every(100, move || {
        let page = page.clone();
        async move { page.like(20).await }
    });
    sleep(Duration::from_secs(60)).await;
    drop(callers);
    cluster.crash(2);
    sleep(Duration::from_secs(20)).await;
    let later = add(&mut cluster, 4, |config| config).await;
    let monitor = cluster.node(later).monitor();
    sleep(Duration::from_secs(12)).await;

    let busy =
        |samples: &[Sample]| samples.iter().filter(|it| it.calls == 50 && it.call_p99_us >= Some(16_000)).count();
    assert_eq!(monitor.chart(Some("node-9"), 0).await.unwrap().samples, []);
    let of_dead = monitor.chart(Some("node-3"), 0).await.unwrap().samples;
    assert!(busy(&of_dead) >= 8, "{of_dead:?}");
    let samples = monitor.chart(None, 0).await.unwrap().samples;
    assert!(busy(&samples) >= 8 && samples[5].nodes == 3 && samples[5].handled == 50, "{samples:?}");
    assert_eq!(monitor.chart(None, samples[5].time_ms).await.unwrap().samples, samples[6..]);
}

#[tokio::test(start_paused = true)]
async fn each_node_knows_the_last_backup_also_when_its_writer_is_gone() {
    let mut cluster = Cluster::start_paused(3, patient).await;
    all_is_well(cluster.node(0)).await;
    assert_eq!(cluster.node(0).monitor().cluster().await.last_backup, None);
    let folder = tempfile::tempdir().unwrap();
    cluster.node(2).backup_cluster(folder.path().join("monday")).await.unwrap();
    cluster.node(1).monitor().backup_cluster(folder.path().join("temporary")).unwrap().unreported().await.unwrap();
    cluster.node(1).monitor().can_stop("node-3").await.unwrap();
    cluster.crash(2);
    sleep(Duration::from_secs(1)).await;
    let backup = cluster.node(0).monitor().cluster().await.last_backup.clone().unwrap();
    assert_eq!((backup.node.as_str(), &*backup.name), ("node-3", "monday"));
}
