//! Tests clusters that are restored from a backup that is older than their database.

use std::path::Path;

use casty::admin::recover;
use casty_tests::bank::*;
use casty_tests::cluster::{config, node, ready};
use tempfile::TempDir;

use crate::support::{LEDGER, Store};

/// Starts a node in a folder, deposits 5 in each account, and stops it. Returns the balances, and the terms of the groups.
async fn deposit(folder: &Path, store: &Store) -> (Vec<u64>, Vec<u64>) {
    let node = node(config(1, 1).data_dir(folder).entity_store(LEDGER, store.clone())).await;
    ready(&node).await;
    let accounts = node.entities::<Account>("account").stored_in(LEDGER).start().await.unwrap();
    let mut balances = Vec::new();
    for user in 0..10 {
        balances.push(accounts.ask(format!("user-{user}"), Deposit { amount: 5 }).await.unwrap());
    }
    let terms = node.groups().iter().map(|(_, status)| status.term).collect();
    node.shutdown().await;
    (balances, terms)
}

async fn requests_and_terms_after_each_restore_are_new(store: Store) {
    let folder = TempDir::new().unwrap();
    let [data, backup] = ["data", "backup"].map(|name| folder.path().join(name));
    let first = node(config(1, 1).data_dir(&data).entity_store(LEDGER, store.clone())).await;
    ready(&first).await;
    first.backup(&backup).await.unwrap();
    first.shutdown().await;
    let (_, mut before) = deposit(&data, &store).await;
    for balance in [10, 15] {
        let restored = folder.path().join(format!("restored-{balance}"));
        recover([backup.clone()], &restored).await.unwrap();
        let (balances, terms) = deposit(&restored, &store).await;
        assert_eq!(balances, [balance; 10]);
        assert!(terms.iter().min() > before.iter().max(), "{terms:?} after {before:?}");
        before = terms;
    }
}

on_each_store!(requests_and_terms_after_each_restore_are_new);
