//! Tests messages with attributes of serde that the format between nodes does not support.

use casty::prelude::*;
use casty_tests::cluster::Cluster;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
#[serde(tag = "type")]
enum Payment {
    Card { number: u64 },
}

#[derive(Serialize, Deserialize)]
struct Sum {
    cents: u64,
}

#[derive(Serialize, Deserialize)]
struct Receipt {
    #[serde(flatten)]
    sum: Sum,
}

#[message]
struct Pay(Payment);

#[message]
struct Refund(Receipt);

#[persistent]
struct Till;

#[actor(name = "formats.Till")]
impl Till {
    fn new(_: EntityId) -> Self {
        Self
    }

    #[handler]
    fn pay(&mut self, _: Pay) {}

    #[handler]
    fn refund(&mut self, _: Refund) {}
}

#[tokio::test(start_paused = true)]
async fn a_message_that_the_format_does_not_support_is_refused_unless_it_stays_on_its_node() {
    let cluster = Cluster::start(2).await;
    let pay = || Pay(Payment::Card { number: 1 });
    let local = cluster.node(0).spawn(Till).named("till").await.unwrap();
    assert_eq!(local.ask(pay()).await, Ok(()));

    let remote = cluster.node(1).lookup::<Till>("till").await.unwrap();
    let entity = cluster.entities::<Till>("tills").await[0].entity("first");
    let refund = Refund(Receipt { sum: Sum { cents: 1 } });
    for asked in [remote.ask(pay()).await, remote.ask(refund).await, entity.ask(pay()).await] {
        assert!(matches!(asked, Err(AskError::UnsupportedFormat { .. })), "{asked:?}");
    }
    for sent in [remote.send(pay()).await, entity.send(pay()).await] {
        assert!(matches!(&sent, Err(SendError::UnsupportedFormat { reason }) if reason.contains("`tag`")), "{sent:?}");
    }
}
