//! Tests of groups that have lost half of their voters.

use std::time::Duration;

use tokio::time::{interval, timeout};

use super::cluster::{Cluster, key, soon};
use crate::raft::{RaftSettings, RosterChange};

/// Starts a group, writes ten commands, and loses these nodes together with their state.
async fn losing(voters: usize, lost: &[usize]) -> Cluster {
    let cluster = Cluster::new(voters, RaftSettings::default()).await;
    cluster.nodes[lost[0]].group.campaign().await;
    let (leader, _) = cluster.leader().await;
    cluster.write(leader, 0..10).await;
    for lost in lost {
        cluster.isolate(*lost);
        cluster.nodes[*lost].host.shutdown().await;
    }
    for lost in lost {
        cluster.net.lose_for_good(key(*lost));
    }
    cluster
}

#[tokio::test(start_paused = true)]
async fn one_of_two_voters_continues_and_replaces_the_lost_one() {
    let mut cluster = losing(2, &[1]).await;
    cluster.leader_among(&[0]).await;
    cluster.write(0, 10..20).await;
    cluster.add(2, &RaftSettings::default(), &[], |_| {}).await;
    cluster.net.cut(key(1), key(2));
    for change in
        [RosterChange::Learn(key(2)), RosterChange::Vote([key(0), key(2)].into()), RosterChange::Forget(key(1))]
    {
        soon("the lost voter is replaced", cluster.nodes[0].group.change(change)).await.unwrap();
    }
    cluster.isolate(2);
    let write = cluster.nodes[0].group.write("one more".into());
    assert!(
        timeout(Duration::from_secs(5), write).await.is_ok_and(|written| written.is_err()),
        "a new voter is needed"
    );
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn two_of_four_voters_continue_only_together() {
    let cluster = losing(4, &[1, 3]).await;
    let (leader, _) = cluster.leader_among(&[0, 2]).await;
    cluster.write(leader, 10..20).await;
    cluster.isolate(0);
    let leads = timeout(Duration::from_secs(5), async {
        let mut leadership = cluster.nodes[0].group.leadership();
        let mut other = cluster.nodes[2].group.leadership();
        // The last leader reports that it leads until its lease has expired.
        drop(leadership.wait_for(|now| now.ours.is_none()).await);
        drop(other.wait_for(|now| now.ours.is_none()).await);
        tokio::select! {
            _ = leadership.wait_for(|now| now.ours.is_some()) => {}
            _ = other.wait_for(|now| now.ours.is_some()) => {}
        }
    });
    assert!(leads.await.is_err(), "one of four voters leads");
    cluster.net.join(key(0), key(2));
    let (leader, _) = cluster.leader_among(&[0, 2]).await;
    cluster.write(leader, 20..30).await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn two_of_four_voters_continue_if_a_lost_one_would_need_a_snapshot() {
    let settings = RaftSettings { snapshot_entries: 20, log_entries_kept: 5, ..RaftSettings::default() };
    let cluster = Cluster::new(4, settings).await;
    cluster.nodes[0].group.campaign().await;
    cluster.leader_among(&[0]).await;
    let lose = async |lost| {
        cluster.isolate(lost);
        cluster.nodes[lost].host.shutdown().await;
        cluster.net.lose_for_good(key(lost));
    };
    lose(1).await;
    cluster.write(0, 0..100).await;
    let purges = async {
        let mut looks = interval(Duration::from_millis(10));
        while [0, 2].iter().any(|node| cluster.nodes[*node].group.status().purged < Some(50)) {
            looks.tick().await;
        }
    };
    soon("the logs are purged", purges).await;
    lose(3).await;
    let (leader, _) = cluster.leader_among(&[0, 2]).await;
    cluster.write(leader, 100..110).await;
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn nobody_stands_in_for_a_minority() {
    let cluster = losing(3, &[1]).await;
    let (leader, _) = cluster.leader_among(&[0, 2]).await;
    cluster.write(leader, 10..20).await;
    cluster.isolate(leader);
    let mut leadership = cluster.nodes[leader].group.leadership();
    soon("the leader withdraws", leadership.wait_for(|now| now.ours.is_none())).await.unwrap();
    let leads = leadership.wait_for(|now| now.ours.is_some());
    assert!(timeout(Duration::from_secs(5), leads).await.is_err(), "one of three voters leads");
    cluster.shutdown().await;
}
