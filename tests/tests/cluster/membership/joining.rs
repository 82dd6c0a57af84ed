//! Nodes that join an existing cluster.

use casty::cluster::Entities;
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE, config, eventually, node, ready};
use casty_tests::load::Load;

pub(crate) async fn fill(accounts: &Entities<Account>, users: u64) {
    for user in 0..users {
        assert_eq!(accounts.ask(format!("user-{user}"), Deposit { amount: user }).await, Ok(user));
    }
}

pub(crate) async fn check_balances(accounts: &Entities<Account>, users: u64) {
    for user in 0..users {
        let account = accounts.entity(format!("user-{user}"));
        assert_eq!(account.balance(GetBalance).timeout(DEADLINE).await, Ok(user));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_joining_node_gets_its_share_of_groups_and_no_request_fails() {
    let mut cluster = Cluster::start_with(3, |config| config.groups(12)).await;
    let accounts = cluster.entities::<Account>("account").await;
    fill(&accounts[0], 24).await;
    let load = Load::start(&accounts[0], 8);
    let late = cluster.join(3, 3).await;
    cluster.settled_on(&[0, 1, 2, 3]).await;
    let led = |number: usize| {
        let (node, me) = (cluster.node(0), cluster.node(number).id());
        node.leaders().iter().filter(|(_, leader)| leader.as_ref() == Some(&me)).count()
    };
    // Twelve groups with three replicas each, on four nodes.
    eventually(DEADLINE, "every node holds nine groups and leads three", || {
        (0..4).all(|number| cluster.held(number) == 9 && led(number) == 3)
    })
    .await;
    let balances = load.finish().await;
    let accounts = cluster.node(late).entities::<Account>("account").start().await.unwrap();
    for (id, balance) in balances {
        assert_eq!(accounts.ask(id, GetBalance).await, Ok(balance));
    }
    check_balances(&accounts, 24).await;
    cluster.quiet().await;
}

#[tokio::test(start_paused = true)]
async fn replicas_on_new_nodes_survive_the_loss_of_all_original_nodes() {
    let mut cluster = Cluster::start_with(3, |config| config.remove_after(casty_tests::cluster::REMOVE_AFTER)).await;
    let accounts = cluster.entities::<Account>("account").await;
    fill(&accounts[0], 24).await;
    for new in [3, 4, 5] {
        assert_eq!(cluster.join(new, 3).await, new);
    }
    cluster.settled_on(&[0, 1, 2, 3, 4, 5]).await;
    let accounts = cluster.node(5).entities::<Account>("account").start().await.unwrap();
    for (founder, rest) in [(0, &[1, 2, 3, 4, 5][..]), (1, &[2, 3, 4, 5]), (2, &[3, 4, 5])] {
        cluster.crash(founder);
        cluster.settled_on(rest).await;
    }
    check_balances(&accounts, 24).await;
    assert_eq!(accounts.ask("user-1", Deposit { amount: 1 }).await, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn an_observer_can_call_entities_and_holds_no_replicas() {
    let mut cluster = Cluster::start(3).await;
    let accounts = cluster.entities::<Account>("account").await;
    assert_eq!(accounts[0].ask("alice", Deposit { amount: 5 }).await, Ok(5));
    let observer = cluster.add(node(config(9, 3).observer().seeds([cluster.node(1).address()])).await);
    ready(cluster.node(observer)).await;
    let accounts = cluster.node(observer).entities::<Account>("account").start().await.unwrap();
    assert_eq!(accounts.ask("alice", Deposit { amount: 5 }).await, Ok(10));
    cluster.settled_on_as_seen_by(&[0, 1, 2], &[0, 1, 2, observer]).await;
    assert_eq!(cluster.held(observer), 0);
    assert_eq!(cluster.node(observer).placements().len(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_node_with_the_default_size_and_a_seed_joins_a_cluster_of_one() {
    let mut cluster = Cluster::start(1).await;
    fill(&cluster.entities::<Account>("account").await[0], 24).await;
    let joined = cluster.join(1, 1).await;
    check_balances(&cluster.entities::<Account>("account").await[joined], 24).await;
}

#[tokio::test(start_paused = true)]
async fn founders_do_not_wait_for_a_node_that_only_joins() {
    let mut cluster = Cluster::empty().await;
    cluster.add(node(config(1, 2)).await);
    let seed = cluster.node(0).address();
    // The first nodes by name found a cluster.
    let joins = cluster.add(node(config(0, 1).seeds([&seed])).await);
    eventually(DEADLINE, "the nodes meet", || cluster.node(0).members().len() == 2).await;
    cluster.add(node(config(2, 2).seeds([&seed])).await);
    for (_, node) in cluster.live() {
        ready(node).await;
    }
    assert_eq!(cluster.node(joins).placements().len(), 1 + 3, "it is in the cluster of two founders");
}
