//! Nodes whose data is larger than their memory budget.

use casty::data::Map;
use casty::prelude::*;
use casty_tests::cluster::{Cluster, Folders, config, ready, steady};
use futures_util::future::try_join_all;

#[persistent(maps(pages))]
struct Book {
    pages: Map<u64, String>,
}

#[actor(name = "budget.Book")]
impl Book {
    fn new(_: EntityId) -> Self {
        Self { pages: Map::new() }
    }

    #[message]
    fn add_page(&mut self, bytes: usize) {
        self.pages.push("x".repeat(bytes));
    }

    #[message]
    fn count_bytes(&self) -> usize {
        self.pages.iter().map(|(_, page)| page.len()).sum()
    }
}

fn small(config: NodeConfig) -> NodeConfig {
    steady(config).groups(6).memory_budget(8 << 20)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_catches_up_from_entries_that_have_left_the_memory() {
    let folders = Folders::new(3);
    let mut cluster = Cluster::start_in_with(&folders, small).await;
    let books = cluster.entities::<Book>("book").await.swap_remove(0);
    cluster.take(2).shutdown().await;
    let books: Vec<_> = (0..30).map(|number| books.entity(number.to_string())).collect();
    for _ in 0..8 {
        try_join_all(books.iter().map(|book| book.add_page(50_000).into_future())).await.unwrap();
    }
    cluster.begin_restart_with(&folders, [2], small).await;
    ready(cluster.node(2)).await;
    cluster.entities::<Book>("book").await;
    cluster.quiet().await;
    assert!(cluster.node(2).groups().iter().all(|(_, status)| status.purged.is_none()), "it has needed no snapshot");
    cluster.take(1).shutdown().await;
    for book in books {
        assert_eq!(book.count_bytes().await, Ok(400_000));
    }
}

#[tokio::test]
async fn a_budget_that_lacks_its_unit_is_refused() {
    let error = Node::start(config(1, 1).memory_budget(512)).await.unwrap_err().to_string();
    assert!(error.contains("512 bytes are too few: set 8MiB or more"), "{error}");
}
