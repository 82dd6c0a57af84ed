//! Tests of voters whose disk is full.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::cluster::{Cluster, soon};
use super::disk::DiskLog;
use crate::base::repetitions;
use crate::raft::RaftSettings;
use crate::storage::LogStore;

/// Starts three nodes that can have full disks. Returns the cluster, its leader and the logs.
async fn start() -> (Cluster, usize, Vec<Arc<DiskLog>>) {
    let logs: Vec<Arc<DiskLog>> = (0..3).map(|_| Arc::default()).collect();
    let stores = logs.iter().map(|log| log.clone() as Arc<dyn LogStore>).collect();
    let cluster = Cluster::on(stores, RaftSettings::default(), |_, _| {}).await;
    cluster.nodes[0].group.campaign().await;
    let (leader, _) = cluster.leader().await;
    cluster.write(leader, 0..10).await;
    (cluster, leader, logs)
}

/// Waits until a vote waits for space.
async fn a_vote_waits(log: &DiskLog) {
    let waits = async {
        while log.waiting() == 0 {
            sleep(Duration::from_millis(10)).await;
        }
    };
    soon("a vote waits for space", waits).await;
}

/// Returns the term of a node.
fn term(cluster: &Cluster, node: usize) -> u64 {
    cluster.nodes[node].group.status().term
}

#[tokio::test(start_paused = true)]
async fn a_voter_without_space_gets_no_entries_and_does_not_vote() {
    let (cluster, leader, logs) = start().await;
    let [full, other] = cluster.others(leader)[..] else { unreachable!() };
    cluster.nodes[full].record.reached(10).await;
    logs[full].fill(true);
    cluster.write(leader, 10..30).await;
    let before = term(&cluster, full);
    cluster.isolate(leader);
    sleep(Duration::from_secs(60)).await;
    assert_eq!((logs[full].waiting(), term(&cluster, full)), (0, before), "nothing waits for space");
    assert_eq!(cluster.nodes[other].group.leadership().borrow().ours, None, "one vote is no majority");
    logs[full].free();
    assert_eq!(cluster.leader_among(&[full, other]).await.0, other, "only this node has all entries");
    cluster.write(other, 30..40).await;
    cluster.nodes[full].record.reached(40).await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_group_whose_vote_has_waited_for_space_continues() {
    let (cluster, leader, logs) = start().await;
    let [full, other] = cluster.others(leader)[..] else { unreachable!() };
    logs[full].fill(false);
    cluster.isolate(leader);
    a_vote_waits(&logs[full]).await;
    // The ticks of the consensus library fill its queue after 82 s.
    sleep(Duration::from_secs(repetitions(240, 3_600))).await;
    logs[full].free();
    let (next, _) = cluster.leader_among(&[full, other]).await;
    cluster.write(next, 10..30).await;
    cluster.nodes[full].record.reached(30).await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_group_whose_vote_waits_for_space_can_be_closed() {
    let (cluster, leader, logs) = start().await;
    let full = cluster.others(leader)[0];
    logs[full].fill(false);
    cluster.isolate(leader);
    a_vote_waits(&logs[full]).await;
    cluster.shutdown().await;
}
