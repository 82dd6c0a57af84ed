//! How a leader confirms that a read is linearizable.

use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::cluster::{Cluster, GROUP, key, soon};
use crate::raft::{LeaderId, RaftSettings, RosterChange};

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
    assert!(!soon("a refusal", group.still_leads(id)).await);
    let follower = 3 - leader - successor;
    cluster.net.join(key(leader), key(follower));
    assert!(soon("a refusal", group.confirm(id)).await.is_err(), "the voter follows the successor");
    assert!(!soon("a refusal", group.still_leads(id)).await);
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn one_witness_is_enough_only_among_two_or_three_voters() {
    for (nodes, witnesses) in [(1, 0), (2, 1), (3, 2), (4, 0), (5, 0)] {
        let cluster = Cluster::new(nodes, RaftSettings::default()).await;
        let (leader, id) = cluster.leader().await;
        assert_eq!(cluster.nodes[leader].group.sole_witnesses(id).len(), witnesses, "of {nodes} nodes");
        cluster.shutdown().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_witness_has_to_complete_a_majority_of_both_sets_while_the_voters_change() {
    let (mut cluster, leader, id) = Cluster::three(RaftSettings::default()).await;
    let [staying, leaving] = cluster.others(leader).try_into().unwrap();
    cluster.add(3, &RaftSettings::default(), &[], |_| {}).await;
    let group = &cluster.nodes[leader].group;
    soon("a learner", group.change(RosterChange::Learn(key(3)))).await.unwrap();
    assert_eq!(group.sole_witnesses(id), [key(staying), key(leaving)], "a learner is no witness");

    // The change cannot be committed, so the group stays in its joint configuration.
    cluster.isolate(leader);
    let change = group.change(RosterChange::Vote([key(leader), key(staying), key(3)].into()));
    assert!(timeout(Duration::from_millis(50), change).await.is_err() && group.roster().joint);
    assert_eq!(group.sole_witnesses(id), [key(staying)]);
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn no_node_vouches_for_a_leader_after_it_has_voted_for_the_next_one() {
    let (cluster, leader, id) = Cluster::three(RaftSettings::default()).await;
    let [next, other] = cluster.others(leader).try_into().unwrap();
    cluster.write(leader, 0..5).await;
    cluster.nodes[other].record.reached(5).await;
    let follows = |node: usize, id| cluster.nodes[node].host.follows(GROUP, id);
    assert!(follows(other, id));

    soon("a transfer", cluster.nodes[leader].group.transfer(key(next))).await.unwrap();
    let (_, next_id) = cluster.leader_among(&[next]).await;
    cluster.write(next, 5..6).await;
    cluster.nodes[other].record.reached(6).await;
    assert!(!follows(next, id) && !follows(other, id) && follows(other, next_id));
    assert_eq!(cluster.nodes[leader].group.sole_witnesses(id), []);

    cluster.nodes[other].host.close(GROUP).await;
    assert!(!follows(other, next_id), "a node without a replica is no witness");
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn votes_confirm_a_leader_whose_entries_are_not_applied_yet() {
    let (cluster, leader, id) = Cluster::three(RaftSettings::default()).await;
    let group = &cluster.nodes[leader].group;
    let held = group.hold_machine().await;
    assert!(timeout(Duration::from_millis(50), cluster.write(leader, 0..1)).await.is_err());

    assert!(soon("a confirmation", group.still_leads(id)).await);
    assert!(timeout(Duration::from_millis(50), group.confirm(id)).await.is_err(), "this one waits for the machine");
    drop(held);
    cluster.shutdown().await;
}
