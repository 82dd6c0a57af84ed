//! Tests of voters whose machines stop before their latest writes are synced.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use super::cluster::{Cluster, GROUP, Node, command, host, key, soon};
use super::errors::Errors;
use super::recorder::Recorder;
use crate::raft::{RaftSettings, RosterChange};
use crate::storage::{LogPosition, LogStore, MemoryLog};

/// Starts three voters and writes ten commands. Only the leader and the first follower have the last five. Returns the leader and the
/// followers.
async fn written() -> (Cluster, usize, [usize; 2]) {
    let (cluster, leader, _) = Cluster::three(RaftSettings::default()).await;
    let [first, late] = cluster.others(leader).try_into().unwrap();
    cluster.write(leader, 0..5).await;
    cluster.nodes[late].record.reached(5).await;
    cluster.isolate(late);
    cluster.write(leader, 5..10).await;
    cluster.nodes[first].record.reached(10).await;
    (cluster, leader, [first, late])
}

/// Stops the machine of a voter, which then lacks the last entries of its log, and starts it again without connections.
async fn lose_power(cluster: &mut Cluster, n: usize, lost: u64) {
    restart(cluster, n, lost, LogPosition::unknown).await;
}

/// Restarts a voter that lacks the last entries of its log. `forgotten` returns what it knows of them, from its last term.
async fn restart(cluster: &mut Cluster, n: usize, lost: u64, forgotten: impl Fn(u64) -> LogPosition) {
    cluster.isolate(n);
    let old = &cluster.nodes[n];
    let (vote, last) = (old.log.vote().unwrap().unwrap(), old.log.bounds().unwrap().last.unwrap());
    let left = old.log.read(0..last.index + 1 - lost, u64::MAX).unwrap();
    soon("the host ends", old.host.shutdown()).await;
    let log: Arc<dyn LogStore> = Arc::new(MemoryLog::filled(None, left, Some(vote), Some(forgotten(vote.term))));
    let (host, (machine, record)) = (host(&cluster.net, n, &RaftSettings::default()), Recorder::new());
    let group = host.open(GROUP, log.clone(), Box::new(machine), &[]).await.unwrap();
    cluster.nodes[n] = Node { host, group, log, record };
}

/// Checks that none of these nodes leads in the next seconds.
async fn assert_without_leader(cluster: &Cluster, nodes: &[usize]) {
    for node in nodes {
        cluster.nodes[*node].group.campaign().await;
    }
    assert!(
        timeout(Duration::from_secs(10), cluster.leader_among(nodes)).await.is_err(),
        "acknowledged writes are lost"
    );
}

