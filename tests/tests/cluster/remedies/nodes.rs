//! Nodes that are dead, leave, stop or start.

use std::time::Duration;

use casty::cluster::GroupPlacement;
use casty::monitor::{FindingKind, Health, MonitorError, ReplicaState, Status};
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, eventually, ready};
use casty_tests::health::{all_is_well, finding, finding_about, health_with};
use tokio::time::timeout;

use super::{add, patient};

fn refusal(result: Result<(), MonitorError>) -> String {
    match result {
        Err(MonitorError::Refused(why)) => why,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_node_is_removed_and_the_cluster_asks_for_another_one() {
    let mut cluster = Cluster::start_paused(3, patient).await;
    let accounts = cluster.entities::<Account>("account").await.remove(0);
    accounts.ask("alice", Deposit { amount: 5 }).await.unwrap();
    let monitor = cluster.node(0).monitor();
    assert!(refusal(monitor.remove_node("node-3").await).contains("it answers"));
    assert!(matches!(monitor.remove_node("node-9").await, Err(MonitorError::NotFound(_))));

    cluster.crash(2);
    let dead = finding_about(cluster.node(0), Status::Degraded, FindingKind::NodeUnreachable, &["node-3"]).await;
    assert!(dead.remedy.contains("`casty remove node-3`"), "{dead:?}");
    health_with(cluster.node(0), |health| health.headline.ends_with("All groups answer.")).await;
    monitor.remove_node("node-3").await.unwrap();
    finding_about(cluster.node(0), Status::Degraded, FindingKind::TooFewNodes, &["2 of the 3"]).await;

    add(&mut cluster, 4, |config| config).await;
    all_is_well(cluster.node(0)).await;
    assert_eq!(accounts.ask("alice", GetBalance).await, Ok(5));
}

#[tokio::test(start_paused = true)]
async fn a_node_is_not_removed_while_another_one_hears_it_or_a_group_depends_on_it() {
    let mut cluster = Cluster::start_paused(5, patient).await;
    all_is_well(cluster.node(0)).await;
    let placements = cluster.node(0).placements();
    let number = |id| cluster.live().find(|(_, node)| node.id() == id).unwrap().0;
    let [first, second, third] = [0, 1, 2].map(|at| number(placements[1].replicas[at].clone()));
    let name = |number: usize| format!("node-{}", number + 1);

    let asked = cluster.other_than(&[first, second, third]);
    for (from, to) in [(asked, second), (second, asked)] {
        cluster.network.cut(from, &cluster.node(to).address());
    }
    finding(cluster.node(asked), Status::Degraded, FindingKind::NodeUnreachable).await;
    assert!(refusal(cluster.node(asked).monitor().remove_node(&name(second)).await).contains("it answers"));
    cluster.network.heal();
    all_is_well(cluster.node(asked)).await;

    cluster.crash(second);
    cluster.crash(third);
    finding_about(cluster.node(asked), Status::Degraded, FindingKind::NodeUnreachable, &[" and "]).await;
    let why = refusal(cluster.node(asked).monitor().remove_node(&name(second)).await);
    assert!(why.contains("no majority without it") && why.contains("casty recover --running"), "{why}");
}

#[tokio::test(start_paused = true)]
async fn a_spare_takes_the_replicas_of_a_dead_node_and_no_others() {
    let mut cluster = Cluster::start_paused(3, patient).await;
    cluster.crash(2);
    finding_about(cluster.node(0), Status::Degraded, FindingKind::NodeUnreachable, &["node-3"]).await;
    add(&mut cluster, 4, |config| config).await;
    let has_spare = |at: &&GroupPlacement| at.settled && at.replicas.contains(&"node-4".into());
    let placements = || cluster.node(0).placements();
    eventually(DEADLINE, "the spare has replicas", || placements().iter().filter(has_spare).count() >= 2).await;
    for placement in placements().iter().filter(has_spare) {
        assert!(!placement.replicas.contains(&"node-3".into()), "{placement:?}");
    }
    cluster.node(0).monitor().remove_node("node-3").await.unwrap();
    all_is_well(cluster.node(0)).await;
    let report = cluster.node(0).monitor().cluster().await;
    assert!(report.groups.iter().flat_map(|group| &group.replicas).all(|it| it.state != ReplicaState::Unreachable));
}

#[tokio::test(start_paused = true)]
async fn a_leave_below_three_nodes_warns_and_degrades_the_cluster() {
    let mut cluster = Cluster::start_paused(3, patient).await;
    let warning = async |cluster: &Cluster| cluster.node(0).monitor().cluster().await.nodes[2].leave_warning.clone();
    let expected = "Without node-3, groups have 2 instead of 3 replicas, and no node may fail. Start another node.";
    assert_eq!(warning(&cluster).await.as_deref(), Some(expected));
    cluster.take(2).leave().await.unwrap();
    finding_about(cluster.node(0), Status::Degraded, FindingKind::TooFewNodes, &["2 of the 3"]).await;
    for number in [3, 4] {
        let added = add(&mut cluster, number, |config| config).await;
        ready(cluster.node(added)).await;
    }
    all_is_well(cluster.node(0)).await;
    assert_eq!(warning(&cluster).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_node_counts_as_starting_until_its_program_is_ready() {
    let cluster = Cluster::start_paused(3, patient).await;
    cluster.node(2).monitor().set_ready(false);
    let starting = finding_about(cluster.node(0), Status::Degraded, FindingKind::NodeStarting, &["node-3"]).await;
    assert_eq!(starting.remedy, "Wait for the program to become ready.");
    cluster.node(2).monitor().set_ready(true);
    all_is_well(cluster.node(0)).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_program_could_not_start_again_may_not_stop() {
    let cluster = Cluster::start_paused(3, patient).await;
    cluster.node(2).monitor().set_start_fault(Some("no\ntokens"));
    finding_about(cluster.node(0), Status::Degraded, FindingKind::NodeCannotRestart, &["node-3"]).await;
    let monitor = cluster.node(0).monitor();
    let stop = monitor.can_stop("node-3").await.unwrap();
    assert!(!stop.allowed && stop.reason.contains("tokens") && !stop.reason.contains('\n'), "{stop:?}");
    assert!(monitor.can_stop("node-2").await.unwrap().allowed);
    cluster.node(2).monitor().set_start_fault(None);
    all_is_well(cluster.node(0)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_stops_is_started_again() {
    let folders = Folders::new(3);
    let mut cluster = Cluster::start_in(&folders).await;
    cluster.node(2).monitor().announce_stop();
    finding_about(cluster.node(0), Status::Degraded, FindingKind::NodeStopping, &["node-3"]).await;
    cluster.take(2).shutdown().await;
    finding_about(cluster.node(0), Status::Degraded, FindingKind::NodeUnreachable, &["node-3"]).await;
    cluster.start_again(&folders, [2]).await;
    all_is_well(cluster.node(0)).await;
}

#[tokio::test(start_paused = true)]
async fn no_report_from_before_the_end_of_a_node_is_shared() {
    let mut cluster = Cluster::start_paused(3, patient).await;
    all_is_well(cluster.node(0)).await;
    let monitor = cluster.node(0).monitor();
    assert!(monitor.can_stop("node-3").await.unwrap().allowed);
    let shared = monitor.cluster().await;
    cluster.tear_off(2);
    cluster.crash(2);
    // The report would be shared for half a second.
    let half = Duration::from_millis(250);
    timeout(half, health_with(cluster.node(0), |health| *health != shared.health)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_cut_between_two_nodes_is_a_finding_on_all_nodes_and_no_third_node_may_stop() {
    let cluster = Cluster::start_paused_with_defaults(3, patient).await;
    all_is_well(cluster.node(0)).await;
    assert!(cluster.node(0).is_leader(), "both ends of the cut follow it");
    cluster.network.cut(1, &cluster.node(2).address());
    for number in 0..3 {
        let names_both = |text: &str| text.contains("node-2") && text.contains("node-3");
        let is_found =
            |health: &Health| health.findings.iter().any(|it| it.kind == FindingKind::LinkCut && names_both(&it.text));
        assert_eq!(health_with(cluster.node(number), is_found).await.status, Status::Degraded);
    }
    for number in 0..3 {
        health_with(cluster.node(number), |health| health.may_fail.unwrap_or(0) == 0).await;
        assert!(!cluster.node(number).monitor().can_stop("node-1").await.unwrap().allowed, "asked on {number}");
    }
    cluster.network.heal();
    for number in 0..3 {
        all_is_well(cluster.node(number)).await;
    }
}
