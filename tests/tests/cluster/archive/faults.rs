//! Stores that fail, and the status that says so. The clock is paused.

use std::sync::Arc;

use casty::archive::{Condition, MemoryStore};
use casty::cluster::Kind;
use casty::cluster::NodeConfig;
use casty_tests::log::Log;
use tokio::time::{Instant, sleep};

use super::*;

const MINUTE: Duration = Duration::from_secs(60);

async fn start(size: usize, log_bytes: u64) -> (Cluster, Arc<MemoryStore>, Archive) {
    let store = Arc::<MemoryStore>::default();
    let archive = store.archive(log_bytes).keep(10 * MINUTE);
    let cluster = Cluster::start_paused_with_defaults(size, |config| config.archive(archive.clone())).await;
    cluster.entities::<Purse>("purse").await;
    point(cluster.node(0)).await;
    (cluster, store, archive)
}

#[tokio::test(start_paused = true)]
async fn a_store_that_hangs_degrades_the_status_and_causes_a_gap_only_when_the_logs_are_full() {
    for (log_bytes, gaps) in [(1 << 30, 0), (1 << 10, 1)] {
        let (cluster, store, archive) = start(1, log_bytes).await;
        let node = cluster.node(0);
        store.set(Condition::Hangs);
        sleep(2 * MINUTE).await;
        let late = finding_about(node, Status::Degraded, FindingKind::ArchiveLate, &["2 minutes"]).await;
        assert!(late.remedy.contains("has not answered"), "{late:?}");
        assert!(handle(node).point().await.unwrap_err().to_string().contains("has not answered"));
        let purse = purses(node).await.entity("ann");
        while cluster.status(0, GroupId(1)).snapshot_index.is_none() {
            purse.note(format!("{:?}", cluster.status(0, GroupId(1)).applied)).await.unwrap();
        }
        sleep(MINUTE).await;
        assert_eq!(cluster.status(0, GroupId(1)).purged.is_some(), gaps > 0);

        store.set(Condition::Works);
        sleep(2 * MINUTE).await;
        report_with(node, |report| report.age_ms <= 11_000 && report.gaps == gaps).await;
        assert_eq!(node.monitor().cluster().await.health.status, Status::Ok);
        assert!(cluster.status(0, GroupId(1)).purged.is_some());
        assert_eq!(verify(&archive).await.unwrap().timeline.ranges.len(), 1 + gaps as usize);
    }
}

