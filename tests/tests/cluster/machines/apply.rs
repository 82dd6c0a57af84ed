//! Commands from any node are applied once and in order.

use std::collections::BTreeMap;
use std::time::Duration;

use casty::cluster::Durability;
use casty::cluster::Kind;
use casty::machine::{ApplyError, ReplicateError};
use casty_tests::cluster::{Cluster, DEADLINE, config, eventually, node, ready};
use futures_util::future::join_all;
use tokio::time::timeout;

use super::store::{Names, Put, names, put};

#[tokio::test(start_paused = true)]
async fn a_command_from_any_node_is_applied_on_every_replica_and_seen_by_every_later_read() {
    let cluster = Cluster::start(3).await;
    let replicas = names(&cluster, &[0, 1, 2]).await;
    for round in 0..10 {
        for (node, replica) in replicas.iter().enumerate() {
            let length = 3 * round + node + 1;
            assert_eq!(put(replica, format!("{round}-{node}")).await, Ok(length));
            let reader = &replicas[(node + 1) % 3];
            assert_eq!(reader.read(|names| names.0.len()).await, Ok(length), "a read on another node");
        }
    }
    let all_names = replicas[0].read(|names| names.0.clone()).await.unwrap();
    eventually(DEADLINE, "every replica has all names", || {
        replicas.iter().all(|replica| replica.read_stale(|names| names.0 == all_names))
    })
    .await;
    assert_eq!(replicas.iter().filter(|replica| replica.is_leader()).count(), 1);
    assert!(
        replicas.iter().all(|replica| replica.leader_id() == replicas[0].leader_id() && replica.leader_id().is_some())
    );
}

#[tokio::test(start_paused = true)]
async fn a_command_is_applied_once_when_its_leader_crashes() {
    let mut cluster = Cluster::start(3).await;
    let replicas = names(&cluster, &[0, 1, 2]).await;
    put(&replicas[0], "first").await.unwrap();
    let leader = (0..3).find(|node| replicas[*node].is_leader()).unwrap();
    let survivor = cluster.other_than(&[leader]);
    let writers = (0..8).map(|writer| {
        let replica = replicas[survivor].clone();
        tokio::spawn(async move {
            for number in 0..200 {
                put(&replica, format!("{writer}-{number}")).await.unwrap();
            }
        })
    });
    let writers: Vec<_> = writers.collect();
    eventually(DEADLINE, "they write", || replicas[survivor].read_stale(|names| names.0.len() > 200)).await;
    cluster.crash(leader);
    for writer in join_all(writers).await {
        writer.unwrap();
    }
    let all = replicas[survivor].read(|names| names.0.clone()).await.unwrap();
    assert_eq!(all.len(), 1 + 8 * 200);
    let mut next = BTreeMap::<&str, u64>::new();
    for (writer, number) in all.iter().filter_map(|name| name.split_once('-')) {
        let expected = next.entry(writer).or_default();
        assert_eq!(number.parse(), Ok(*expected), "writer {writer} keeps its order");
        *expected += 1;
    }
}

#[tokio::test(start_paused = true)]
async fn a_command_that_panics_fails_and_the_machine_continues() {
    let cluster = Cluster::start(3).await;
    let replicas = names(&cluster, &[0, 1, 2]).await;
    put(&replicas[1], "before").await.unwrap();
    for replica in &replicas {
        assert!(matches!(replica.apply(Put::Nonsense).await, Err(ApplyError::Failed { .. })));
    }
    assert_eq!(put(&replicas[2], "after").await, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn a_machine_does_not_start_before_a_majority_has_declared_it() {
    let cluster = Cluster::start(3).await;
    let alone = cluster.node(0).replicate("names", Names::default()).within(Duration::from_millis(300)).await;
    assert!(matches!(alone, Err(ReplicateError::Unavailable { .. })), "{alone:?}");
    let replicas = names(&cluster, &[1, 0]).await;
    assert_eq!(put(&replicas[0], "two are a majority").await, Ok(1));
    let again = cluster.node(0).replicate("names", Names::default()).await.unwrap();
    assert_eq!(again.read(|names| names.0.len()).await, Ok(1), "it is the same machine");
}

#[tokio::test(start_paused = true)]
async fn without_a_majority_commands_and_reads_fail() {
    let mut cluster = Cluster::start_with(3, |config| config.ask_timeout(Duration::from_secs(2))).await;
    let replicas = names(&cluster, &[0, 1, 2]).await;
    put(&replicas[0], "before").await.unwrap();
    assert_eq!(replicas[0].read(|names| names.0.len()).await, Ok(1), "it is in this replica");
    cluster.crash(1);
    cluster.crash(2);
    let refused = put(&replicas[0], "after").await;
    assert!(matches!(refused, Err(ApplyError::Unavailable { .. } | ApplyError::Unknown { .. })), "{refused:?}");
    let read = replicas[0].read(|names| names.0.len()).await;
    assert!(matches!(read, Err(ApplyError::Unavailable { .. })), "{read:?}");
    assert_eq!(replicas[0].read_stale(|names| names.0[0].clone()), "before");
}

#[tokio::test(start_paused = true)]
async fn a_command_is_not_sent_to_a_third_leader_after_two_crashes() {
    let mut cluster = Cluster::start_with(5, |config| config.durability(Durability::balanced().replicas(5))).await;
    // The observer has a replica, but never leads.
    let observer = node(config(9, 5).observer().seeds([cluster.node(0).address()]).net(cluster.network.of(5))).await;
    ready(&observer).await;
    let observer = cluster.add(observer);
    let replicas = names(&cluster, &[0, 1, 2, 3, 4, observer]).await;
    assert_eq!(put(&replicas[observer], "first").await, Ok(1));
    // Hold back the answers of all leaders.
    for voter in 0..5 {
        cluster.hold(voter, observer, Kind::MACHINE);
    }
    let address = cluster.node(observer).address();
    let replica = replicas[observer].clone();
    let putting = tokio::spawn(async move { put(&replica, "deadly").await });
    for _ in 0..2 {
        let answered = |cluster: &Cluster| {
            cluster.live().map(|(node, _)| node).find(|node| cluster.network.has_held(*node, &address, Kind::MACHINE))
        };
        eventually(DEADLINE, "a leader answers", || answered(&cluster).is_some()).await;
        let leader = answered(&cluster).unwrap();
        cluster.crash(leader);
    }
    let end = timeout(DEADLINE, putting).await.unwrap().unwrap();
    assert!(matches!(&end, Err(ApplyError::LeadersLost { .. })), "{end:?}");
}

#[tokio::test(start_paused = true)]
async fn machines_that_failed_to_start_take_no_places() {
    let cluster = Cluster::start(3).await;
    for number in 0..64 {
        let alone = cluster.node(0).replicate(format!("failed-{number}"), Names::default());
        let failed = alone.within(Duration::from_millis(100)).await;
        assert!(matches!(failed, Err(ReplicateError::Unavailable { .. })));
    }
    assert_eq!(put(&names(&cluster, &[0, 1, 2]).await[0], "first").await, Ok(1));
}
