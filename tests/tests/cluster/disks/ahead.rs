//! Nodes without a vote that have applied entries which the voters then lose.

use std::fs;

use casty::cluster::{Durability, Node, NodeConfig};
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, config, eventually, node, ready};

use crate::machines::store::{Names, names, put};

pub(super) fn journaled(config: NodeConfig) -> NodeConfig {
    casty_tests::cluster::steady(config).durability(Durability::balanced())
}

/// Copies the folders as a loss of power at this moment would leave them.
pub(super) fn as_after_a_blackout(folders: &Folders) -> Folders {
    let copies = Folders::new(folders.len());
    for number in 0..folders.len() {
        for file in ["casty.redb", "casty.journal"] {
            fs::copy(folders.path(number).join(file), copies.path(number).join(file)).unwrap();
        }
        fs::write(copies.path(number).join("unsynced"), "journal an earlier start of the machine").unwrap();
    }
    copies
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_observer_that_is_ahead_of_a_sole_voter_gets_its_history_and_serves_again() {
    let (folders, mut cluster) = (Folders::new(1), Cluster::empty().await);
    cluster.add(node(journaled(config(1, 1).data_dir(folders.path(0)))).await);
    cluster.add(node(journaled(config(2, 1).seeds([cluster.node(0).address()]).observer())).await);
    ready(cluster.node(1)).await;
    let [voter, observer] = names(&cluster, &[0, 1]).await.try_into().unwrap();
    let mut leadership = observer.leadership();
    put(&voter, "kept").await.unwrap();
    cluster.quiet_for_copies(&folders).await;
    let copies = as_after_a_blackout(&folders);
    // The declaration of the type puts the observer ahead in the meta group too.
    let accounts = cluster.entities::<Account>("account").await.remove(1);
    for lost in 0..5 {
        put(&voter, format!("lost-{lost}")).await.unwrap();
    }
    assert_eq!(observer.read(|names| names.0.len()).await, Ok(6));
    cluster.quiet().await;
    cluster.crash(0);

    let seeds = [cluster.node(1).address()];
    let again: Node = node(journaled(config(1, 1).seeds(seeds).data_dir(copies.path(0)))).await;
    let voter = again.replicate("names", Names::default()).await.unwrap();
    put(&voter, "new").await.unwrap();
    assert_eq!(observer.read(|names| names.0.join(" ")).await.as_deref(), Ok("kept new"));
    assert_eq!(put(&observer, "newer").await, Ok(3));
    assert!(leadership.has_changed().is_ok() && leadership.borrow_and_update().leader.is_some());
    again.entities::<Account>("account").start().await.unwrap();
    assert_eq!(accounts.ask("alice", Deposit { amount: 5 }).await, Ok(5));
    let applied = |node: &Node| node.groups().first().map(|(group, status)| (*group, status.term, status.applied));
    eventually(DEADLINE, "the observer follows the meta group", || applied(cluster.node(1)) == applied(&again)).await;
    ready(cluster.node(1)).await;
}
