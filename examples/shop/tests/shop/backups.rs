//! The shop on five nodes, which is backed up while visitors use it.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use casty::admin::recover_as;
use casty::prelude::*;
use futures_util::FutureExt;
use futures_util::future::join_all;
use parking_lot::Mutex;
use shop::order::Offer;
use shop::provider::Provider;
use shop::{Refused, Shop};
use tokio::sync::{RwLock, watch};
use tokio::time::{interval, timeout};

use crate::audit::audit;
use crate::visitor::{PRICE, SEATS, SHOW, TOP_UP, visit};

const PATIENCE: Duration = Duration::from_secs(60);

/// The customer who is erased before the backups. The id stays in the keys of their requests for a day.
const ERASED: &str = "erased";
const ERASED_EMAIL: &str = "forget-me@example.org";

/// The transfers of a provider, by their keys. It makes none while the lock is held for writing.
type Bank = Arc<RwLock<Mutex<BTreeMap<String, i64>>>>;

fn config(id: &str, folder: &Path, bank: &Bank) -> NodeConfig {
    let bank = bank.clone();
    let provider = Provider::new(move |key, cents| {
        let (bank, key) = (bank.clone(), key.to_owned());
        async move { Ok(bank.read().await.lock().insert(key, cents)).map(|_| true) }.boxed()
    });
    NodeConfig::new("127.0.0.1:0").tls(Tls::insecure()).node_id(id).data_dir(folder).provide(provider)
}

async fn open(node: &Node) -> Shop {
    timeout(PATIENCE, node.ready()).await.unwrap().unwrap();
    Shop::start(node).await.unwrap()
}

async fn register_and_erase(shop: &Shop) {
    let mut looks = interval(Duration::from_millis(20));
    shop.register("register", ERASED, ERASED_EMAIL).await.unwrap();
    shop.customers.keyed(ERASED, "top up").top_up(TOP_UP).await.unwrap();
    while shop.customers.entity(ERASED).erase_all().await == Err(AskError::Handler(Refused::Busy)) {
        looks.tick().await;
    }
    while shop.emails.entity(ERASED_EMAIL).get_owner().await != Ok(None) {
        looks.tick().await;
    }
}

/// Restores a backup beside the original. `transfers` are those that the provider had made by then. Returns the number of sold seats.
async fn restore(backup: &Path, transfers: BTreeMap<String, i64>) -> usize {
    let data = fs::read(backup.join("cluster.redb")).unwrap();
    let data = String::from_utf8_lossy(&data);
    assert!(data.contains("@example.org") && !data.contains(ERASED_EMAIL), "the file has the erased address");
    let (into, bank) = (tempfile::tempdir().unwrap(), Bank::new(RwLock::new(Mutex::new(transfers))));
    let recovery = recover_as([backup.to_owned()], into.path(), "copy").await.unwrap();
    assert!(recovery.groups.len() == 6 && recovery.groups.iter().all(|group| group.complete), "{recovery}");
    let node = Node::start(config(recovery.node.as_str(), into.path(), &bank).cluster_name("copy")).await.unwrap();
    let shop = open(&node).await;
    assert_eq!(shop.customers.entity(ERASED).get_profile().await, Err(AskError::Handler(Refused::NotFound)));
    let bank = bank.read().await;
    let sold = audit(&shop, || bank.lock().clone().into_iter().collect(), PATIENCE).await.unwrap();
    node.shutdown().await;
    sold
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_backup_of_five_busy_nodes_adds_up_and_lacks_an_erased_customer() {
    let (folder, bank, mut nodes) = (tempfile::tempdir().unwrap(), Bank::default(), Vec::<Node>::new());
    for id in (0..5).map(|number| format!("node-{number}")) {
        let seed = nodes.first().map_or("127.0.0.1:1".to_owned(), Node::address);
        let config = config(&id, &folder.path().join(&id), &bank).expected_size(5).seeds([seed]);
        // All nodes share two threads.
        nodes.push(Node::start(config.election_timeout(Duration::from_secs(3))).await.unwrap());
    }
    let shops = join_all(nodes.iter().map(open)).await;
    timeout(PATIENCE, register_and_erase(&shops[0])).await.unwrap();
    // The visitors of a busy machine need longer holds than those with which they would create the show.
    let offer = Offer { cents: PRICE, lasts: Duration::from_secs(3) };
    shops[0].shows.keyed(SHOW, "create").create(SEATS, offer).await.unwrap();

    let (visits, ended) = (watch::Sender::new(0_u64), watch::Sender::new(false));
    let visitors = join_all((0..5_u64).map(async |visitor| {
        for number in (0..).take_while(|_| !*ended.borrow()) {
            let dice = (5 * number + visitor + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 16;
            visit(&shops[visitor as usize], &format!("visitor-{visitor}-{number}"), dice).await;
            visits.send_modify(|visits| *visits += 1);
        }
    }));
    let backups = async {
        let (mut backups, mut visited) = (Vec::new(), visits.subscribe());
        while !shops[0].shows.entity(SHOW).count_seats().await.is_ok_and(|seats| seats.sold > 0) {
            assert!(*visited.borrow() < 200, "no visitor has bought a seat");
            visited.changed().await.unwrap();
        }
        for (number, node) in nodes.iter().take(2).enumerate() {
            let before = *visits.borrow();
            drop(visited.wait_for(|visits| *visits >= before + 3).await);
            // The provider waits meanwhile, so that the audit knows which transfers were made before the moment of the backup.
            let (bank, path) = (bank.write().await, folder.path().join(format!("backup-{number}")));
            node.backup_cluster(&path).await.unwrap();
            backups.push((path, bank.lock().clone()));
        }
        ended.send_replace(true);
        backups
    };
    let (_, backups) = tokio::join!(visitors, backups);
    drop((shops, nodes));
    let sold = join_all(backups.into_iter().map(async |(path, transfers)| restore(&path, transfers).await)).await;
    assert!(sold.iter().all(|seats| *seats > 0), "{sold:?}");
}