async fn assert_has_all_writes(cluster: &Cluster, nodes: &[usize]) {
    let (leader, _) = cluster.leader_among(nodes).await;
    cluster.write(leader, 10..11).await;
    for node in nodes {
        let record = &cluster.nodes[*node].record;
        record.reached(11).await;
        assert_eq!(record.commands(), (0..11).map(command).collect::<Vec<_>>());
    }
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_lost_acknowledged_entries_elects_no_leader_without_them() {
    let (mut cluster, leader, [first, late]) = written().await;
    cluster.isolate(leader);
    lose_power(&mut cluster, first, 5).await;
    cluster.net.join(key(first), key(late));
    assert_without_leader(&cluster, &[first, late]).await;
    cluster.rejoin(leader);
    assert_has_all_writes(&cluster, &[leader, first, late]).await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_lost_entries_votes_again_after_the_leader_has_sent_them() {
    let (mut cluster, leader, [first, late]) = written().await;
    lose_power(&mut cluster, first, 5).await;
    cluster.net.join(key(first), key(leader));
    cluster.nodes[first].record.reached(10).await;
    cluster.write(leader, 10..11).await;
    cluster.rejoin(late);
    cluster.nodes[late].record.reached(11).await;
    cluster.isolate(leader);
    cluster.leader_among(&[first, late]).await;
    let forgotten = cluster.nodes[first].log.forgotten().unwrap().unwrap();
    assert!(!forgotten.is_unknown(), "the next start would ask again");
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn if_all_machines_stop_the_group_continues_from_the_most_recent_log() {
    let (mut cluster, leader, [first, late]) = written().await;
    for (node, lost) in [(leader, 3), (first, 0), (late, 1)] {
        lose_power(&mut cluster, node, lost).await;
    }
    cluster.net.join(key(leader), key(late));
    assert_without_leader(&cluster, &[leader, late]).await;
    cluster.rejoin(first);
    assert_has_all_writes(&cluster, &[leader, first, late]).await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn an_error_reports_the_loss_although_the_most_recent_replica_has_lost_nothing() {
    let errors = Errors::record();
    let (mut cluster, leader, [first, late]) = written().await;
    for node in [leader, first] {
        lose_power(&mut cluster, node, 7).await;
    }
    for node in [leader, first, late] {
        cluster.rejoin(node);
    }
    assert_eq!(cluster.leader_among(&[leader, first, late]).await.0, late);
    let text = errors.into_text();
    assert!(text.contains("the last acknowledged changes may be missing"), "{text}");
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_voter_does_not_wait_for_entries_that_the_other_one_has_named_and_then_lost() {
    for restarts in [false, true] {
        let mut cluster = Cluster::new(2, RaftSettings::default()).await;
        let (first, _) = cluster.leader().await;
        let second = 1 - first;
        cluster.write(first, 0..10).await;
        lose_power(&mut cluster, first, 3).await;
        cluster.rejoin(first);
        let mut looks = tokio::time::interval(Duration::from_millis(1));
        let learns = async {
            while cluster.nodes[first].group.engine().has_doubts() {
                looks.tick().await;
            }
        };
        soon("the first voter learns how far the other log goes", learns).await;
        assert!(cluster.nodes[first].group.abstains(|_| false), "it has the entries again");

        restart(&mut cluster, second, 2, |_| LogPosition::default()).await;
        if restarts {
            let stored = cluster.nodes[first].log.forgotten().unwrap().unwrap();
            restart(&mut cluster, first, 0, |_| stored).await;
        }
        cluster.net.join(key(first), key(second));
        let (leader, _) = soon("a leader is elected", cluster.leader()).await;
        cluster.write(leader, 8..9).await;
        assert_eq!(cluster.nodes[leader].record.commands(), (0..9).map(command).collect::<Vec<_>>());
        cluster.shutdown().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_single_voter_continues_with_what_it_has() {
    let mut cluster = Cluster::new(1, RaftSettings::default()).await;
    cluster.leader().await;
    cluster.write(0, 0..10).await;
    lose_power(&mut cluster, 0, 3).await;
    cluster.leader().await;
    cluster.write(0, 7..9).await;
    assert_eq!(cluster.nodes[0].record.commands(), (0..9).map(command).collect::<Vec<_>>());
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_lacks_known_entries_and_has_no_leader_says_that_it_abstains() {
    let (mut cluster, leader, [first, late]) = written().await;
    let end = cluster.nodes[first].log.bounds().unwrap().last.unwrap();
    cluster.isolate(leader);
    restart(&mut cluster, first, 5, |_| end).await;
    cluster.net.join(key(first), key(late));
    assert_without_leader(&cluster, &[first, late]).await;
    assert_eq!([first, late].map(|node| cluster.nodes[node].group.abstains(|_| false)), [true, false]);
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_learner_that_is_ahead_of_the_voters_starts_over_from_a_snapshot() {
    // With few new entries, the log of the leader stays shorter than that of the learner.
    for written in [1, 40] {
        let mut cluster = Cluster::new(1, RaftSettings::default()).await;
        cluster.leader().await;
        cluster.add(1, &RaftSettings::default(), &[], |_| {}).await;
        cluster.nodes[0].group.change(RosterChange::Learn(key(1))).await.unwrap();
        cluster.write(0, 0..30).await;
        cluster.nodes[1].record.reached(30).await;
        lose_power(&mut cluster, 0, 5).await;
        cluster.leader_among(&[0]).await;
        cluster.write(0, 100..100 + written).await;
        cluster.rejoin(0);
        let Node { host, group, record, .. } = &cluster.nodes[1];
        let (mut leadership, mut looks) = (group.leadership(), tokio::time::interval(Duration::from_millis(10)));
        let notices = async {
            while !group.has_diverged() {
                looks.tick().await;
            }
        };
        soon("the learner notices the other history", notices).await;
        assert_eq!(record.commands(), (0..30).map(command).collect::<Vec<_>>());
        host.give_up(group, true).await.unwrap();
        let (machine, record) = Recorder::new();
        host.open(GROUP, Arc::new(MemoryLog::new()), Box::new(machine), &[]).await.unwrap();
        record.reached(25 + written as usize).await;
        assert_eq!((record.all(), record.restored()), (cluster.nodes[0].record.all(), 1));
        soon("the old receiver continues", leadership.wait_for(|now| now.leader.is_some())).await.unwrap();
        cluster.shutdown().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_has_restarted_does_not_count_as_the_leader() {
    let (mut cluster, leader, [first, late]) = written().await;
    cluster.rejoin(late);
    cluster.nodes[late].record.reached(10).await;
    // Both followers have acknowledged the last entries, but the disk of the leader was slow. So it does not have to know them.
    restart(&mut cluster, leader, 3, |_| LogPosition::default()).await;
    lose_power(&mut cluster, first, 5).await;
    cluster.isolate(late);
    cluster.net.join(key(leader), key(first));
    assert_without_leader(&cluster, &[leader, first]).await;
    cluster.rejoin(late);
    assert_has_all_writes(&cluster, &[leader, first, late]).await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn two_voters_continue_after_a_transfer_to_one_that_has_lost_entries() {
    let mut cluster = Cluster::new(2, RaftSettings::default()).await;
    let (leader, _) = cluster.leader().await;
    let other = 1 - leader;
    cluster.write(leader, 0..10).await;
    lose_power(&mut cluster, other, 3).await;
    soon("the transfer ends", cluster.nodes[leader].group.transfer(key(other))).await.unwrap_err();
    cluster.rejoin(other);
    soon("the lost entries return", cluster.nodes[other].record.reached(10)).await;
    let (leader, _) = cluster.leader().await;
    cluster.write(leader, 10..11).await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_lost_acknowledged_entries_is_no_witness_until_it_has_them_again() {
    let (mut cluster, leader, [first, _]) = written().await;
    let (_, id) = cluster.leader_among(&[leader]).await;
    lose_power(&mut cluster, first, 5).await;
    assert!(!cluster.nodes[first].host.follows(GROUP, id));

    cluster.rejoin(first);
    cluster.nodes[first].record.reached(10).await;
    assert!(cluster.nodes[first].host.follows(GROUP, id));
    cluster.shutdown().await;
}
