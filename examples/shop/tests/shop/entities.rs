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

#[tokio::test]
async fn a_cancel_frees_the_seat_and_refunds_once_what_is_paid() -> Result<(), BoxError> {
    let (cluster, shop) = open(Provider::generous()).await?;
    shop.customers.entity("ann").top_up(100).await?;
    let cancel =
        async |order: &str| shop.orders.outcome(order, shop.orders.entity(order).cancel().await.unwrap()).await;
    let held = order_the_seat(&cluster, &shop, "ann").await?;
    assert_eq!(cancel("ann/0001").await?, Ok(Ok(0)));
    assert_eq!(held.get_status().await?, Status::Refused(Refused::Cancelled));

    let paid = order_the_seat(&cluster, &shop, "ann").await?;
    paid.pay().await?;
    cluster.settle().await;
    assert_eq!([cancel("ann/0002").await?, cancel("ann/0002").await?], [Ok(Ok(40)), Ok(Ok(0))]);
    assert_eq!(paid.get_status().await?, Status::Refunded);
    assert_eq!(shop.customers.entity("ann").get_profile().await?.cents, 100);
    let seats = shop.shows.entity("hamlet").count_seats().await?;
    assert_eq!((seats.free, seats.revenue), (1, 0));

    assert_eq!(cancel("nobody").await?, Ok(Err(Refused::NotFound)));
    assert!(!shop.orders.exists("nobody").await?);
    Ok(())
}

#[tokio::test]
async fn a_show_that_is_called_off_refunds_all_tickets_and_a_customer_with_that_many_orders_is_erased()
-> Result<(), BoxError> {
    let (cluster, shop) = open(Provider::generous()).await?;
    let ann = shop.customers.entity("ann");
    shop.shows.entity("lear").create(300, Offer { cents: 10, lasts: HOLD }).await?;
    ann.top_up(3_000).await?;
    for seat in 0..300 {
        let order = ann.order_seat("lear".into(), seat).await?;
        // The last seat is only held.
        if shop.outcome(&order).await? == Status::Held && seat < 299 {
            shop.orders.entity(order).pay().await?;
        }
    }
    cluster.settle().await;
    let run = shop.shows.entity("lear").call_off().await?;
    assert_eq!(shop.shows.outcome("lear", run).await?, Ok(Ok(2_990)));
    let seats = shop.shows.entity("lear").count_seats().await?;
    assert_eq!((ann.get_profile().await?.cents, seats.free, seats.revenue), (3_000, 300, 0));
    assert_eq!(shop.outcome(&ann.order_seat("lear".into(), 0).await?).await?, Status::Refused(Refused::SeatTaken));

    ann.erase_all().await?;
    cluster.settle().await;
    assert!(!shop.customers.exists("ann").await? && shop.orders_of("ann").await?.is_empty());
    Ok(())
}
