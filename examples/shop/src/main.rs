//! `shop` shows a visit to the shop, on one node. `shop FOLDER NAME [SEED…]` runs one of three nodes, and prints its address.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::path::Path;
use std::time::Duration;

use casty::prelude::*;
use shop::Shop;
use shop::order::Offer;
use shop::provider::Provider;
use shop::show::CountSeats;
use tracing_subscriber::EnvFilter;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("warn"));
    tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).init();
    match &std::env::args().skip(1).collect::<Vec<_>>()[..] {
        [] => visit(tempfile::tempdir()?.path()).await,
        [folder, name, seeds @ ..] => serve(config(Path::new(folder), name).seeds(seeds).expected_size(3)).await,
        [_] => Err("usage: shop [FOLDER NAME [SEED…]]".into()),
    }
}

fn config(folder: &Path, name: &str) -> NodeConfig {
    let config = NodeConfig::new("127.0.0.1:0").tls(Tls::insecure()).node_id(name).data_dir(folder.join(name));
    config.provide(Provider::in_folder(folder.join("provider")))
}

async fn serve(config: NodeConfig) -> Result<(), BoxError> {
    let node = Node::start(config).await?;
    println!("{}", node.address());
    node.ready().await?;
    Shop::start(&node).await?;
    println!("ready");
    tokio::signal::ctrl_c().await?;
    node.shutdown().await;
    Ok(())
}

async fn visit(folder: &Path) -> Result<(), BoxError> {
    let node = Node::start(config(folder, "node-1")).await?;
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
    let mut profiles = shop.customers.subscribe("alice", shop::customer::GetProfile);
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

    alice.erase_all().await?;
    while profiles.next().await.is_some_and(|profile| profile.is_ok()) {}
    println!("after her erasure, alice exists: {}", shop.customers.exists("alice").await?);
    node.shutdown().await;
    Ok(())
}
