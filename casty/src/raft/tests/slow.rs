//! Tests of voters with slow disks or different election times.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::cluster::{Cluster, GROUP, command, key};
use super::disk::DiskLog;
use crate::raft::{LeaderId, RaftSettings};
use crate::storage::{DiskStores, Identity, LogStore, SimulatedDisk, Stores, Vote, durably};

#[tokio::test(start_paused = true)]
async fn voters_with_slow_disks_elect_one_stable_leader() {
    // The duration of a sync of each voter, in milliseconds.
    for disks in [[100, 100, 100], [250, 250, 250], [500, 500, 500], [0, 250, 250], [250, 0, 0], [0, 100, 500]] {
        let syncs = disks.map(Duration::from_millis);
        let logs = syncs.iter().map(|sync| DiskLog::slow(*sync) as Arc<dyn LogStore>).collect();
        let begun = Instant::now();
        let cluster = Cluster::on(logs, RaftSettings::default(), |_, _| {}).await;
        // No node campaigns, so all of them stand for election at about the same time.
        let elected = timeout(Duration::from_secs(2) + 12 * syncs[1].max(syncs[2]), cluster.leader()).await;
        let elected = elected.unwrap_or_else(|_| panic!("{disks:?}: no leader after {:?}", begun.elapsed()));
        stays(cluster, elected, disks).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_handover_waits_for_one_vote_and_one_entry() {
    const SYNC: Duration = Duration::from_millis(40);
    let disks: [SimulatedDisk; 3] = Default::default();
    let mut stores: Vec<DiskStores> = Vec::new();
    for disk in &disks {
        let opened = disk.open(&Identity { node: "node".into(), cluster: "test".to_owned() }).unwrap();
        durably(|done| opened.rise(1, "0.1.1", done)).await.unwrap();
        stores.push(opened);
    }
    let logs = stores.iter().map(|stores| stores.log(GROUP).unwrap()).collect();
    let cluster = Cluster::on(logs, RaftSettings::default(), |_, _| {}).await;
    let (leader, _) = cluster.leader().await;
    cluster.write(leader, 0..1).await;
    disks.iter().for_each(|disk| disk.set_delay(SYNC));

    let successor = cluster.others(leader)[0];
    let begun = Instant::now();
    cluster.nodes[leader].group.transfer(key(successor)).await.unwrap();
    cluster.leader_among(&[successor]).await;

    let syncs = begun.elapsed().div_duration_f64(SYNC);
    assert!((2.0..3.0).contains(&syncs), "the handover has taken {syncs} syncs");
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_candidate_asks_for_votes_at_once_and_leads_only_when_its_own_is_saved() {
    let logs: [Arc<DiskLog>; 3] = Default::default();
    let stores = logs.iter().map(|log| log.clone() as Arc<dyn LogStore>).collect();
    let cluster = Cluster::on(stores, RaftSettings::default(), |_, _| {}).await;
    let (leader, id) = cluster.leader().await;
    cluster.write(leader, 0..1).await;
    let candidate = cluster.others(leader)[0];

    logs[candidate].fill(false);
    let transfer = cluster.nodes[leader].group.transfer(key(candidate));
    timeout(Duration::from_millis(100), transfer).await.expect_err("the candidate cannot save its vote");
    for log in &logs {
        assert_eq!(log.vote().unwrap(), Some(Vote { term: id.term + 1, node: key(candidate).0, committed: false }));
    }

    logs[candidate].free();
    assert_eq!(cluster.leader_among(&[candidate]).await.1.term, id.term + 1);
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn voters_with_different_election_times_elect_one_stable_leader() {
    // The election timeout of each voter, in milliseconds.
    for times in [[300, 600, 1_200], [300, 2_000, 2_000], [300, 300, 2_000]] {
        let (mut cluster, voters) = (Cluster::new(0, RaftSettings::default()).await, [0, 1, 2].map(key));
        for (node, time) in times.into_iter().enumerate() {
            let settings = RaftSettings::default().election_timeout(Duration::from_millis(time));
            cluster.add(node, &settings, &voters, |_| {}).await;
        }
        let elected = cluster.leader().await;
        stays(cluster, elected, times).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_whose_machine_was_held_for_minutes_catches_up() {
    // More than may wait for a machine.
    const COMMANDS: u64 = 2_500;
    let (cluster, leader, _) = Cluster::three(RaftSettings::default()).await;
    let slow = &cluster.nodes[cluster.others(leader)[0]];
    let held = slow.group.hold_machine().await;
    for number in 0..COMMANDS {
        cluster.write(leader, number..number + 1).await;
        sleep(Duration::from_millis(5)).await;
    }
    sleep(Duration::from_secs(300)).await;
    drop(held);
    slow.record.reached(COMMANDS as usize).await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_gate_closes_behind_the_admitted_proposals_without_waiting_for_a_disk() {
    const SYNC: Duration = Duration::from_millis(100);
    let logs = (0..3).map(|_| DiskLog::slow(SYNC) as Arc<dyn LogStore>).collect();
    let cluster = Cluster::on(logs, RaftSettings::default(), |_, _| {}).await;
    let (leader, id) = cluster.leader().await;
    cluster.write(leader, 0..1).await;
    let group = &cluster.nodes[leader].group;
    let (before, begun) = (group.last().unwrap(), Instant::now());
    group.propose(id, command(1), Box::new(drop));
    let (hold, position) = group.close_gate().await.unwrap();
    assert_eq!(position.index, before.index + 1);
    assert!(begun.elapsed() < SYNC);

    timeout(10 * SYNC, group.write(command(2))).await.expect_err("the gate is closed");
    assert_eq!(group.last(), Some(position));
    drop(hold);
    cluster.write(leader, 2..3).await;
    cluster.shutdown().await;
}

/// Checks that the leader stays for half a minute of writes.
async fn stays(cluster: Cluster, (leader, id): (usize, LeaderId), case: [u64; 3]) {
    for _ in 0..30 {
        sleep(Duration::from_secs(1)).await;
        cluster.write(leader, 0..1).await;
    }
    for node in &cluster.nodes {
        assert_eq!(node.group.status().leader, Some(id), "{case:?}: the first leader stays");
    }
    cluster.shutdown().await;
}
