//! Tests that there is only one instance, regardless of which node calls it or fails.

use casty::GroupId;
use casty::cluster::{EntityTypeError, Node};
use casty_tests::cluster::{Cluster, DEADLINE, eventually};
use futures_util::future::join_all;
use tokio::time::timeout;

use super::clerk::{Clerk, Next, Visitor, starts};

/// Returns the group of a singleton and the node on which it runs.
async fn home(cluster: &Cluster, name: &str, seen_by: usize) -> (GroupId, usize) {
    let sharded = cluster.node(seen_by).entities::<Clerk>(name).shards(1).start().await;
    assert!(
        matches!(sharded, Err(EntityTypeError::Conflict { .. })),
        "a singleton's name cannot be used for an entity type: {sharded:?}"
    );
    let slot = casty::cluster::slot_of(name, 0);
    let groups = cluster.node(seen_by).leaders().len() as u32;
    let group = GroupId(1 + (slot % groups) as u16);
    (group, cluster.leader_of(group, seen_by).await)
}

async fn clerk(node: &Node, name: &str) -> casty::cluster::EntityRef<Clerk> {
    node.singleton::<Clerk>(name).start().await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_singleton_started_by_all_nodes_has_one_instance_and_starts_without_a_call() {
    let cluster = Cluster::start(3).await;
    let clerks = join_all((0..3).map(|node| clerk(cluster.node(node), "clerk-a"))).await;
    eventually(DEADLINE, "the singleton runs", || starts("clerk-a") > 0).await;
    let numbers = join_all((0..90).map(|call| {
        let clerk = clerks[call % 3].clone();
        async move { clerk.next(Next).await.unwrap() }
    }))
    .await;
    let mut sorted = numbers.clone();
    sorted.sort_unstable();
    assert_eq!(sorted, (1..=90).collect::<Vec<_>>(), "each number is returned once");
    assert_eq!(starts("clerk-a"), 1);
}

#[tokio::test(start_paused = true)]
async fn a_singleton_moves_with_its_state_when_its_node_crashes() {
    let mut cluster = Cluster::start(3).await;
    let clerks = join_all((0..3).map(|node| clerk(cluster.node(node), "clerk-b"))).await;
    for number in 1..=5 {
        assert_eq!(clerks[number as usize % 3].next(Next).await, Ok(number));
    }
    let (group, home) = home(&cluster, "clerk-b", 0).await;
    let crashed = cluster.node(home).id();
    let before = starts("clerk-b");
    cluster.crash(home);
    eventually(DEADLINE, "another node starts it without a call", || starts("clerk-b") > before).await;
    let survivor = cluster.other_than(&[home]);
    assert_eq!(clerks[survivor].next(Next).timeout(DEADLINE).await, Ok(6));
    let node = cluster.node(survivor);
    eventually(DEADLINE, "a survivor names the new node of the singleton", || {
        let named = node.singleton_node("clerk-b");
        named.as_ref().is_some_and(|id| *id != crashed) && node.leaders().contains(&(group, named))
    })
    .await;
    assert_eq!(node.singleton_node("never-started"), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_singleton_moves_without_failed_calls_when_its_node_leaves() {
    let mut cluster = Cluster::start(4).await;
    let caller = clerk(cluster.node(0), "clerk-c").await;
    assert_eq!(caller.next(Next).await, Ok(1));
    let (group, mut at) = home(&cluster, "clerk-c", 0).await;
    if at == 0 {
        // The caller's node must stay, so another node leaves.
        at = cluster.other_than(&[0]);
    }
    let calls = tokio::spawn(async move {
        for number in 2..=2_000 {
            assert_eq!(caller.next(Next).await, Ok(number));
        }
    });
    let node = cluster.take(at);
    timeout(DEADLINE, node.leave()).await.unwrap().unwrap();
    drop(node);
    calls.await.unwrap();
    assert_ne!(cluster.leader_of(group, 0).await, at);
}

#[tokio::test(start_paused = true)]
async fn a_singleton_without_persistent_state_starts_again_on_another_node() {
    let mut cluster = Cluster::start(3).await;
    let cluster_now = &cluster;
    let visitors = join_all(
        (0..3).map(|node| async move { cluster_now.node(node).singleton::<Visitor>("visitor").start().await.unwrap() }),
    )
    .await;
    for number in 1..=3 {
        assert_eq!(visitors[0].next(Next).await, Ok(number));
    }
    let (_, home) = home(&cluster, "visitor", 0).await;
    cluster.crash(home);
    let survivor = cluster.other_than(&[home]);
    assert_eq!(visitors[survivor].next(Next).timeout(DEADLINE).await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn the_name_of_an_entity_type_cannot_be_used_for_a_singleton() {
    let cluster = Cluster::start(3).await;
    cluster.node(0).entities::<Clerk>("clerk-d").shards(1).start().await.unwrap();
    let error = cluster.node(1).singleton::<Clerk>("clerk-d").start().await.unwrap_err();
    assert_eq!(cluster.node(0).singleton_node("clerk-d"), None, "an entity type is not a singleton");
    let text = error.to_string();
    assert!(text.contains("1 shards") && text.contains("as a singleton"), "{text}");
}
