//! One visit to the shop, on one node.

use std::time::Duration;

use casty::prelude::*;

use crate::Shop;
use crate::customer::GetProfile;
use crate::order::Offer;
use crate::provider::Provider;
use crate::show::CountSeats;

pub(super) async fn visit() -> Result<(), BoxError> {
    let node = Node::start(NodeConfig::new("127.0.0.1:0").tls(Tls::insecure()).provide(Provider::generous())).await?;
    node.ready().await?;
    let shop = Shop::start(&node).await?;
    shop.shows.entity("hamlet").create(100, Offer { cents: 2_500, lasts: Duration::from_secs(1) }).await?;
    let mut seats = shop.shows.subscribe("hamlet", CountSeats);

    println!("alice registers: {:?}", shop.register("form-15", "alice", "a@example.org").await);
    println!("bob wants her address: {:?}", shop.register("form-16", "bob", "A@example.org").await);

    // A browser sends the form twice. The key makes it count once.
    for _ in 0..2 {
        shop.customers.keyed("alice", "form-17").top_up(4_000).await?;
    }
    let mut profiles = shop.customers.subscribe("alice", GetProfile);
    while profiles.next().await.transpose()?.is_some_and(|profile| profile.open_transfers > 0) {}

    let alice = shop.customers.entity("alice");
    let [kept, forgotten] = [alice.order_seat("hamlet".into(), 7).await?, alice.order_seat("hamlet".into(), 8).await?];
    println!("{kept}: {:?}, {forgotten}: {:?}", shop.outcome(&kept).await?, shop.outcome(&forgotten).await?);
    shop.orders.entity(&*kept).pay().await?;
    while let Some(seats) = seats.next().await.transpose()? {
        println!("hamlet: {seats:?}");
        if seats.held == 0 {
            break;
        }
    }
    println!("{kept}: {:?}, {forgotten}: {:?}", shop.outcome(&kept).await?, shop.outcome(&forgotten).await?);
    println!("alice has {:?} and {} cents", shop.orders_of("alice").await?, alice.get_profile().await?.cents);

    let hamlet = shop.shows.entity("hamlet").call_off().await?;
    println!("hamlet is called off, and refunds {:?}", shop.shows.outcome("hamlet", hamlet).await?);
    println!("her statement: {:?}", alice.get_statement(None).await?);

    alice.erase_all().await?;
    while profiles.next().await.is_some_and(|profile| profile.is_ok()) {}
    println!("after her erasure, alice exists: {}", shop.customers.exists("alice").await?);
    node.shutdown().await;
    Ok(())
}
