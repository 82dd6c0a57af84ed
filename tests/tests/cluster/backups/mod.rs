//! Tests of backups of the whole cluster.

mod folders;
mod interruptions;
mod restoring;

use std::path::Path;

use casty::admin::recover;
use casty::cluster::{Entities, Node, NodeConfig};
use casty_tests::bank::{Account, GetBalance};
use casty_tests::cluster::{DEADLINE, insecure, node, ready};
use tempfile::TempDir;

use crate::support::accounts;

async fn balance(accounts: &Entities<Account>, id: &str) -> u64 {
    accounts.entity(id).balance(GetBalance).await.unwrap()
}

fn config_in(id: &str, folder: &Path) -> NodeConfig {
    insecure("127.0.0.1:0").node_id(id).data_dir(folder).ask_timeout(DEADLINE)
}

async fn started(config: NodeConfig) -> Node {
    let node = node(config).await;
    ready(&node).await;
    node
}

/// Restores a backup, and returns the only node of the new cluster with its folder.
async fn restored(backup: &Path) -> (Node, TempDir) {
    let into = TempDir::new().unwrap();
    let recovery = recover([backup.to_owned()], into.path()).await.unwrap();
    assert!(recovery.groups.iter().all(|group| group.complete), "{recovery}");
    assert!(recovery.to_string().ends_with("all groups are of the same moment\n"), "{recovery}");
    (started(config_in(recovery.node.as_str(), into.path())).await, into)
}
