//! Callers and entities see nothing of a split.

use std::ops::Range;

use casty::cluster::{Acknowledge, Client};
use casty::durable::When;
use casty::prelude::*;
use casty::storage::MemoryEntityStore;
use casty_tests::bank::{Account, GetBalance};
use casty_tests::cluster::{Cluster, DEADLINE, Folders, eventually, ready};
use casty_tests::load::Load;
use futures_util::TryStreamExt;
use futures_util::future::join_all;

use super::{accounts, assert_rounds, deposit, one_group};
use crate::clients::support::settings;
use crate::entities::watching::reaches;

#[persistent]
struct Roll {
    numbers: Vec<u32>,
}

#[actor(name = "splits.Roll", messages = "rolls")]
impl Roll {
    fn new(_: EntityId) -> Self {
        Self { numbers: Vec::new() }
    }

    #[message]
    fn push(&mut self, number: u32) -> usize {
        self.numbers.push(number);
        self.numbers.len()
    }

    #[message]
    fn push_later(&mut self, number: u32, ctx: &mut Ctx<Self>) {
        ctx.remind("push", When::now(), Push { number });
    }

    #[message]
    fn post_to_all(&mut self, numbers: Range<u32>, ctx: &mut Ctx<Self>) {
        for to in ids().map(|id| ctx.entity::<Self>("roll", id)).collect::<Vec<_>>() {
            numbers.clone().for_each(|number| ctx.post(&to, Push { number }));
        }
    }

    #[message]
    fn numbers(&self) -> Vec<u32> {
        self.numbers.clone()
    }
}

fn ids() -> impl Iterator<Item = String> {
    (10..22).map(|number| number.to_string())
}

async fn all_reach(rolls: &Entities<Roll>, numbers: Range<u32>) {
    join_all(ids().map(async |id| reaches(&mut rolls.subscribe(id, Numbers), numbers.clone().collect()).await)).await;
}

