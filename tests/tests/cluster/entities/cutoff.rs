//! Nodes on the minority side of a partition.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use casty::{AskError, GroupId};
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE, eventually};
use futures_util::future::join_all;

/// The maximum time until the callers on a partitioned node get an error. The node fails requests after two seconds without a
/// leader. A former leader notices within some hundred milliseconds that it is partitioned. Another node notices when it closes
/// a silent link, after 1.5 s.
const FAILS_WITHIN: Duration = Duration::from_secs(4);

#[tokio::test(start_paused = true)]
async fn a_partitioned_node_fails_requests_quickly_stops_leading_and_recovers_after_the_partition() {
    let cluster = Cluster::start(3).await;
    let accounts = cluster.entities::<Account>("account").await;
    let isolated = cluster.leader_of(GroupId::META, 0).await;
    let other = cluster.other_than(&[isolated]);
    eventually(DEADLINE, "the leader of the meta group knows that it leads", || cluster.node(isolated).is_leader())
        .await;
    let me = cluster.node(isolated).id();
    let leads_groups = || cluster.node(isolated).leaders().iter().any(|(_, leader)| leader.as_ref() == Some(&me));
    assert!(leads_groups(), "it leads groups");
    let kept = join_all((0..48).map(|user| accounts[other].ask(format!("kept-{user}"), Deposit { amount: 5 }))).await;
    assert!(kept.iter().all(|end| *end == Ok(5)), "{kept:?}");

    cluster.isolate(isolated);
    let ask = async |prefix: &str, user: u64| {
        let id = format!("{prefix}-{user}");
        let begun = Instant::now();
        let end = accounts[isolated].entity(id.as_str()).deposit(Deposit { amount: 1 }).timeout(DEADLINE).await;
        (id, end, begun.elapsed())
    };
    let first = join_all((0..48).map(|user| ask("first", user)));
    // The majority still answers requests.
    let served = join_all((0..48).map(|user| {
        let account = accounts[other].entity(format!("kept-{user}"));
        async move { account.deposit(Deposit { amount: 5 }).timeout(DEADLINE).await }
    }));
    let (first, served) = tokio::join!(first, served);
    assert!(served.iter().all(|end| *end == Ok(10)), "{served:?}");

    eventually(FAILS_WITHIN, "it no longer reports that it leads", || {
        !cluster.node(isolated).is_leader() && !leads_groups()
    })
    .await;
    let later = join_all((0..48).map(|user| ask("later", user))).await;
    for (id, end, took) in &later {
        assert!(matches!(end, Err(AskError::Unavailable { .. })), "{id}: {end:?}");
        assert!(
            *took < Duration::from_secs(1),
            "{id}: a request without a leader must be refused at once, not after {took:?}"
        );
    }
    for (id, end, took) in &first {
        assert!(matches!(end, Err(AskError::Unavailable { .. } | AskError::Unknown { .. })), "{id}: {end:?}");
        assert!(*took < FAILS_WITHIN, "{id}: {took:?}");
    }
    assert!(
        first.iter().any(|(_, end, _)| matches!(end, Err(AskError::Unknown { .. }))),
        "some requests were proposed before the partition was noticed"
    );

    cluster.network.heal();
    eventually(DEADLINE, "it knows all leaders again", || {
        cluster.node(isolated).leaders().iter().all(|(_, leader)| leader.is_some())
    })
    .await;
    for user in 0..48 {
        let account = accounts[isolated].entity(format!("kept-{user}"));
        assert_eq!(account.deposit(Deposit { amount: 5 }).timeout(DEADLINE).await, Ok(15), "kept-{user}");
    }
    cluster.quiet().await;
    let results: BTreeMap<_, _> = first.into_iter().chain(later).map(|(id, end, _)| (id, end)).collect();
    for (id, end) in results {
        let balance = accounts[other].ask(id.as_str(), GetBalance).await.unwrap();
        let most = u64::from(matches!(end, Err(AskError::Unknown { .. })));
        assert!(balance <= most, "{id} has the balance {balance}, but its caller got {end:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_short_partition_neither_loses_nor_repeats_requests() {
    let cluster = Cluster::start(3).await;
    let accounts = cluster.entities::<Account>("account").await;
    let user = |user: u64| format!("user-{user}");
    for end in join_all((0..24).map(|n| accounts[0].ask(user(n), Deposit { amount: 1 }))).await {
        assert_eq!(end, Ok(1));
    }
    for stalled in 0..3 {
        let from = cluster.other_than(&[stalled]);
        let group = cluster.ids_led_by(stalled, &accounts[from], "user").map(|id| accounts[from].group_of(&id)).next();
        let group = group.unwrap();
        cluster.isolate(stalled);
        let asks = join_all((0..24).map(|n| {
            let account = accounts[stalled].entity(user(n));
            async move { account.deposit(Deposit { amount: 1 }).timeout(DEADLINE).await }
        }));
        let heal = async {
            // The partition is long enough for an election, but too short for the nodes to close their links.
            let elected = || cluster.leader_now(group, from).is_some_and(|leader| leader != stalled);
            eventually(DEADLINE, "the others have elected another leader", elected).await;
            cluster.network.heal();
        };
        let (ends, ()) = tokio::join!(asks, heal);
        for (n, end) in (0..).zip(ends) {
            assert_eq!(end, Ok(stalled as u64 + 2), "{}", user(n));
        }
    }
}

/// Returns the numbers of the nodes that say that they are cut off.
fn cut_off(cluster: &Cluster) -> Vec<usize> {
    cluster.live().filter(|(_, node)| node.monitor().is_cut_off()).map(|(number, _)| number).collect()
}

/// Asserts that no other nodes say so for a while.
async fn assert_only_cut_off(cluster: &Cluster, numbers: &[usize]) {
    let until = tokio::time::Instant::now() + Duration::from_secs(15);
    eventually(DEADLINE, "the time passes", || {
        assert!(cut_off(cluster).iter().all(|number| numbers.contains(number)), "{:?}", cut_off(cluster));
        tokio::time::Instant::now() >= until
    })
    .await;
    assert_eq!(cut_off(cluster), numbers);
}

#[tokio::test(start_paused = true)]
async fn only_a_node_without_a_majority_is_cut_off_and_it_keeps_serving() {
    let cluster = Cluster::start_paused(3, |config| config).await;
    let isolated = cluster.leader_of(GroupId::META, 0).await;

    cluster.isolate(isolated);
    assert_only_cut_off(&cluster, &[isolated]).await;
    assert!(cluster.node(isolated).is_serving() && cluster.node(isolated).monitor().is_alive());

    cluster.network.heal();
    eventually(FAILS_WITHIN, "the node returns", || cut_off(&cluster).is_empty()).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_reaches_a_majority_but_no_leader_is_cut_off() {
    let cluster = Cluster::start_paused(3, |config| config.groups(1)).await;
    cluster.quiet().await;
    let leader = cluster.leader_of(GroupId(1), 0).await;
    let other = cluster.other_than(&[leader]);

    for (from, to) in [(leader, other), (other, leader)] {
        cluster.network.cut(from, &cluster.node(to).address());
    }
    assert_only_cut_off(&cluster, &[other]).await;
}

#[tokio::test(start_paused = true)]
async fn the_failure_of_one_node_cuts_off_no_other() {
    // With one replica, the only group has no leader afterwards.
    for (nodes, replicas) in [(2, 3), (3, 3), (3, 1), (5, 3)] {
        let durability = || casty::cluster::Durability::development().replicas(replicas);
        let mut cluster = Cluster::start_paused(nodes, |config| config.groups(1).durability(durability())).await;

        cluster.crash(cluster.leader_of(GroupId(1), 0).await);
        assert_only_cut_off(&cluster, &[]).await;
    }
}
