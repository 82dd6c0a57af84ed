//! Callers with more sessions than a group can keep. A session belongs to a caller, an entity type and a shard.

use std::collections::BTreeMap;
use std::time::Duration;

use casty::GroupId;
use casty::cluster::{Client, Entities, Kind, Node};
use casty::cluster::{SLOTS, shard_of};
use casty_tests::bank::{Account, Deposit, GetBalance};
use casty_tests::cluster::{Cluster, DEADLINE, Folders, config, node, ready};
use casty_tests::fixtures::unpack;
use futures_util::{StreamExt, stream};
use tempfile::TempDir;
use tokio::time::sleep;

use crate::clients::support::{client, settings};

/// Routers end their unused sessions within this time, and the group forgets them.
const ENDED: Duration = Duration::from_secs(4);

/// Starts a type with the most shards, and returns one id of each.
async fn one_id_of_each_shard(node: &Node) -> Vec<String> {
    node.entities::<Account>("account").shards(SLOTS).start().await.unwrap();
    let ids = (0..100_000).map(|id| id.to_string());
    let by_shard: BTreeMap<_, _> = ids.map(|id| (shard_of(&id, SLOTS), id)).collect();
    assert_eq!(by_shard.len(), SLOTS as usize);
    by_shard.into_values().collect()
}

/// Deposits 1 into each account, and asserts its new balance.
async fn deposit(accounts: &Entities<Account>, ids: &[String], balance: u64) {
    let deposit = async |id: &String| {
        assert_eq!(accounts.ask(id.as_str(), Deposit { amount: 1 }).await, Ok(balance), "account {id}");
    };
    stream::iter(ids).for_each_concurrent(1_024, deposit).await;
}

async fn state_bytes(node: &Node) -> u64 {
    let folder = TempDir::new().unwrap();
    let (bytes, last) = std::sync::mpsc::channel();
    let backup = node.backup_cluster(folder.path().join("backup"));
    backup.on_progress(move |progress| bytes.send(progress.bytes).unwrap()).await.unwrap();
    last.try_iter().last().unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_full_group_serves_further_callers() {
    let cluster = Cluster::start_paused(1, |config| config.groups(1)).await;
    let ids = one_id_of_each_shard(cluster.node(0)).await;
    let mut clients = Vec::new();
    for _ in 0..17 {
        clients.push(Client::connect(settings(&cluster).ask_timeout(Duration::from_secs(5))).await.unwrap());
    }
    // Sixteen clients fill the group.
    for (balance, client) in (1..).zip(&clients) {
        deposit(&client.entities("account").await.unwrap(), &ids, balance).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_shuts_down_leaves_no_sessions() {
    let cluster = Cluster::start_paused(1, |config| config.groups(1)).await;
    let ids = one_id_of_each_shard(cluster.node(0)).await;
    let client = client(&cluster).await;
    deposit(&client.entities("account").await.unwrap(), &ids, 1).await;
    let with_sessions = state_bytes(cluster.node(0)).await;
    client.shutdown().await;
    sleep(ENDED).await;
    assert!(state_bytes(cluster.node(0)).await < with_sessions - 10 * ids.len() as u64);
}

#[tokio::test(start_paused = true)]
async fn a_later_leader_and_both_halves_of_a_split_forget_sessions_and_apply_each_request_once() {
    let mut cluster = Cluster::start_paused(3, |config| config.groups(1).ask_timeout(DEADLINE)).await;
    let ids = one_id_of_each_shard(cluster.node(0)).await;
    let leader = cluster.leader_of(GroupId(1), 0).await;
    let other = cluster.other_than(&[leader]);
    // A client of 0.1.1 ends no sessions.
    let earlier = Client::connect(settings(&cluster).level_newest(1)).await.unwrap();
    let of_earlier = earlier.entities("account").await.unwrap();
    let own = ["own".to_owned()];
    deposit(&of_earlier, &own, 1).await;
    let client = client(&cluster).await;
    let accounts = client.entities("account").await.unwrap();
    deposit(&accounts, &ids, 1).await;
    let with_sessions = state_bytes(cluster.node(other)).await;
    cluster.split(1, 64).await;
    sleep(ENDED).await;
    assert!(state_bytes(cluster.node(other)).await < with_sessions, "both halves had all sessions");

    // The next leader gets requests that are recorded, while the sessions around them end.
    let (repeated, ending) = ids.split_at(100);
    let leader = cluster.leader_of(GroupId(1), other).await;
    let other = cluster.other_than(&[leader]);
    let of_node = cluster.node(other).entities("account").shards(SLOTS).start().await.unwrap();
    // Two such clients keep both halves crowded.
    let another = Client::connect(settings(&cluster).level_newest(1)).await.unwrap();
    deposit(&of_earlier, ending, 2).await;
    deposit(&another.entities("account").await.unwrap(), ending, 3).await;
    deposit(&of_node, ending, 4).await;
    cluster.hold(leader, other, Kind::REPLY);
    let lose_replies = async {
        sleep(ENDED).await;
        assert!(cluster.network.has_held(leader, &cluster.node(other).address(), Kind::REPLY));
        cluster.crash(leader);
    };
    tokio::join!(deposit(&of_node, repeated, 2), lose_replies);
    deposit(&accounts, repeated, 3).await;
    deposit(&of_earlier, &own, 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_that_ends_sessions_is_read() {
    let folders = Folders::new(1);
    unpack("3e5f8880/sessions.redb", &folders.path(0).join("casty.redb"));
    let node = node(config(1, 1).data_dir(folders.path(0))).await;
    ready(&node).await;
    assert_eq!(node.level(), 2);
    let accounts = node.entities::<Account>("account").shards(SLOTS).start().await.unwrap();
    assert_eq!(accounts.ask("alice", GetBalance).await, Ok(5));
}
