//! How a leader confirms that a read is linearizable.

use std::time::Duration;

use tokio::time::Instant;

use super::cluster::{Cluster, key, soon};
use crate::raft::{LeaderId, RaftSettings};

/// Returns how many frames a hundred reads take.
async fn frames_of_reads(cluster: &Cluster, leader: usize, id: LeaderId) -> u64 {
    let before = cluster.net.frames();
    for _ in 0..100 {
        soon("a confirmation", cluster.nodes[leader].group.confirm(id)).await.unwrap();
    }
    cluster.net.frames() - before
}

#[tokio::test(start_paused = true)]
async fn a_read_asks_only_as_many_voters_as_it_needs_unless_one_is_older() {
    for (nodes, needed) in [(1, 0), (3, 1), (5, 2)] {
        let cluster = Cluster::new(nodes, RaftSettings::default()).await;
        let (leader, id) = cluster.leader().await;
        cluster.write(leader, 0..5).await;
        let frames = frames_of_reads(&cluster, leader, id).await;
        assert!((200 * needed..=220 * needed).contains(&frames), "{frames} frames between {nodes} nodes");
        cluster.shutdown().await;
    }
    let (cluster, leader, id) = Cluster::three(RaftSettings::default()).await;
    cluster.net.make_older(key((leader + 1) % 3));
    assert!(frames_of_reads(&cluster, leader, id).await >= 390, "each read takes a round of heartbeats");
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_silent_voter_delays_one_read_by_a_heartbeat_at_most() {
    let settings = RaftSettings::default();
    for silent in 1..=2 {
        let (cluster, leader, id) = Cluster::three(settings.clone()).await;
        frames_of_reads(&cluster, leader, id).await;
        cluster.net.lose(key((leader + silent) % 3), key(leader), u32::MAX);
        let began = Instant::now();
        frames_of_reads(&cluster, leader, id).await;
        assert!(began.elapsed() <= settings.heartbeat + Duration::from_millis(1), "{:?}", began.elapsed());
        cluster.shutdown().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_has_not_heard_of_its_successor_confirms_no_read() {
    let (cluster, leader, id) = Cluster::three(RaftSettings::default()).await;
    cluster.write(leader, 0..5).await;
    frames_of_reads(&cluster, leader, id).await;
    cluster.isolate(leader);
    let (successor, _) = cluster.leader_among(&cluster.others(leader)).await;
    cluster.write(successor, 5..6).await;
    let group = &cluster.nodes[leader].group;
    assert!(soon("a refusal", group.confirm(id)).await.is_err(), "it reaches no voter");
    let follower = 3 - leader - successor;
    cluster.net.join(key(leader), key(follower));
    assert!(soon("a refusal", group.confirm(id)).await.is_err(), "the voter follows the successor");
    cluster.shutdown().await;
}
