//! Large messages must not delay consensus.

use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE};
use futures_util::future::join_all;
use tokio::time::timeout;

/// The size of each message.
const MESSAGE_BYTES: usize = 1 << 20;

/// The number of messages from each node. Each of the three nodes sends 64 MiB.
const MESSAGES: usize = 64;

/// The speed of each connection. It is so slow that a message that had to wait for all others would wait for seconds.
const BYTES_A_SECOND: usize = 16 << 20;

/// Receives large messages, and keeps only their total length.
#[persistent]
struct Sink {
    bytes: u64,
}

#[actor(name = "sharding.Sink")]
impl Sink {
    fn new(_: EntityId) -> Self {
        Self { bytes: 0 }
    }

    #[message]
    fn pour(&mut self, much: String) -> u64 {
        self.bytes += much.len() as u64;
        self.bytes
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sixty_four_mib_of_messages_from_each_node_cause_no_election() {
    let cluster = Cluster::start(3).await;
    let sinks = cluster.entities::<Sink>("sink").await;
    cluster.quiet().await;
    let before = cluster.terms();
    cluster.network.slow_down(BYTES_A_SECOND);
    let leaders = cluster.node(0).leaders();
    let much = "x".repeat(MESSAGE_BYTES);
    let pouring = sinks.iter().enumerate().flat_map(|(node, sinks)| {
        let much = &much;
        (0..MESSAGES).map(move |n| {
            let sink = sinks.entity(format!("{node}-{n}"));
            async move { sink.pour(much.clone()).timeout(DEADLINE).await }
        })
    });
    let poured = timeout(DEADLINE, join_all(pouring)).await.unwrap();
    assert!(poured.iter().all(|answer| *answer == Ok(MESSAGE_BYTES as u64)), "{poured:?}");
    assert_eq!(cluster.terms(), before);
    assert_eq!(cluster.node(0).leaders(), leaders);
}
