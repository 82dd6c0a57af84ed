//! Replicas of nodes that join later, and replicas that are replaced.

use casty::raft::GroupStatus;
use casty_tests::cluster::{Cluster, DEADLINE, eventually, ready};

use super::store::{names, put};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_joins_later_gets_the_whole_state_from_a_snapshot() {
    let mut cluster = Cluster::start(3).await;
    let replicas = names(&cluster, &[0, 1, 2]).await;
    for number in 0..2_000 {
        put(&replicas[number % 3], number.to_string()).await.unwrap();
    }
    let compacted = |status: GroupStatus| status.purged.is_some();
    for replica in &replicas {
        replica.compact().await.unwrap();
    }
    eventually(DEADLINE, "the log is compacted", || replicas.iter().all(|replica| compacted(replica.status()))).await;
    let late = cluster.join(3, 3).await;
    let late = &names(&cluster, &[late]).await[0];
    assert_eq!(late.read(|names| names.0.len()).await, Ok(2_000));
    assert_eq!(put(late, "from the new node").await, Ok(2_001));
    eventually(DEADLINE, "it has installed a snapshot, because the log entries are gone", || {
        late.status().snapshot_index.is_some()
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn all_replicas_are_replaced_one_after_the_other_and_nothing_is_lost() {
    let mut cluster = Cluster::start(3).await;
    let mut replicas = names(&cluster, &[0, 1, 2]).await;
    let mut nodes = [0, 1, 2];
    for turn in 0..3 {
        assert_eq!(put(&replicas[(turn + 1) % 3], format!("turn {turn}")).await, Ok(turn + 1));
        cluster.crash(nodes[turn]);
        nodes[turn] = cluster.join(turn, 3).await;
        replicas[turn] = names(&cluster, &[nodes[turn]]).await.remove(0);
        cluster.settled_on(&nodes).await;
    }
    assert_eq!(replicas[0].read(|names| names.0.len()).await, Ok(3));
}

#[tokio::test(start_paused = true)]
async fn a_rolling_update_that_waits_for_each_new_node_keeps_the_state() {
    let mut cluster = Cluster::start(3).await;
    let mut replicas = names(&cluster, &[0, 1, 2]).await;
    for (old, replica) in replicas.iter_mut().enumerate() {
        let new = cluster.join(10 + old, 3).await;
        *replica = names(&cluster, &[new]).await.remove(0);
        ready(cluster.node(new)).await;
        cluster.take(old).shutdown().await;
        assert_eq!(put(replica, format!("without node {old}")).await, Ok(old + 1));
    }
}