/// Splits the only family into four groups. Each load writes before, between and after the splits.
async fn split_under(cluster: &Cluster, loads: &[Load]) {
    for first in [Some(64), Some(96), Some(32), None] {
        for load in loads {
            let before = load.written();
            eventually(DEADLINE, "the load writes", || load.written() > before + 50).await;
        }
        if let Some(first) = first {
            cluster.split(1, first).await;
        }
    }
    assert_eq!(cluster.node(0).leaders().len(), 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_write_of_nodes_and_of_old_and_new_clients_applies_once() {
    let store = MemoryEntityStore::new();
    let mut cluster = Cluster::start_with(3, |config| one_group(config).entity_store("store", store.clone())).await;
    let stored = cluster.node(1).entities::<Account>("stored").stored_in("store").start().await.unwrap();
    let mut loads = vec![Load::start(&accounts(cluster.node(0)).await, 8), Load::start(&stored, 8)];
    let mut clients = Vec::new();
    for (name, level) in [("old", 0), ("new", 1)] {
        // With one shard, each session has requests for all groups.
        cluster.node(0).entities::<Account>(name).shards(1).start().await.unwrap();
        let client = Client::connect(settings(&cluster).level_newest(level)).await.unwrap();
        loads.push(Load::start(&client.entities(name).await.unwrap(), 8));
        clients.push(client);
    }
    split_under(&cluster, &loads).await;
    cluster.crash(2);
    for load in loads {
        let before = load.written();
        eventually(DEADLINE, "the load writes after the crash", || load.written() > before + 50).await;
        assert_eq!(load.finish().await.len(), 8);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_early_answer_is_lost() {
    let cluster = Cluster::start_with(3, one_group).await;
    let leader = cluster.node(cluster.leader_of(casty::GroupId(1), 0).await);
    for (_, node) in cluster.live() {
        node.entities::<Account>("account").acknowledge(Acknowledge::Leader).start().await.unwrap();
    }
    let early = leader.entities::<Account>("account").acknowledge(Acknowledge::Leader).start().await.unwrap();
    let loads = [Load::start(&early, 8)];
    split_under(&cluster, &loads).await;
    let [load] = loads;
    assert_eq!(load.finish().await.len(), 8);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_halves_keep_their_rows_on_disk_through_a_crash_of_all_nodes() {
    for size in [1, 3] {
        let folders = Folders::new(size);
        let mut cluster = Cluster::start_in_with(&folders, one_group).await;
        deposit(cluster.node(0), 100).await;
        let loads = [Load::start(&accounts(cluster.node(0)).await, 8)];
        split_under(&cluster, &loads).await;
        deposit(cluster.node(0), 100).await;
        let [load] = loads;
        let written = load.finish().await;
        (0..size).for_each(|number| cluster.crash(number));
        cluster.start_again(&folders, 0..size).await;
        assert_rounds(cluster.node(0), 100, 2).await;
        let accounts = accounts(cluster.node(0)).await;
        for (id, balance) in written {
            assert_eq!(accounts.ask(id, GetBalance).await, Ok(balance));
        }
        assert_eq!(accounts.ids("user-").try_collect::<Vec<_>>().await.unwrap().len(), 100, "each id is listed once");
    }
}

#[tokio::test(start_paused = true)]
async fn sends_and_posts_keep_their_order_and_keys_and_subscriptions_stay() {
    let cluster = Cluster::start_with(3, one_group).await;
    let rolls = cluster.entities::<Roll>("roll").await.remove(0);
    let direct = cluster.entities::<Roll>("direct").await.remove(1);
    let mut subscriptions: Vec<_> = ids().map(|id| direct.subscribe(id, Numbers)).collect();
    for (id, subscription) in ids().zip(&mut subscriptions) {
        assert_eq!(direct.keyed(id, "first").push(0).await, Ok(1));
        reaches(subscription, vec![0]).await;
    }
    let sender = rolls.entity("sender");
    for (round, first) in (0..).zip([64, 32, 96]) {
        let calls = async {
            for from in (round * 40..(round + 1) * 40).step_by(5) {
                let pushes = (from + 1..from + 6).flat_map(|number| ids().map(move |id| (id, number)));
                let lengths = join_all(pushes.map(|(id, number)| direct.ask(id, Push { number }).into_future()));
                let (lengths, posted) = tokio::join!(lengths, sender.post_to_all(from..from + 5));
                assert!(posted.is_ok() && lengths.iter().all(Result::is_ok), "{posted:?} {lengths:?}");
            }
        };
        tokio::join!(calls, cluster.split(1, first));
    }
    all_reach(&rolls, 0..120).await;
    for (id, subscription) in ids().zip(&mut subscriptions) {
        assert_eq!(direct.keyed(id, "first").push(0).await, Ok(1));
        reaches(subscription, (0..=120).collect()).await;
    }
    let listed: Vec<_> = direct.ids("").map_ok(|id| id.as_str().to_owned()).try_collect().await.unwrap();
    assert_eq!(listed, ids().collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_reminder_fires_once_although_both_halves_share_its_row() {
    let folders = Folders::new(1);
    let mut cluster = Cluster::start_in_with(&folders, |config| one_group(config).hold_reminders()).await;
    let rolls = cluster.entities::<Roll>("roll").await.remove(0);
    for id in ids() {
        rolls.entity(id).push_later(0).await.unwrap();
    }
    cluster.split(1, 64).await;
    cluster.stop().await;
    cluster.begin_restart(&folders, [0]).await;
    ready(cluster.node(0)).await;
    let rolls = cluster.entities::<Roll>("roll").await.remove(0);
    all_reach(&rolls, 0..1).await;
    cluster.split(1, 32).await;
    for id in ids() {
        rolls.entity(id).push_later(1).await.unwrap();
    }
    all_reach(&rolls, 0..2).await;
}
