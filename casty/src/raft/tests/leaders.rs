//! Tests of elections and leaderships.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::select_all;
use tokio::time::Instant;

use super::cluster::{Cluster, GROUP, Node, command, key, soon};
use super::recorder::Recorder;
use crate::base::GroupId;
use crate::raft::{RaftSettings, RosterChange};
use crate::storage::MemoryLog;

#[tokio::test(start_paused = true)]
async fn an_isolated_leader_withdraws_and_the_majority_elects_another() {
    let (cluster, old, id) = Cluster::three(RaftSettings::default()).await;
    cluster.isolate(old);
    let cut = Instant::now();
    let mut leadership = cluster.nodes[old].group.leadership();
    soon("the old leader withdraws", leadership.wait_for(|now| now.ours.is_none())).await.unwrap();
    assert!(cut.elapsed() < Duration::from_secs(1), "withdrawn after {:?}", cut.elapsed());
    let (new, new_id) = cluster.leader_among(&cluster.others(old)).await;
    assert!(cut.elapsed() < Duration::from_secs(1), "elected after {:?}", cut.elapsed());
    assert!(new_id > id && new != old);
    cluster.rejoin(old);
    let follows = leadership.wait_for(|now| now.leader == Some(new_id) && now.ours.is_none());
    soon("the old leader follows", follows).await.unwrap();
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_reports_that_it_leads_again_when_the_majority_is_back() {
    // With heartbeats that are much shorter than election timeouts, the old leader nearly always returns before an
    // election.
    let settings = RaftSettings {
        heartbeat: Duration::from_millis(20),
        election_min: Duration::from_secs(1),
        election_max: Duration::from_secs(2),
        ..RaftSettings::default()
    };
    let (cluster, leader, id) = Cluster::three(settings).await;
    let others = cluster.others(leader);
    cluster.isolate(leader);
    cluster.net.cut(key(others[0]), key(others[1]));
    let mut leadership = cluster.nodes[leader].group.leadership();
    soon("the leader withdraws", leadership.wait_for(|now| now.ours.is_none())).await.unwrap();
    assert_eq!(leadership.borrow().leader, Some(id), "no other leader can be elected");
    cluster.net.join(key(leader), key(others[0]));
    let (now, again) = cluster.leader_among(&[leader, others[0]]).await;
    assert!((now, again) == (leader, id) || again > id, "the same leadership continues, or a later one starts");
    cluster.write(now, 0..3).await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_killed_leader_is_replaced_within_a_second() {
    let (cluster, old, id) = Cluster::three(RaftSettings::default()).await;
    cluster.write(old, 0..10).await;
    let killed = Instant::now();
    cluster.isolate(old);
    let (new, new_id) = cluster.leader_among(&cluster.others(old)).await;
    cluster.write(new, 10..11).await;
    assert!(new_id.term > id.term);
    assert!(killed.elapsed() < Duration::from_millis(600), "replaced after {:?}", killed.elapsed());
    assert_eq!(cluster.nodes[new].record.commands(), (0..11).map(command).collect::<Vec<_>>());
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_is_not_replaced_because_one_follower_lost_its_connection() {
    let (cluster, leader, id) = Cluster::three(RaftSettings::default()).await;
    let lost = cluster.others(leader)[0];
    cluster.net.cut(key(leader), key(lost));
    let until = Instant::now() + Duration::from_secs(2);
    let mut number = 0;
    while Instant::now() < until {
        cluster.write(leader, number..number + 1).await;
        number += 1;
        tokio::time::advance(Duration::from_millis(10)).await;
    }
    assert_eq!(cluster.leader_among(&[leader]).await.1, id, "the pre-vote protects a healthy leader");
    cluster.net.join(key(leader), key(lost));
    cluster.nodes[lost].record.reached(number as usize).await;
    assert_eq!(cluster.leader_among(&[leader]).await.1, id);
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_leadership_is_transferred_to_the_given_node() {
    let (cluster, mut leader, mut id) = Cluster::three(RaftSettings::default()).await;
    for _ in 0..6 {
        let (to, begun) = ((leader + 1) % 3, tokio::time::Instant::now());
        soon("a transfer", cluster.nodes[leader].group.transfer(key(to))).await.unwrap();
        let mut leadership = cluster.nodes[to].group.leadership();
        let now = *soon("the target leads", leadership.wait_for(|now| now.ours.is_some())).await.unwrap();
        assert!(now.ours > Some(id));
        assert!(begun.elapsed() < RaftSettings::default().election_min, "no voter waits for the end of its lease");
        (leader, id) = (to, now.ours.unwrap());
        cluster.write(leader, 0..1).await;
    }
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn no_voter_overtakes_a_successor_behind_a_slow_link() {
    // The voters' timers run from the last heartbeat, so the transfer begins at each distance from it.
    for pause in (0..200).step_by(10).map(Duration::from_millis) {
        let settings = RaftSettings::default();
        let cluster = Cluster::new(5, settings.clone()).await;
        let (leader, id) = cluster.leader().await;
        cluster.write(leader, 0..1).await;
        let successor = cluster.others(leader)[0];
        cluster.net.delay_frames_to(key(successor), settings.successor_round_trip_max());
        tokio::time::sleep(settings.election_max + pause).await;

        let transferred = cluster.nodes[leader].group.transfer(key(successor)).await;

        assert!(transferred.is_ok(), "after {pause:?}: {transferred:?}");
        assert_eq!(cluster.leader_among(&[successor]).await.1.term, id.term + 1, "after {pause:?}");
        cluster.shutdown().await;
    }
}

#[tokio::test(start_paused = true)]
async fn voters_do_not_wait_for_the_lease_if_the_successor_is_gone() {
    let settings = RaftSettings::default();
    let cluster = Cluster::new(5, settings.clone()).await;
    let (leader, _) = cluster.leader().await;
    cluster.write(leader, 0..1).await;
    let voters = cluster.others(leader);
    cluster.isolate(voters[0]);

    let begun = Instant::now();
    cluster.nodes[leader].group.engine().transfer(key(voters[0])).await.unwrap();
    cluster.leader_among(&voters[1..]).await;

    assert!(begun.elapsed() < settings.election_max + settings.election_min, "{:?}", begun.elapsed());
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_leadership_has_ended_when_its_transfer_fails() {
    let (cluster, leader, id) = Cluster::three(RaftSettings::default()).await;
    let to = (leader + 1) % 3;
    cluster.isolate(to);
    let group = &cluster.nodes[leader].group;
    // With an older voter, the answers to reads renew the lease of the leader.
    cluster.net.make_older(key((leader + 2) % 3));
    let reads = async {
        let mut period = tokio::time::interval(Duration::from_millis(10));
        loop {
            period.tick().await;
            _ = group.confirm(id).await;
        }
    };
    tokio::select! {
        transferred = group.transfer(key(to)) => assert!(transferred.is_err()),
        () = reads => {}
    }
    assert_ne!(group.leadership().borrow().ours, Some(id));
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_new_group_elects_a_leader_after_its_first_candidate_with_votes_is_lost() {
    let cluster = Cluster::new(3, RaftSettings::default()).await;
    cluster.net.cut(key(1), key(2));
    let voted = async {
        while cluster.nodes[1].group.status().term == 0 {
            assert!(cluster.nodes[0].group.engine().elect().await);
            tokio::time::advance(Duration::from_millis(1)).await;
        }
    };
    soon("a vote is given", voted).await;
    cluster.isolate(0);
    cluster.net.join(key(1), key(2));
    let (leader, _) = cluster.leader_among(&[1, 2]).await;
    cluster.write(leader, 0..3).await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn the_voter_that_campaigns_leads_a_new_group() {
    let cluster = Cluster::new(3, RaftSettings::default()).await;
    cluster.nodes[1].group.campaign().await;
    assert_eq!(cluster.leader().await.0, 1);
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn requests_to_a_group_fail_after_its_close_was_started_and_dropped() {
    let (cluster, leader, id) = Cluster::three(RaftSettings::default()).await;
    let Node { host, group, .. } = &cluster.nodes[leader];
    let mut closing = Box::pin(host.close(GROUP));
    assert!(closing.as_mut().now_or_never().is_none());
    drop(closing);
    // Let the core run, so that it ends before the calls below.
    tokio::time::advance(Duration::from_millis(1)).await;
    assert!(soon("a confirmation", group.confirm(id)).await.is_err());
    assert!(soon("a transfer", group.transfer(key((leader + 1) % 3))).await.is_err());
    assert!(soon("a compaction", group.compact()).await.is_err());
    assert!(soon("a change of the voters", group.change(RosterChange::Learn(key(7)))).await.is_err());
    soon("a campaign", group.campaign()).await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn thirteen_groups_of_three_hosts_elect_leaders() {
    let cluster = Cluster::new(3, RaftSettings::default()).await;
    let voters = [key(0), key(1), key(2)];
    let mut groups = Vec::new();
    for id in 2..15 {
        for node in &cluster.nodes {
            let (machine, record) = Recorder::new();
            let log = std::sync::Arc::new(MemoryLog::new());
            let group = node.host.open(GroupId(id), log, Box::new(machine), &voters).await.unwrap();
            groups.push((group, record));
        }
    }
    for replicas in groups.chunks(3) {
        let leads = replicas.iter().map(|(group, _)| {
            let (group, mut leadership) = (group.clone(), group.leadership());
            Box::pin(async move { leadership.wait_for(|now| now.ours.is_some()).await.map(|_| group).unwrap() })
        });
        let leader = soon("a group has a leader", select_all(leads)).await.0;
        soon("a write", leader.write(command(7))).await.unwrap();
        for (_, record) in replicas {
            record.reached(1).await;
        }
    }
    assert_eq!(cluster.nodes[0].host.groups().len(), 14);
    cluster.shutdown().await;
}
