//! With how many groups a cluster starts, and when they split by themselves.

use std::time::Duration;

use casty::cluster::{Node, NodeConfig};
use casty_tests::bank::{Account, Deposit};
use casty_tests::cluster::{Cluster, DEADLINE, Folders, config_with_default_groups, eventually, node, ready};
use casty_tests::load::Load;
use futures_util::future::join_all;
use tokio::time::{interval, timeout};

use super::{accounts, assert_rounds, deposit, one_group};

#[tokio::test(start_paused = true)]
async fn founders_agree_on_the_number_of_groups() {
    type Setting = fn(NodeConfig) -> NodeConfig;
    let cases: [(usize, Setting, usize); 6] = [
        (1, |config| config, 1),
        (3, |config| config, 1),
        (4, |config| config, 4),
        (2, |config| config.groups(5), 5),
        (2, |config| config.level_max(0), 8),
        (2, |config| config.level_newest(0), 8),
    ];
    join_all(cases.map(async |(size, of_last, groups)| {
        let mut cluster = Cluster::empty().await;
        for number in 1..=size {
            let seeds: Vec<_> = cluster.live().map(|(_, node)| node.address()).collect();
            let config = config_with_default_groups(number, size);
            let config = if seeds.is_empty() { config } else { config.seeds(seeds) };
            cluster.add(node(if number == size { of_last(config) } else { config }).await);
        }
        for (_, node) in cluster.live() {
            ready(node).await;
            assert_eq!(node.leaders().len(), groups);
        }
    }))
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_group_spreads_over_the_nodes_that_join_and_returns_when_they_leave() {
    const USERS: u64 = 600;
    let mut cluster = Cluster::start_with(1, one_group).await;
    deposit(cluster.node(0), USERS).await;
    let accounts = accounts(cluster.node(0)).await;
    let load = Load::start(&accounts, 2);
    for like in 1..4 {
        let number = cluster.join(like, 2).await;
        super::accounts(cluster.node(number)).await;
    }
    let runs = |node: &Node| {
        let led: Vec<_> =
            cluster.node(0).leaders().into_iter().filter(|it| it.1 == Some(node.id())).map(|it| it.0).collect();
        (0..USERS).filter(|user| led.contains(&accounts.group_of(&format!("user-{user}")))).count() as u64
    };
    let is_fair = |node| (USERS / 8..=USERS / 2).contains(&runs(node));
    eventually(DEADLINE, "each node runs half to twice its share", || cluster.live().all(|(_, node)| is_fair(node)))
        .await;
    for number in 1..4 {
        cluster.take(number).leave().await.unwrap();
    }
    load.finish().await;
    assert_rounds(cluster.node(0), USERS, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_splits_until_its_parts_are_small_enough() {
    let (folders, small) = (Folders::new(1), |config| one_group(config).split_above(40_000));
    let splits = async |cluster: Cluster| {
        let accounts = cluster.entities::<Account>("account").await.remove(0);
        // Each row has more than 200 bytes, so each half is still too large.
        let ids = || (0..450).map(|user| format!("{user:0200}"));
        assert!(
            join_all(ids().map(|id| accounts.ask(id, Deposit { amount: 1 }).into_future()))
                .await
                .iter()
                .all(|it| *it == Ok(1))
        );
        eventually(DEADLINE, "both halves split again", || cluster.node(0).placements().len() == 1 + 4).await;
        assert!(
            join_all(ids().map(|id| accounts.ask(id, Deposit { amount: 1 }).into_future()))
                .await
                .iter()
                .all(|it| *it == Ok(2))
        );
        assert_eq!(cluster.node(0).leaders().len(), 4);
    };
    tokio::join!(async { splits(Cluster::start_with(1, small).await).await }, async {
        splits(Cluster::start_in_with(&folders, small).await).await
    },);
}

#[tokio::test(start_paused = true)]
async fn the_report_for_the_console_has_each_split_and_the_cost_of_many_groups() {
    let cluster = Cluster::start_with(1, one_group).await;
    let monitor = cluster.node(0).monitor();
    let says = async |text: &str| {
        // The monitor looks at the cluster once a second.
        let mut looks = interval(Duration::from_millis(50));
        while !format!("{:?}", monitor.cluster().await).contains(text) {
            looks.tick().await;
        }
    };
    timeout(DEADLINE, says("The only node is up")).await.unwrap();
    let child = cluster.split(1, 120).await;
    timeout(DEADLINE, says(&format!("Group 1 has split: group {child} has some of its entities"))).await.unwrap();
    for first in 1..=7 {
        cluster.split(1, first).await;
    }
    timeout(DEADLINE, says("The cluster has 9 groups for 1 node, and groups never merge.")).await.unwrap();
}
