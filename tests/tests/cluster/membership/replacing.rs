//! Nodes that crash, and nodes that replace them.

use std::time::Duration;

use casty::cluster::Node;
use casty::{AskError, GroupId};
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE, REMOVE_AFTER, config, eventually, insecure, node, ready};
use tokio::task::yield_now;
use tokio::time::timeout;

use super::joining::{check_balances, fill};

#[tokio::test(start_paused = true)]
async fn a_restarted_node_without_disk_replaces_its_previous_incarnation() {
    let mut cluster = Cluster::start(3).await;
    let accounts = cluster.entities::<Account>("account").await;
    fill(&accounts[0], 24).await;
    // Replace all nodes of the original cluster, one after the other.
    let mut nodes = [0, 1, 2];
    for (turn, node) in nodes.iter_mut().enumerate() {
        cluster.crash(*node);
        *node = cluster.join(turn, 3).await;
        assert_eq!(cluster.held(*node), 3, "a ready node holds a replica of each group");
        let accounts = cluster.node(*node).entities::<Account>("account").start().await.unwrap();
        check_balances(&accounts, 24).await;
    }
    cluster.settled_on(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_restarted_quickly_returns_although_it_could_not_ask_its_seeds() {
    let mut cluster = Cluster::start(3).await;
    cluster.crash(2);
    let second = cluster.join(2, 3).await;
    cluster.crash(second);
    // The node is cut off while it starts.
    let third = cluster.size();
    let seeds = [cluster.node(0).address(), cluster.node(1).address()];
    for seed in &seeds {
        cluster.network.cut(third, seed);
    }
    cluster.add(node(config(3, 3).seeds(seeds).net(cluster.network.of(third))).await);
    cluster.network.heal();
    ready(cluster.node(third)).await;
}

#[tokio::test(start_paused = true)]
async fn a_restarted_node_whose_clock_is_behind_returns_at_once() {
    let mut cluster = Cluster::start(3).await;
    let seeds = [cluster.node(0).address(), cluster.node(1).address()];
    let last = cluster.node(2).me().incarnation;
    cluster.crash(2);
    let behind = config(3, 3).seeds(seeds.clone()).incarnation(last - 600_000_000);
    let back = cluster.add(node(behind).await);
    ready(cluster.node(back)).await;
    assert!(cluster.node(back).me().incarnation > last);
    cluster.take(back).leave().await.unwrap();
    let back = cluster.add(node(config(3, 3).seeds(seeds).incarnation(7)).await);
    ready(cluster.node(back)).await;
    assert!(cluster.node(back).me().incarnation > last);
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_clock_is_behind_returns_although_its_seeds_are_gone() {
    let mut cluster = Cluster::start(3).await;
    let (address, last) = (cluster.node(2).address(), cluster.node(2).me().incarnation);
    cluster.crash(2);
    // Like a supervisor, this starts the node again until it stays.
    let returned = async {
        loop {
            let behind = insecure(&address).node_id("node-3").expected_size(3).seeds(["127.0.0.1:1"]).incarnation(7);
            // The port may not be free yet.
            let Ok(node) = Node::start(behind).await else {
                yield_now().await;
                continue;
            };
            match node.ready().await {
                Ok(()) => return node,
                Err(_) => node.shutdown().await,
            };
        }
    };
    let back = timeout(DEADLINE, returned).await.expect("the node returns");
    assert!(back.me().incarnation > last);
}

#[tokio::test(start_paused = true)]
async fn a_node_does_not_start_while_another_process_has_its_name() {
    let cluster = Cluster::start(3).await;
    let taken = cluster.node(2).address();
    let seeds = [cluster.node(0).address(), cluster.node(1).address()];
    let error = Node::start(config(3, 3).seeds(seeds)).await.unwrap_err().to_string();
    assert!(error.contains("node-3") && error.contains(&taken), "{error}");
    ready(cluster.node(2)).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_of_another_cluster_may_have_the_same_name() {
    let mut cluster = Cluster::start(3).await;
    cluster.crash(2);
    // It has the address of a seed by now.
    let neighbour = node(config(3, 1)).await;
    ready(&neighbour).await;
    let seeds = [cluster.node(0).address(), cluster.node(1).address(), neighbour.address()];
    let back = cluster.add(node(config(3, 3).seeds(seeds)).await);
    ready(cluster.node(back)).await;
    assert_eq!(neighbour.members().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_unreachable_node_is_replaced_after_the_configured_time() {
    let mut cluster = Cluster::start_with(4, |config| config.remove_after(REMOVE_AFTER)).await;
    let accounts = cluster.entities::<Account>("account").await;
    fill(&accounts[0], 24).await;
    cluster.crash(3);
    cluster.settled_on(&[0, 1, 2]).await;
    assert!((0..3).all(|number| cluster.held(number) == 4), "each group has three replicas again");
    // Groups that lost a replica on the first node can lose another one, and still answer.
    cluster.crash(2);
    check_balances(&accounts[0], 24).await;
}

#[tokio::test(start_paused = true)]
async fn the_previous_incarnation_of_a_replaced_node_cannot_return() {
    let mut cluster = Cluster::start(3).await;
    let accounts = cluster.entities::<Account>("account").await;
    assert_eq!(accounts[0].ask("alice", Deposit { amount: 5 }).await, Ok(5));
    let old = 2;
    cluster.isolate(old);
    let new = cluster.size();
    cluster.network.cut(new, &cluster.node(old).address());
    let settings = config(old + 1, 3).seeds([cluster.node(0).address()]).net(cluster.network.of(new));
    cluster.add(node(settings).await);
    ready(cluster.node(new)).await;
    let members = |number: usize| cluster.node(number).members();
    eventually(DEADLINE, "the others know only the new incarnation", || {
        [0, 1].into_iter().all(|number| members(number).iter().any(|member| member.addr == cluster.node(new).address()))
    })
    .await;
    cluster.network.heal();
    let accounts_of_new = cluster.node(new).entities::<Account>("account").start().await.unwrap();
    assert_eq!(accounts_of_new.entity("alice").deposit(Deposit { amount: 1 }).timeout(DEADLINE).await, Ok(6));
    eventually(DEADLINE, "the old incarnation leads no group", || {
        // Both incarnations have the same id, so the other nodes cannot tell which one leads. Ask the old one.
        cluster
            .node(old)
            .groups()
            .iter()
            .all(|(_, status)| status.leader.is_none_or(|leader| leader.node != cluster.node(old).me().key))
    })
    .await;
    // The old incarnation must not answer with its old state.
    for _ in 0..3 {
        let stale = accounts[old].entity("alice").balance(GetBalance).timeout(Duration::from_secs(1)).await;
        assert!(
            matches!(stale, Err(AskError::Unavailable { .. } | AskError::Unknown { .. } | AskError::Timeout { .. })),
            "{stale:?}"
        );
    }
    assert!(!cluster.node(old).is_leader());
    assert!(cluster.leader_now(GroupId::META, 0).is_some());
    assert_eq!(accounts_of_new.ask("alice", GetBalance).await, Ok(6));
}