#[tokio::test(start_paused = true)]
async fn old_points_expire_with_their_base_and_a_missing_object_is_noticed() {
    let (cluster, store, archive) = start(1, 1 << 30).await;
    let node = cluster.node(0);
    let needed = handle(node).base().await.unwrap();
    sleep(11 * MINUTE).await;
    handle(node).base().await.unwrap();
    report_with(node, |report| report.first == Some(needed)).await;
    assert_eq!(verify(&archive).await.unwrap().timeline.bases, 2);

    let lost = point(node).await.id.to_string();
    point(node).await;
    store.remove(&lost);
    sleep(61 * MINUTE).await;
    assert!(finding(node, Status::Degraded, FindingKind::ArchiveObjectMissing).await.remedy.contains(&lost));
    let report = report_with(node, |report| report.age_ms <= 11_000 && report.gaps == 1).await;
    handle(node).unpack(report.last.unwrap().into()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_next_archiver_continues_the_chain_unless_it_misses_the_last_point() {
    for is_shared in [true, false] {
        let (mut cluster, store, archive) = start(3, 1 << 30).await;
        let archiver = cluster.leader_of(GroupId::META, 0).await;
        add(cluster.node(archiver), 1).await;
        cluster.crash(archiver);
        if !is_shared {
            store.remove("");
        }
        let node = cluster.node(cluster.other_than(&[archiver]));
        point(node).await;
        let timeline = verify(&archive).await.unwrap().timeline;
        assert_eq!((timeline.bases, timeline.ranges.len()), (1, 1));
        if !is_shared {
            finding_about(node, Status::Degraded, FindingKind::ArchiveGap, &["missing"]).await;
            report_with(node, |report| report.first == Some(timeline.ranges[0].0)).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_does_not_answer_stops_no_write_and_each_node_notices_the_silence() {
    let archive = Arc::<MemoryStore>::default().archive(1 << 30);
    let cluster = Cluster::start_paused(3, |config| config.archive(archive.clone())).await;
    cluster.entities::<Purse>("purse").await;
    point(cluster.node(0)).await;
    let archiver = cluster.leader_of(GroupId::META, 0).await;
    cluster.hold(cluster.other_than(&[archiver]), archiver, Kind::BACKUP);
    for _ in 0..70 {
        sleep(MINUTE / 60).await;
        let begun = Instant::now();
        add(cluster.node(archiver), 1).await;
        assert!(begun.elapsed() < Duration::from_millis(50));
    }
    for (_, node) in cluster.live() {
        finding(node, Status::Degraded, FindingKind::ArchiveLate).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_position_of_a_leader_without_a_majority_makes_no_point() {
    let archive = Arc::<MemoryStore>::default().archive(1 << 30);
    let cluster = Cluster::start_paused(3, |config| config.archive(archive.clone())).await;
    point(cluster.node(0)).await;
    cluster.quiet().await;
    let archiver = cluster.leader_of(GroupId::META, 0).await;
    let group = (1..).map(GroupId).find(|group| cluster.leader_now(*group, archiver) != Some(archiver)).unwrap();
    let old = cluster.leader_of(group, archiver).await;
    for other in (0..3).filter(|other| *other != old) {
        cluster.hold(old, other, Kind::RAFT);
    }
    point(cluster.node(archiver)).await;
    assert_ne!(cluster.leader_now(group, archiver), Some(old));
}

#[tokio::test(start_paused = true)]
async fn a_point_keeps_the_order_of_a_client_although_one_leader_closes_late() {
    let archive = Arc::<MemoryStore>::default().archive(1 << 30).every(60 * MINUTE);
    let cluster = Cluster::start_paused(3, |config| config.archive(archive.clone())).await;
    let purses = cluster.entities::<Purse>("purse").await.remove(0);
    sleep(MINUTE).await;
    let archiver = cluster.leader_of(GroupId::META, 0).await;
    let one = cluster.other_than(&[archiver]);
    let other = cluster.other_than(&[archiver, one]);
    for (early, late) in [(one, other), (other, one)] {
        let [first, second] = [early, late].map(|node| cluster.ids_led_by(node, &purses, "ann").next().unwrap());
        let before = point(cluster.node(archiver)).await;
        sleep(MINUTE).await;
        // The late leader answers the survey, and gets the next question after the client has begun.
        cluster.hold(late, archiver, Kind::BACKUP);
        let network = async {
            sleep(Duration::from_millis(30)).await;
            cluster.network.heal();
            cluster.hold(archiver, late, Kind::BACKUP);
            sleep(Duration::from_millis(60)).await;
            cluster.network.heal();
        };
        let client = async {
            sleep(Duration::from_millis(60)).await;
            purses.entity(&*first).credit(1).await.unwrap();
            purses.entity(&*second).credit(1).await.unwrap();
        };
        let (during, (), ()) = tokio::join!(point(cluster.node(archiver)), network, client);
        let written = archive.written("purse", before.into(), during.into()).await.unwrap().entities;
        assert!(written.is_empty() || written.iter().any(|entity| entity.id == first), "{written:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_verification_degrades_the_status_until_one_succeeds() {
    let (cluster, _, archive) = start(1, 1 << 30).await;
    let node = cluster.node(0);
    handle(node).note_verification(Some("it is\ndamaged")).await.unwrap();
    assert!(
        finding(node, Status::Degraded, FindingKind::ArchiveVerificationFailed)
            .await
            .remedy
            .contains("it is\\ndamaged")
    );
    sleep(MINUTE).await;
    assert_eq!(archive.list().await.unwrap()[0].bases, 2, "new points must not depend on the damage");
    handle(node).note_verification(None).await.unwrap();
    report_with(node, |report| report.verified_ms.is_some()).await;
    all_is_well(node).await;
}

#[tokio::test(start_paused = true)]
async fn a_store_that_has_become_empty_is_noticed_before_the_next_point() {
    let (cluster, store, archive) = start(1, 1 << 30).await;
    sleep(MINUTE).await;
    store.remove("");
    let next = point(cluster.node(0)).await;
    assert!(verify(&archive).await.unwrap().point.id >= next.id);
    finding_about(cluster.node(0), Status::Degraded, FindingKind::ArchiveGap, &["missing"]).await;
}

#[tokio::test(start_paused = true)]
async fn the_oldest_base_is_missed_until_its_points_are_dropped() {
    let (cluster, store, _) = start(1, 1 << 30).await;
    let node = cluster.node(0);
    handle(node).base().await.unwrap();
    sleep(MINUTE).await;
    store.remove("bases/000000000002");
    for _ in 0..2 {
        // It makes the archiver list the store.
        handle(node).note_verification(None).await.unwrap();
        sleep(MINUTE).await;
        assert!(
            finding(node, Status::Degraded, FindingKind::ArchiveObjectMissing)
                .await
                .remedy
                .contains("bases/000000000002")
        );
        assert!(handle(node).report().await.unwrap().beginnings[0].to_string().starts_with("2-"));
    }
    handle(node).drop_before(At::Latest).await.unwrap();
    all_is_well(node).await;
}

#[tokio::test(start_paused = true)]
async fn directly_after_a_drop_a_node_that_lags_reports_the_points_that_are_verified() {
    let (cluster, _, archive) = start(3, 1 << 30).await;
    cluster.replicated(3).await;
    let archiver = cluster.leader_of(GroupId::META, 0).await;
    let other = cluster.other_than(&[archiver]);
    let base = handle(cluster.node(archiver)).base().await.unwrap();
    cluster.hold(archiver, other, Kind::RAFT);
    handle(cluster.node(archiver)).drop_before(base.into()).await.unwrap();
    assert_eq!(verify(&archive).await.unwrap().timeline.ranges[0].0, base);
    let heal = async {
        sleep(MINUTE / 60).await;
        cluster.network.heal();
    };
    let lagging = handle(cluster.node(other));
    let (report, ()) = tokio::join!(lagging.report(), heal);
    assert_eq!(report.unwrap().beginnings, [base.id]);
}

#[tokio::test(start_paused = true)]
async fn a_deletion_that_keeps_failing_degrades_the_status() {
    let (cluster, store, archive) = start(3, 1 << 30).await;
    let node = cluster.node(0);
    let base = handle(node).base().await.unwrap();
    store.set(Condition::RefusesDeletes);
    handle(node).drop_before(base.into()).await.unwrap_err();
    sleep(4 * MINUTE).await;
    for (_, node) in cluster.live() {
        assert!(
            finding(node, Status::Degraded, FindingKind::ArchiveCannotDelete)
                .await
                .remedy
                .contains("it deletes nothing")
        );
    }
    store.set(Condition::Works);
    handle(node).drop_before(base.into()).await.unwrap();
    all_is_well(node).await;
    assert_eq!(archive.list().await.unwrap()[0].bases, 1);
}

#[tokio::test(start_paused = true)]
async fn an_orderly_stop_makes_a_last_point_unless_the_store_hangs() {
    for (condition, entities) in [(Condition::Works, PURSES), (Condition::Hangs, 0)] {
        let (cluster, store, archive) = start(1, 1 << 30).await;
        let before = point(cluster.node(0)).await;
        add(cluster.node(0), 1).await;
        store.set(condition);
        tokio::time::timeout(Duration::from_secs(3), cluster.node(0).shutdown()).await.unwrap();
        store.set(Condition::Works);
        assert_eq!(archive.written("purse", before.into(), At::Latest).await.unwrap().entities.len(), entities);
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_that_stops_at_once_makes_a_point() {
    for size in [1, 3] {
        let store = Arc::<MemoryStore>::default();
        store.set(Condition::Slow(Duration::from_millis(50)));
        let archive = store.archive(1 << 30);
        let cluster = Cluster::start_paused_with_defaults(size, |config| config.archive(archive.clone())).await;
        join_all(cluster.live().map(|(_, node)| node.shutdown())).await;
        store.set(Condition::Works);
        verify(&archive).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_stop_without_any_point_is_logged() {
    for condition in [Condition::Hangs, Condition::Fails] {
        let log = Log::default();
        let _recording = log.record();
        let store = Arc::<MemoryStore>::default();
        store.set(condition);
        let cluster = Cluster::start_paused(1, |config| config.archive(store.archive(1 << 30))).await;
        cluster.node(0).shutdown().await;
        assert_eq!(log.lines_with("stops before the archive has a point").len(), 1, "{condition:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_requested_point_does_not_wait_out_the_rest_after_a_failed_cut() {
    let archive = Arc::<MemoryStore>::default().archive(1 << 30).every(60 * MINUTE);
    let settings = |config: NodeConfig| config.archive(archive.clone()).election_timeout(Duration::from_secs(1));
    let cluster = Cluster::start_paused(3, settings).await;
    sleep(2 * MINUTE).await;
    let archiver = cluster.leader_of(GroupId::META, 0).await;
    let late = cluster.other_than(&[archiver]);

    // A slow survey gives the cut a limit of more than a second, which the late leader then misses.
    cluster.hold(late, archiver, Kind::BACKUP);
    let network = async {
        sleep(Duration::from_millis(300)).await;
        cluster.network.heal();
        cluster.hold(archiver, late, Kind::BACKUP);
        sleep(Duration::from_secs(3)).await;
        cluster.network.heal();
    };
    tokio::join!(point(cluster.node(archiver)), network);

    cluster.hold(late, archiver, Kind::BACKUP);
    let error = handle(cluster.node(archiver)).point().await.unwrap_err().to_string();
    assert!(error.contains("leader") && !error.contains("store"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn the_archive_waits_for_its_level() {
    let archive = Arc::<MemoryStore>::default().archive(1 << 30);
    let cluster = Cluster::start_paused(3, |config| config.archive(archive.clone()).level_max(2)).await;
    sleep(MINUTE).await;
    finding(cluster.node(0), Status::Ok, FindingKind::ArchiveAwaitsUpgrade).await;
    assert!(handle(cluster.node(0)).point().await.is_err() && archive.list().await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_has_lost_the_setting_expects_its_archive_until_that_is_retired() {
    let folders = Folders::new(1);
    let archive = Arc::<MemoryStore>::default().archive(1 << 30);
    let settings = |config: NodeConfig| config.archive(archive.clone());
    let mut cluster = Cluster::start_in_with(&folders, settings).await;
    let old = point(cluster.node(0)).await;
    cluster.stop().await;
    cluster.start_again(&folders, [0]).await;
    finding(cluster.node(0), Status::Ok, FindingKind::ArchiveNotSet).await;
    handle(cluster.node(0)).retire().await.unwrap();
    all_is_well(cluster.node(0)).await;

    cluster.stop().await;
    cluster.begin_restart_with(&folders, [0], settings).await;
    ready(cluster.node(0)).await;
    assert!(point(cluster.node(0)).await.id > old.id);
    report_with(cluster.node(0), |report| report.gaps == 1).await;
}
