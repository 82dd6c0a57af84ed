//! A request that crashes every node that handles it.

use casty::GroupId;
use casty::cluster::{Durability, Entities};
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, config, eventually, node, ready, steady};
use casty_tests::gates::Gate;
use casty_tests::journal::*;
use tokio::time::timeout;

/// The number of the observer. It leads no group.
const OBSERVER: usize = 5;

/// Starts five nodes that all hold every group, and an observer. Returns the entity type as the observer sees it.
async fn cluster() -> (Cluster, Entities<Journal>) {
    let mut cluster =
        Cluster::start_with(5, |config| steady(config).durability(Durability::balanced().replicas(5))).await;
    let observer = node(steady(config(9, 5)).observer().seeds([cluster.node(0).address()])).await;
    ready(&observer).await;
    assert_eq!(cluster.add(observer), OBSERVER);
    let journals = cluster.entities::<Journal>("journal").await;
    (cluster, journals[OBSERVER].clone())
}

/// Waits until another handler has reached the gate. Returns the node that leads its group.
async fn handled_by(cluster: &Cluster, gate: &Gate, before: u64, group: GroupId) -> usize {
    eventually(DEADLINE, "a node handles the request", || gate.entered() > before).await;
    cluster.leader_of(group, OBSERVER).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_is_not_sent_to_a_third_leader_after_two_crashes() {
    let (mut cluster, journals) = cluster().await;
    let (id, journal) = ("deadly", journals.entity("deadly"));
    let (gate, group) = (Gate::of(id), journals.group_of(id));
    let asking = tokio::spawn(async move { journal.append_later(AppendLater { n: 1 }).await });
    for before in 0..2 {
        let leader = handled_by(&cluster, &gate, before, group).await;
        cluster.crash(leader);
    }
    let end = timeout(DEADLINE, asking).await.unwrap().unwrap();
    assert!(matches!(&end, Err(AskError::Unknown { reason }) if reason.contains("two nodes were lost")), "{end:?}");
    // This request follows the other one in the same session, and does not wait for the gate.
    assert_eq!(journals.entity(id).entries(Entries).await, Ok(vec![]));
    assert_eq!(gate.entered(), 2, "the third leader was not asked");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leaders_that_leave_the_cluster_do_not_count_as_lost() {
    let (mut cluster, journals) = cluster().await;
    let (id, journal) = ("harmless", journals.entity("harmless"));
    let (gate, group) = (Gate::of(id), journals.group_of(id));
    let asking = tokio::spawn(async move { journal.append_later(AppendLater { n: 1 }).timeout(4 * DEADLINE).await });
    let mut seen = 0;
    for _ in 0..2 {
        // Otherwise the leadership could move by itself before its node leaves.
        eventually(DEADLINE, "the planned voter leads", || {
            let observer = cluster.node(OBSERVER);
            let at = observer.placements().into_iter().find(|at| at.group == group && at.settled);
            at.zip(cluster.leader_now(group, OBSERVER))
                .is_some_and(|(at, leader)| at.replicas[0] == cluster.node(leader).id())
        })
        .await;
        let leader = handled_by(&cluster, &gate, seen, group).await;
        seen = gate.entered();
        let leaving = cluster.take(leader);
        timeout(DEADLINE, leaving.leave()).await.unwrap().unwrap();
    }
    handled_by(&cluster, &gate, seen, group).await;
    // The group may move once more, and then its new leader runs the handler again.
    gate.open(100);
    assert_eq!(timeout(DEADLINE, asking).await.unwrap().unwrap(), Ok(1));
}
