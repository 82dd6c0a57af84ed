//! Clients whose cluster ends and is founded again, by nodes without a `data_dir`.

use casty::AskError;
use casty::cluster::{Client, ClientConfig, ClientEnded, FindError, Node, NodeConfig, Tls};
use casty_tests::cluster::{DEADLINE, insecure, node, ready};
use tokio::time::{Instant, timeout};

use super::support::Counter;

const SECRET: &str = "what only friends know";

/// Starts a cluster of one node.
async fn found(config: NodeConfig) -> Node {
    let node = node(config.node_id("only")).await;
    ready(&node).await;
    node.entities::<Counter>("counter").start().await.unwrap();
    node
}

async fn connect(address: &str) -> Client {
    let config = ClientConfig::new([address]).tls(Tls::insecure()).secret(SECRET);
    Client::connect(config.connect_timeout(DEADLINE)).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_joins_the_new_cluster_of_its_nodes() {
    let first = found(insecure("127.0.0.1:0").secret(SECRET)).await;
    let address = first.address();
    let client = connect(&address).await;
    let counter = client.entities::<Counter>("counter").await.unwrap().entity("a");
    assert_eq!((counter.next().await, counter.next().await), (Ok(1), Ok(2)));
    first.shutdown().await;
    drop(first);
    let _second = found(insecure(&address).secret(SECRET)).await;
    let begun = Instant::now();
    let counted = loop {
        match counter.next().await {
            Err(AskError::Unavailable { .. } | AskError::Unknown { .. }) if begun.elapsed() < DEADLINE => {}
            counted => break counted,
        }
    };
    assert_eq!(counted, Ok(1), "the new cluster has no state of the one before");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_call_after_a_long_outage_is_answered_by_the_new_cluster() {
    let first = found(insecure("127.0.0.1:0").secret(SECRET)).await;
    let address = first.address();
    let client = connect(&address).await;
    let counter = client.entities::<Counter>("counter").await.unwrap().entity("a");
    assert_eq!(counter.next().await, Ok(1));
    first.shutdown().await;
    drop(first);
    // A look-up waits for a node for longer than the client waits for leaders and for its own cluster.
    assert!(matches!(client.entities::<Counter>("counter").await, Err(FindError::Unreachable { .. })));
    let _second = found(insecure(&address).secret(SECRET)).await;
    assert_eq!(counter.next().await, Ok(1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_ends_when_its_secret_is_refused_for_good() {
    let first = found(insecure("127.0.0.1:0").secret(SECRET)).await;
    let address = first.address();
    let client = connect(&address).await;
    let counter = client.entities::<Counter>("counter").await.unwrap().entity("a");
    assert!(timeout(std::time::Duration::ZERO, client.ended()).await.is_err());
    first.shutdown().await;
    drop(first);
    let _second = found(insecure(&address).secret("what they have agreed on since")).await;
    let ended = timeout(DEADLINE, client.ended()).await.unwrap();
    assert!(matches!(&ended, ClientEnded::Refused { why } if why.contains("same secret")), "{ended}");
    let refused = counter.next().await.unwrap_err();
    assert!(matches!(&refused, AskError::Unavailable { reason } if reason.contains("same secret")), "{refused}");
}
