//! Maps and indexes through splits, failovers, backups and restarts, and from a client.

use std::time::Duration;

use casty::admin::recover;
use casty::cluster::{Client, ClientConfig, Node, Tls};
use casty::durable::ScanError;
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, insecure, node, ready};
use tempfile::TempDir;

use crate::library::*;

const ORDERS: u64 = 60;
const LEDGERS: usize = 12;

async fn types(node: &Node) -> (Entities<Order>, Entities<Ledger>) {
    (node.entities("order").start().await.unwrap(), node.entities("ledger").start().await.unwrap())
}

/// Places orders, and books 300 lines in each ledger after 300 that are dropped.
async fn fill(cluster: &Cluster) {
    let orders = cluster.entities::<Order>("order").await.remove(0);
    let ledgers = cluster.entities::<Ledger>("ledger").await.remove(0);
    place(&orders, 0..ORDERS).await;
    for number in 0..LEDGERS {
        let ledger = ledgers.entity(number.to_string());
        ledger.book(0..300, End::Well).await.unwrap();
        ledger.close().await.unwrap();
        ledger.book(1..301, End::Well).await.unwrap();
    }
}

async fn check((orders, ledgers): (Entities<Order>, Entities<Ledger>)) {
    assert_eq!(numbers(&orders.index(Order::BY_STATUS).all().await.unwrap()), (0..ORDERS).collect::<Vec<_>>());
    assert_eq!(ledgers.index(Ledger::BY_LENGTH).at(300).count().await, Ok(LEDGERS));
    for number in 0..LEDGERS {
        assert_eq!(ledgers.entity(number.to_string()).totals().await, Ok((45_150, 300, 45_150)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_look_up_that_has_begun_goes_on_through_splits_and_a_failover() {
    let mut cluster = Cluster::start_paused(3, |config| config).await;
    fill(&cluster).await;
    cluster.replicated(3).await;
    let (orders, _) = types(cluster.node(1)).await;
    // Each group has more than its first page.
    place(&orders, ORDERS..1_200).await;
    let mut look_up = orders.index(Order::BY_STATUS).rev();
    let first = look_up.next().await.unwrap().unwrap();
    cluster.split(1, 64).await;
    cluster.split(2, 32).await;
    cluster.crash(0);
    let rest = look_up.all().await.unwrap();
    assert_eq!(numbers(&[vec![first], rest].concat()), (0..1_200).rev().collect::<Vec<_>>());
    for number in ORDERS..1_200 {
        orders.entity(order_id(number)).cancel().await.unwrap();
    }
    check(types(cluster.node(2)).await).await;
    swept(cluster.node(2), LEDGERS * 300).await;
}

#[tokio::test(start_paused = true)]
async fn a_look_up_without_a_leader_fails_instead_of_returning_a_part() {
    let mut cluster = Cluster::start_paused(3, |config| config.ask_timeout(Duration::from_secs(2))).await;
    let orders = cluster.entities::<Order>("order").await.remove(0);
    place(&orders, 0..ORDERS).await;
    cluster.crash(1);
    cluster.crash(2);
    let mut look_up = orders.index(Order::BY_STATUS);
    assert!(matches!(look_up.next().await, Some(Err(ScanError::Unavailable { .. }))));
    assert!(look_up.next().await.is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disks_and_a_backup_have_them_and_a_client_reads_them() {
    let folders = Folders::new(3);
    let mut cluster = Cluster::start_in(&folders).await;
    fill(&cluster).await;
    cluster.split(1, 64).await;
    let backup = TempDir::new().unwrap();
    cluster.node(1).backup_cluster(backup.path()).await.unwrap();
    cluster.stop().await;
    cluster.start_again(&folders, 0..3).await;
    cluster.entities::<Order>("order").await;
    cluster.entities::<Ledger>("ledger").await;
    let config = ClientConfig::new([cluster.node(1).address()]).tls(Tls::insecure()).ask_timeout(DEADLINE);
    let client = Client::connect(config).await.unwrap();
    check((client.entities("order").await.unwrap(), client.entities("ledger").await.unwrap())).await;

    let into = TempDir::new().unwrap();
    let recovery = recover([backup.path().to_owned()], into.path()).await.unwrap();
    let config = insecure("127.0.0.1:0").node_id(recovery.node.as_str()).data_dir(into.path()).ask_timeout(DEADLINE);
    let restored = node(config).await;
    ready(&restored).await;
    check(types(&restored).await).await;
    swept(&restored, LEDGERS * 300).await;
}
