//! The rules of the shop, each as a unit test of its entities.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use casty::prelude::*;
use casty::testkit::TestCluster;
use futures_util::FutureExt;
use parking_lot::Mutex;
use shop::order::{Offer, Order, Status};
use shop::provider::Provider;
use shop::{Refused, Shop};

const SECOND: Duration = Duration::from_secs(1);
const HOLD: Duration = Duration::from_secs(900);

/// Opens a shop with one show of one seat, and the customers Ann and Bob.
async fn open(provider: Provider) -> Result<(TestCluster, Shop), BoxError> {
    let cluster = TestCluster::start().provide(provider).await;
    let shop = Shop::start(cluster.node()).await?;
    shop.shows.entity("hamlet").create(1, Offer { cents: 40, lasts: HOLD }).await?;
    for name in ["ann", "bob"] {
        shop.register("form", name, &format!("{name}@example.org")).await?;
    }
    Ok((cluster, shop))
}

async fn order_the_seat(cluster: &TestCluster, shop: &Shop, customer: &str) -> Result<EntityRef<Order>, BoxError> {
    let order = shop.customers.entity(customer).order_seat("hamlet".into(), 0).await?;
    cluster.settle().await;
    Ok(shop.orders.entity(order))
}

#[tokio::test]
async fn a_seat_is_held_until_its_time_is_up_also_through_a_restart() -> Result<(), BoxError> {
    let (cluster, shop) = open(Provider::generous()).await?;
    let order = order_the_seat(&cluster, &shop, "ann").await?;
    cluster.restart().await;

    cluster.advance(HOLD - SECOND).await;
    assert_eq!(order_the_seat(&cluster, &shop, "bob").await?.get_status().await?, Status::Refused(Refused::SeatTaken));
    cluster.advance(SECOND).await;
    assert_eq!(order.get_status().await?, Status::Refused(Refused::Expired));
    assert_eq!(order_the_seat(&cluster, &shop, "bob").await?.get_status().await?, Status::Held);
    Ok(())
}

#[tokio::test]
async fn a_seat_that_is_paid_never_expires() -> Result<(), BoxError> {
    let (cluster, shop) = open(Provider::generous()).await?;
    shop.customers.entity("ann").top_up(100).await?;
    let order = order_the_seat(&cluster, &shop, "ann").await?;
    order.pay().await?;

    cluster.advance(HOLD * 1_000).await;
    assert_eq!(order.get_status().await?, Status::Paid);
    assert_eq!(shop.customers.entity("ann").get_profile().await?.cents, 60);
    assert_eq!(shop.shows.entity("hamlet").count_seats().await?.revenue, 40);
    let statement = shop.customers.entity("ann").get_statement(None).await?;
    assert_eq!(statement.iter().map(|(_, line)| line.cents).collect::<Vec<_>>(), [-40, 100]);
    assert_eq!([shop.count_orders(Status::Paid).await?, shop.count_orders(Status::Held).await?], [1, 0]);
    Ok(())
}

#[tokio::test]
async fn a_transfer_whose_answer_is_lost_is_repeated_with_its_key_and_booked_once() -> Result<(), BoxError> {
    let keys = Arc::new(Mutex::new(Vec::new()));
    let seen = keys.clone();
    let provider = Provider::new(move |key, _| {
        seen.lock().push(key.to_owned());
        let answer = if seen.lock().len() < 3 { Err(ErrorKind::TimedOut.into()) } else { Ok(true) };
        tokio::time::sleep(SECOND * 30).map(|()| answer).boxed()
    });
    let (cluster, shop) = open(provider).await?;
    shop.customers.entity("ann").top_up(100).await?;

    cluster.advance(SECOND * 600).await;
    assert_eq!(shop.customers.entity("ann").get_profile().await?.cents, 100);
    let keys = keys.lock();
    assert_eq!(*keys, [keys[0].as_str(); 3]);
    Ok(())
}

#[tokio::test]
async fn an_erasure_frees_the_address_and_the_held_seat() -> Result<(), BoxError> {
    let (cluster, shop) = open(Provider::generous()).await?;
    order_the_seat(&cluster, &shop, "ann").await?;
    assert_eq!(shop.register("form", "eve", "ann@example.org").await, Err(AskError::Handler(Refused::EmailTaken)));

    shop.customers.entity("ann").erase_all().await?;
    cluster.settle().await;
    assert!(!shop.customers.exists("ann").await? && shop.orders_of("ann").await?.is_empty());
    assert_eq!(shop.shows.entity("hamlet").count_seats().await?.free, 1);
    assert!(shop.register("second form", "eve", "ann@example.org").await?.is_active);
    Ok(())
}
