//! Rolling updates of nodes without a `data_dir`: a new node starts, and when it is ready, an old one shuts down.

use std::time::Duration;

use casty::Shutdown;
use casty::cluster::GroupPlacement;
use casty::prelude::*;
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE, REMOVE_AFTER, config, eventually, node, ready};
use casty_tests::load::Load;
use futures_util::FutureExt;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::joining::{check_balances, fill};

/// Starts another node whose name no node had before, without waiting until it is ready.
async fn begin_join(cluster: &mut Cluster, name: usize) -> usize {
    let (number, seed) = (cluster.size(), cluster.live().next().unwrap().1.address());
    let config = config(name, 3).seeds([seed]).remove_after(REMOVE_AFTER);
    cluster.add(node(config.net(cluster.network.of(number))).await)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_rolling_updates_keep_all_state_and_no_request_fails() {
    let mut cluster = Cluster::start(3).await;
    let observer = config(9, 3).observer().seeds([cluster.node(1).address(), cluster.node(2).address()]);
    let observer = node(observer.net(cluster.network.of(3))).await;
    ready(&observer).await;
    let accounts = observer.entities::<Account>("account").start().await.unwrap();
    cluster.add(observer);
    fill(&accounts, 24).await;
    let load = Load::start(&accounts, 8);
    let mut old = vec![0, 1, 2];
    for name in 10..16 {
        let new = begin_join(&mut cluster, name).await;
        ready(cluster.node(new)).await;
        cluster.take(old.remove(0)).shutdown().await;
        old.push(new);
    }
    for (id, balance) in load.finish().await {
        assert_eq!(accounts.ask(id, GetBalance).await, Ok(balance));
    }
    check_balances(&accounts, 24).await;
}

#[tokio::test(start_paused = true)]
async fn a_service_of_one_node_is_updated_twice_and_keeps_its_state() {
    let mut cluster = Cluster::start(1).await;
    fill(&cluster.entities::<Account>("account").await[0], 24).await;
    for old in 0..2 {
        let new = begin_join(&mut cluster, 10 + old).await;
        ready(cluster.node(new)).await;
        assert_eq!(cluster.held(new), 3, "the new node has all groups when it is ready");
        cluster.take(old).shutdown().await;
        check_balances(&cluster.entities::<Account>("account").await[0], 24).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_only_holder_hands_its_groups_to_a_node_that_is_not_ready_yet() {
    let mut cluster = Cluster::start(1).await;
    fill(&cluster.entities::<Account>("account").await[0], 24).await;
    let new = begin_join(&mut cluster, 10).await;
    let id = cluster.node(new).id();
    let is_placed = || cluster.node(0).placements().iter().any(|at| at.replicas.contains(&id));
    eventually(DEADLINE, "the new node is admitted", is_placed).await;
    cluster.take(0).shutdown().await;
    ready(cluster.node(new)).await;
    check_balances(&cluster.entities::<Account>("account").await[0], 24).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_in_memory_is_ready_only_when_all_replicas_are_on_reachable_nodes() {
    let mut cluster = Cluster::start_with(4, |config| config.remove_after(REMOVE_AFTER)).await;
    cluster.crash(3);
    let new = begin_join(&mut cluster, 10).await;
    ready(cluster.node(new)).await;
    let live: Vec<_> = cluster.live().map(|(_, node)| node.id()).collect();
    for placement in cluster.node(new).placements() {
        let is_whole = placement.settled && placement.replicas.iter().all(|node| live.contains(node));
        assert!(is_whole && placement.replicas.len() == 3, "{placement:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_serves_from_the_first_time_it_is_ready_until_it_shuts_down() {
    let mut cluster = Cluster::start_with(3, |config| config.remove_after(DEADLINE)).await;
    assert!(cluster.live().all(|(_, node)| node.is_serving()));
    cluster.crash(2);
    eventually(DEADLINE, "the crashed node is unreachable", || cluster.node(0).members().len() == 2).await;
    let waits = begin_join(&mut cluster, 10).await;
    assert!(cluster.node(0).ready().now_or_never().is_none(), "the replicas of the crashed node are missing");
    assert!(cluster.node(0).is_serving() && !cluster.node(waits).is_serving());
    let node = cluster.take(0);
    node.shutdown().await;
    assert!(!node.is_serving());
}

#[tokio::test(start_paused = true)]
async fn two_nodes_in_memory_that_stop_together_take_no_group_with_them() {
    for stopping in [[3, 4], [0, 1], [2, 4]] {
        let mut cluster = Cluster::start_paused(5, |config| config.groups(10)).await;
        let accounts = cluster.entities::<Account>("account").await.remove(cluster.other_than(&stopping));
        fill(&accounts, 600).await;
        cluster.replicated(3).await;
        // A copy takes longer than a stop.
        cluster.network.slow_down(20_000);

        let nodes = stopping.map(|number| cluster.take(number));
        let has_both = |at: &GroupPlacement| nodes.iter().all(|node| at.replicas.contains(&node.id()));
        assert!(nodes[0].placements().iter().any(|at| at.replicas.len() == 3 && has_both(at)));
        tokio::join!(nodes[0].shutdown(), nodes[1].shutdown());
        cluster.network.heal();
        check_balances(&accounts, 600).await;
    }
}

/// Pays into an account when it is allowed to.
struct Payer(EntityRef<Account>);

#[actor(local)]
impl Payer {
    #[message]
    async fn pay(&mut self, allowed: oneshot::Receiver<()>, paid: oneshot::Sender<Result<u64, AskError>>) {
        allowed.await.unwrap();
        paid.send(self.0.deposit(Deposit { amount: 5 }).await).unwrap();
    }
}

/// How long a test checks that a removed node continues. The node learns of its removal within a second.
const WATCHED: Duration = Duration::from_secs(3);

#[tokio::test(start_paused = true)]
async fn actors_that_drain_reach_entities_after_other_nodes_have_taken_over() {
    let mut cluster = Cluster::start(4).await;
    let account = cluster.entities::<Account>("account").await[3].entity("alice");
    let node = cluster.take(3);
    let ((allow, allowed), (paid, payment)) = (oneshot::channel(), oneshot::channel());
    node.spawn(Payer(account)).await.unwrap().pay(allowed, paid).send().await.unwrap();
    let meanwhile = async {
        let is_elsewhere = |at: &GroupPlacement| at.settled && !at.replicas.contains(&node.id());
        let has_moved = || cluster.node(0).placements().iter().all(is_elsewhere);
        eventually(DEADLINE, "other nodes have all replicas", has_moved).await;
        assert_eq!(timeout(WATCHED, node.ended()).await.ok(), None);
        allow.send(()).unwrap();
    };
    let patiently = Shutdown::new().drain_within(2 * DEADLINE);
    tokio::join!(node.shutdown_with(&patiently), meanwhile);
    assert_eq!(payment.await.unwrap(), Ok(5));
}
