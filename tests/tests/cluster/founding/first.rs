//! The sole founder of a cluster that has grown restarts, and has no seeds.

use std::net::TcpListener;
use std::time::Duration;

use casty::cluster::{Node, NodeConfig};
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, config, eventually, insecure, node, ready};
use tokio::time::timeout;

/// How long a test checks that a node founds no cluster. It would do so after 1.5 seconds.
const WATCHED: Duration = Duration::from_secs(3);

/// Returns the settings of a first node with a fixed port. No other test listens on its address, so the port stays free.
fn first(host: &str) -> NodeConfig {
    let free =
        TcpListener::bind((host, 0)).or_else(|_| TcpListener::bind("127.0.0.1:0")).unwrap().local_addr().unwrap();
    insecure(&free.to_string()).node_id("node-1").ask_timeout(DEADLINE)
}

async fn grown(first: NodeConfig) -> Cluster {
    let mut cluster = Cluster::empty().await;
    cluster.add(node(first).await);
    for number in [2, 3] {
        cluster.add(node(config(number, 1).seeds([cluster.node(0).address()])).await);
        ready(cluster.node(number - 1)).await;
    }
    cluster.replicated(3).await;
    let accounts = cluster.entities::<Account>("account").await;
    assert_eq!(accounts[1].ask("alice", Deposit { amount: 5 }).await, Ok(5));
    cluster
}

async fn assert_has_joined(node: &Node) {
    ready(node).await;
    let accounts = node.entities::<Account>("account").start().await.unwrap();
    assert_eq!(accounts.ask("alice", GetBalance).await, Ok(5));
}

#[tokio::test(start_paused = true)]
async fn a_founder_in_memory_joins_the_members_that_dial_it() {
    let first = first("127.0.42.1");
    let mut cluster = grown(first.clone()).await;
    cluster.take(0).shutdown().await;
    eventually(DEADLINE, "the founder is gone", || cluster.node(1).members().len() == 2).await;
    // By then, the members dial only once a second.
    timeout(WATCHED, cluster.node(1).ended()).await.expect_err("the members continue");
    assert_has_joined(&node(first).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_founder_whose_folder_had_other_members_founds_nothing() {
    let (folders, seeds) = (Folders::new(1), |cluster: &Cluster| [cluster.node(1).address()]);
    let mut cluster = grown(first("127.0.42.2").data_dir(folders.path(0))).await;
    cluster.take(0).leave().await.unwrap();
    let elsewhere = config(1, 1).data_dir(folders.path(0));
    for _ in 0..2 {
        let alone = node(elsewhere.clone()).await;
        timeout(WATCHED, alone.ready()).await.expect_err("the node waits for its cluster");
        alone.shutdown().await;
    }
    assert_has_joined(&node(elsewhere.seeds(seeds(&cluster))).await).await;
}
