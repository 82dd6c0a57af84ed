//! The number of voters in the meta group.

use casty::GroupId;
use casty::cluster::GroupPlacement;
use casty_tests::cluster::{Cluster, DEADLINE, REMOVE_AFTER, eventually};

/// Waits until every node sees that the meta group has this number of voters.
async fn has_voters(cluster: &Cluster, voters: usize) {
    let meta = |at: &GroupPlacement| at.group == GroupId::META;
    eventually(DEADLINE, "the meta group has its voters", || {
        cluster.live().all(|(_, node)| {
            node.placements().iter().find(|at| meta(at)).is_some_and(|at| at.settled && at.replicas.len() == voters)
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_meta_group_grows_and_shrinks_with_the_cluster() {
    let mut cluster = Cluster::start_with(2, |config| config.remove_after(REMOVE_AFTER)).await;
    has_voters(&cluster, 2).await;
    for (node, then) in [(2, 3), (3, 3), (4, 5), (5, 5)] {
        assert_eq!(cluster.join(node, 2).await, node);
        has_voters(&cluster, then).await;
    }
    cluster.replicated(3).await;
    let leader = cluster.leader_of(GroupId::META, 0).await;
    cluster.crash(leader);
    has_voters(&cluster, 5).await;
    let left = cluster.other_than(&[]);
    let node = cluster.take(left);
    node.leave().await.unwrap();
    drop(node);
    has_voters(&cluster, 3).await;
}
