//! Tests of nodes that continue a group alone, because the other voters are gone.

use super::cluster::{Cluster, command, key, soon};
use crate::raft::{RaftSettings, RosterChange};

/// Starts five voters, writes ten commands, and loses all voters but these.
async fn with_survivors(survivors: &[usize]) -> Cluster {
    let cluster = Cluster::new(5, RaftSettings::default()).await;
    cluster.nodes[0].group.campaign().await;
    let (leader, _) = cluster.leader().await;
    cluster.write(leader, 0..10).await;
    for lost in (0..5).filter(|node| !survivors.contains(node)) {
        cluster.isolate(lost);
        cluster.nodes[lost].host.shutdown().await;
    }
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_survivor_keeps_its_log_and_gets_new_voters() {
    let cluster = with_survivors(&[2, 4]).await;
    let survivor = &cluster.nodes[4].group;
    soon("the survivor leads", survivor.take_over(0, |_| vec![command(10)])).await.unwrap();
    cluster.write(4, 11..20).await;
    assert_eq!(survivor.voter_sets(), [[key(4)].into()]);
    // The other survivor still has the old membership. It follows the new leader.
    for change in [RosterChange::Learn(key(2)), RosterChange::Vote([key(2), key(4)].into())] {
        soon("a new voter", survivor.change(change)).await.unwrap();
    }
    cluster.write(4, 20..30).await;
    for node in [2, 4] {
        let record = &cluster.nodes[node].record;
        record.reached(30).await;
        assert_eq!(record.commands(), (0..30).map(command).collect::<Vec<_>>());
    }
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_without_a_log_starts_the_group_anew() {
    let mut cluster = Cluster::new(3, RaftSettings::default()).await;
    cluster.nodes[0].group.campaign().await;
    for (leader, next) in [(0, 1), (1, 2), (2, 0)] {
        cluster.leader_among(&[leader]).await;
        soon("the leadership moves", cluster.nodes[leader].group.transfer(key(next))).await.unwrap();
    }
    let (_, last) = cluster.leader_among(&[0]).await;
    for lost in &cluster.nodes[..3] {
        lost.host.shutdown().await;
    }
    cluster.add(3, &RaftSettings::default(), &[], |_| {}).await;
    soon("the new node leads", cluster.nodes[3].group.take_over(0, |_| Vec::new())).await.unwrap();
    let (_, first) = cluster.leader_among(&[3]).await;
    assert!(first.term > last.term, "other nodes would ignore the new leader");
    cluster.write(3, 0..3).await;
    cluster.shutdown().await;
}
