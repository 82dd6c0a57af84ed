//! Groups that start empty while the clock is behind the terms that they have had. Their posts must get new numbers.

use casty::GroupId;
use casty::admin::recover;
use casty::cluster::{Durability, GroupPlacement};
use casty::prelude::*;
use casty_tests::bank::{Account, Deposit, GetBalance};
use casty_tests::cluster::{Cluster, DEADLINE, Folders, config, eventually, node, ready};
use tokio::time::timeout;

/// Each recovery leaves out the terms of ten seconds.
const RECOVERIES: usize = 6;

#[persistent]
struct Donor;

#[actor(name = "terms.Donor")]
impl Donor {
    fn new(_: EntityId) -> Self {
        Self
    }

    #[message]
    fn give(&mut self, to: String, ctx: &mut Ctx<Self>) {
        ctx.post(&ctx.entity::<Account>("account", to), Deposit { amount: 1 });
    }
}

fn one_replica(config: NodeConfig) -> NodeConfig {
    config.groups(2).durability(Durability::high_durability().replicas(1))
}

async fn start(cluster: &mut Cluster, config: NodeConfig) -> usize {
    let number = cluster.add(node(one_replica(config)).await);
    ready(cluster.node(number)).await;
    number
}

/// Posts from an entity of `group` to an account of the other group, and waits for its new balance.
async fn give(node: &Node, group: GroupId, balance: u64) {
    let donors = node.entities::<Donor>("donor").start().await.unwrap();
    let accounts = node.entities::<Account>("account").start().await.unwrap();
    let ids = || (0..).map(|id: u32| id.to_string());
    let donor = ids().find(|id| donors.group_of(id) == group).unwrap();
    let account = ids().find(|id| accounts.group_of(id) != group).unwrap();
    let mut balances = accounts.subscribe(account.as_str(), GetBalance);
    donors.entity(donor).give(account).await.unwrap();
    let arrived = timeout(DEADLINE, async { while balances.next().await != Some(Ok(balance)) {} }).await;
    assert!(arrived.is_ok(), "post {balance} has not arrived");
}

/// Returns a cluster whose terms are ahead of the clock, its remaining node, and a group that has posted to that node and is lost. The
/// remaining node has never had a replica of the group.
async fn with_a_lost_group(folders: &Folders) -> (Cluster, usize, GroupId) {
    let mut cluster = Cluster::empty().await;
    start(&mut cluster, config(1, 1).data_dir(folders.path(0))).await;
    eventually(DEADLINE, "the level rises", || cluster.node(0).level() > 0).await;
    cluster.stop().await;
    for from in 0..RECOVERIES {
        recover([folders.path(from).to_owned()], folders.path(from + 1)).await.unwrap();
    }
    let first = start(&mut cluster, config(1, 1).data_dir(folders.path(RECOVERIES))).await;
    let seed = cluster.node(first).address();
    let second = start(&mut cluster, config(2, 1).data_dir(folders.path(RECOVERIES + 1)).seeds([seed])).await;
    let has_moved = |at: &GroupPlacement| {
        let is_dropped = cluster.node(first).groups().iter().all(|(group, _)| *group != at.group);
        at.settled && at.replicas == [cluster.node(second).id()] && is_dropped
    };
    let moved = || cluster.node(first).placements().into_iter().find(has_moved);
    eventually(DEADLINE, "a group moves", || moved().is_some()).await;
    let group = if moved().unwrap().group == GroupId(1) { GroupId(2) } else { GroupId(1) };
    give(cluster.node(second), group, 1).await;
    cluster.crash(first);
    (cluster, second, group)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_posts_of_a_group_that_continues_empty_in_a_running_cluster_arrive() {
    let folders = Folders::new(RECOVERIES + 3);
    let (cluster, second, group) = with_a_lost_group(&folders).await;
    let node = cluster.node(second);
    eventually(DEADLINE, "the node is alone", || node.members().len() == 1).await;
    node.recover_group(GroupId::META).await.unwrap();
    assert_eq!(node.recover_group(group).await.unwrap().from, None);
    give(node, group, 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_posts_of_a_group_that_is_in_no_file_arrive() {
    let folders = Folders::new(RECOVERIES + 3);
    let (mut cluster, second, group) = with_a_lost_group(&folders).await;
    cluster.take(second).shutdown().await;
    let into = folders.path(RECOVERIES + 2);
    recover([folders.path(RECOVERIES + 1).to_owned()], into).await.unwrap();
    let recovered = start(&mut cluster, config(2, 1).data_dir(into)).await;
    give(cluster.node(recovered), group, 2).await;
}
