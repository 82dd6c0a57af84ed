//! The errors of a start show their sentence when `main` returns them, which prints them with `Debug`.

use casty::cluster::{Client, ClientConfig, NotReady};
use casty::prelude::*;
use casty_tests::bank::Account;
use casty_tests::cluster::{Cluster, config};

#[tokio::test(start_paused = true)]
async fn main_prints_the_remedy_for_a_node_a_client_and_an_entity_type() {
    let cluster = Cluster::start_paused(1, |config| config).await;
    let hasty = config(2, 1).election_timeout(std::time::Duration::ZERO);

    let errors: [(BoxError, &str); 4] = [
        (Node::start(hasty).await.unwrap_err().into(), "the node cannot start"),
        (NotReady::Superseded.into(), "give every node its own `node_id`"),
        (Client::connect(ClientConfig::new([""; 0])).await.unwrap_err().into(), "the client cannot connect"),
        (cluster.node(0).entities::<Account>("account").shards(0).start().await.unwrap_err().into(), "use 1 to"),
    ];

    for (error, sentence) in errors {
        assert!(format!("{error:?}").contains(sentence), "{error:?}");
    }
}
