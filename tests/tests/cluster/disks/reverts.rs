//! A node whose folder goes back to an earlier copy. It has the incarnation and the count of restarts of an earlier process.

use casty::AskError;
use casty::prelude::*;
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, Folders, ready};
use casty_tests::damage::copy_folder;
use futures_util::future::try_join_all;

use super::restarts::Tally;
use crate::support::accounts;

const REVERTED: usize = 2;

/// A cluster with an earlier copy of one node's folder.
struct CopiedCluster {
    cluster: Cluster,
    folders: Folders,
    copy: Folders,
}

impl CopiedCluster {
    /// The cluster stays at level 4, which does not refuse an old folder.
    fn settings(config: NodeConfig) -> NodeConfig {
        config.level_max(4)
    }

    async fn start() -> Self {
        let folders = Folders::new(3);
        let mut cluster = Cluster::start_in_with(&folders, Self::settings).await;
        cluster.replicated(3).await;
        cluster.take(REVERTED).shutdown().await;

        let copy = Folders::new(1);
        copy_folder(folders.path(REVERTED), copy.path(0));
        let mut copied = Self { cluster, folders, copy };
        copied.restart().await;
        copied
    }

    async fn restart(&mut self) {
        self.cluster.begin_restart_with(&self.folders, [REVERTED], Self::settings).await;
        ready(self.cluster.node(REVERTED)).await;
    }

    async fn revert(&mut self) {
        self.cluster.quiet().await;
        self.cluster.take(REVERTED).shutdown().await;
        self.restart_from_copy().await;
    }

    async fn restart_from_copy(&mut self) {
        // A crashed node may still write to its folder for a moment.
        self.folders.swap(REVERTED, &mut self.copy);
        self.restart().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reverted_node_gets_no_replies_of_an_earlier_process() {
    let mut copied = CopiedCluster::start().await;
    copied.cluster.entities::<Account>("account").await;
    for (prefix, amount) in [("before", 5_000), ("after", 7)] {
        let accounts = accounts(copied.cluster.node(REVERTED)).await;
        let deposit = async |user| accounts.ask(format!("{prefix}-{user}"), Deposit { amount }).await;
        assert_eq!(try_join_all((0..100).map(deposit)).await, Ok(vec![amount; 100]));
        if prefix == "before" {
            copied.revert().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_commands_of_a_reverted_node_are_no_duplicates() {
    let mut copied = CopiedCluster::start().await;
    let starts = copied.cluster.live().map(|(_, node)| async { node.replicate("tally", Tally::default()).await });
    let mut tallies = try_join_all(starts).await.unwrap();
    assert_eq!(tallies.remove(REVERTED).apply(5_000_u64).await, Ok(5_000));
    copied.revert().await;

    let tally = copied.cluster.node(REVERTED).replicate("tally", Tally::default()).await.unwrap();
    assert_eq!(tally.apply(7_u64).await, Ok(5_007));
}

struct Desk;

#[actor(name = "reverts.Desk")]
impl Desk {
    #[message]
    fn is_open(&self) -> bool {
        true
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reverted_node_frees_the_names_of_an_earlier_process_and_gets_no_messages_for_its_actors() {
    let mut copied = CopiedCluster::start().await;
    let _earlier = copied.cluster.node(REVERTED).spawn(Desk).named("first").await.unwrap();
    let first: ActorRef<Desk> = copied.cluster.node(0).lookup("first").await.unwrap();
    let _earlier = copied.cluster.node(REVERTED).spawn(Desk).named("second").await.unwrap();
    copied.cluster.crash(REVERTED);
    copied.restart_from_copy().await;

    let _again = copied.cluster.node(REVERTED).spawn(Desk).named("second").await.unwrap();
    let answer = first.is_open().await;
    assert!(matches!(answer, Err(AskError::Stopped | AskError::Unavailable { .. })), "{answer:?}");
}
