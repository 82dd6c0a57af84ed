//! Look-ups find entities by their values.

use std::cmp::Reverse;
use std::time::Duration;

use casty::actor::Payload;
use casty::prelude::*;
use casty::testkit::TestCluster;
use futures_util::TryStreamExt;

use crate::library::*;

async fn with_orders(count: u64) -> (TestCluster, Entities<Order>) {
    let cluster = TestCluster::start().configure(|config| config.groups(3)).await;
    let orders = cluster.entities("order").await;
    place(&orders, 0..count).await;
    (cluster, orders)
}

#[tokio::test]
async fn a_look_up_selects_by_value_range_and_prefix_in_both_directions() {
    let (_cluster, orders) = with_orders(12).await;
    for (number, status) in [(3, Status::Paid), (1, Status::Paid), (6, Status::Refused)] {
        orders.entity(order_id(number)).settle(status, true).await.unwrap();
    }
    let by_status = || orders.index(Order::BY_STATUS);
    assert_eq!(numbers(&by_status().at(Status::Paid).all().await.unwrap()), [1, 3]);
    assert_eq!(numbers(&by_status().range(Status::Paid..).rev().all().await.unwrap()), [6, 3, 1]);
    assert_eq!(by_status().range(..Status::Paid).count().await, Ok(9));
    assert_eq!(by_status().limit(5).count().await, Ok(5));

    let placed = || orders.index(Order::BY_PLACED);
    // The first part of a tuple is no beginning of a text, and a refused order has no entry.
    assert_eq!(numbers(&placed().prefix("ann").all().await.unwrap()), [9, 3, 0]);
    assert_eq!(numbers(&placed().prefix("anna").rev().limit(2).all().await.unwrap()), [1, 4]);
    let of_bob = |second| ("bob".to_owned(), Reverse(Duration::from_secs(second)));
    assert_eq!(numbers(&placed().range(of_bob(8)..=of_bob(5)).all().await.unwrap()), [8, 5]);
    assert_eq!(placed().prefix("nobody").all().await.unwrap(), []);
}

#[tokio::test]
async fn pages_follow_each_other_and_a_look_up_loads_no_entity() {
    let (cluster, orders) = with_orders(900).await;
    cluster.restart().await;
    let held = || orders.index(Order::BY_STATUS).at(Status::Held);
    assert_eq!(numbers(&held().rev().all().await.unwrap()), (0..900).rev().collect::<Vec<_>>());
    let mut found = held().limit(400).all().await.unwrap();
    for _ in 0..3 {
        found.extend(held().after(found.last().unwrap()).limit(400).all().await.unwrap());
    }
    assert_eq!(numbers(&found), (0..900).collect::<Vec<_>>());
    assert_eq!(numbers(&held().rev().after(&found[2]).all().await.unwrap()), [1, 0]);
    assert_eq!(held().after(&found[99]).count().await, Ok(800));
    assert_eq!(cluster.node().monitor().entity("order", &order_id(0)).await.unwrap().live, None);
}

#[tokio::test]
async fn entries_follow_changes_and_deletes_but_no_undone_handler() {
    let (_cluster, orders) = with_orders(2).await;
    let order = orders.entity(order_id(1));
    let tags = async || {
        let entries = orders.index(Order::BY_TAG).all().await.unwrap();
        entries.into_iter().map(|entry| entry.value).collect::<Vec<_>>()
    };
    order.label([&["big"][..], &["gift"; 70]].concat().into_iter().map(String::from).collect()).await.unwrap();
    assert_eq!(tags().await, ["big", "gift"]);
    order.label(["gift", "gilded"].map(String::from).into()).await.unwrap();
    assert_eq!(orders.index(Order::BY_TAG).prefix("gi").count().await, Ok(2));

    assert!(order.settle(Status::Paid, false).await.is_err());
    assert!(order.label(vec!["panic".to_owned()]).await.is_err());
    let too_long = order.label(vec!["t".repeat(513)]).await;
    assert!(matches!(too_long, Err(AskError::TooLarge { what: Payload::IndexedValue, .. })), "{too_long:?}");
    let too_many = order.label((0..63).map(|tag| tag.to_string()).collect()).await.unwrap_err();
    assert!(too_many.to_string().contains("more than 64 indexed values"), "{too_many}");
    assert_eq!(tags().await, ["gift", "gilded"]);
    assert_eq!(orders.index(Order::BY_STATUS).at(Status::Held).count().await, Ok(2));

    order.cancel().await.unwrap();
    assert_eq!((tags().await.len(), orders.index(Order::BY_STATUS).count().await), (0, Ok(1)));
}

#[tokio::test]
async fn a_look_up_asks_its_entities_and_a_handler_can_make_one() {
    let (_cluster, orders) = with_orders(90).await;
    let replies = orders.index(Order::BY_PLACED).prefix("bob").limit(20).ask(GetSecond);
    let seconds: Vec<_> = replies.map_ok(|(_, second)| second.unwrap()).try_collect().await.unwrap();
    assert_eq!(seconds, (30..90).rev().step_by(3).collect::<Vec<_>>());
    assert_eq!(orders.entity(order_id(0)).count_siblings().await, Ok(30));
}

#[tokio::test]
async fn the_function_of_an_index_reads_a_map() {
    let cluster = TestCluster::start().await;
    let ledgers = cluster.entities::<Ledger>("ledger").await;
    ledgers.entity("ann").book(0..5, End::Well).await.unwrap();
    ledgers.entity("ann").take_first(2).await.unwrap();
    assert_eq!(ledgers.index(Ledger::BY_LENGTH).at(3).count().await, Ok(1));
    ledgers.entity("ann").forget_lines().await.unwrap();
    assert_eq!(ledgers.index(Ledger::BY_LENGTH).count().await, Ok(0));
}
