//! The mirror of the shop in a real PostgreSQL, with the query of the README.

use std::time::Duration;

use casty::cluster::{Client, ClientConfig};
use casty::prelude::*;
use shop::Shop;
use shop::order::{Offer, Status};
use tokio_postgres::{NoTls, SimpleQueryMessage};

use crate::client::eventually;
use crate::postgres::Postgres;
use crate::process::Process;

const ALL_ROWS: &str =
    "select e::text from reports.casty_entities e union all select e::text from reports.casty_entries e";

/// Returns the first column of a query as lines. It is `None` if the query fails, as it does before the views exist.
async fn lines(database: &tokio_postgres::Client, query: &str) -> Option<String> {
    let mut lines = String::new();
    for message in database.simple_query(query).await.inspect_err(|error| eprintln!("{error:?}")).ok()? {
        if let SimpleQueryMessage::Row(row) = message {
            lines.extend([row.get(0)?, "\n"]);
        }
    }
    Some(lines)
}

#[tokio::test]
async fn the_readme_finds_the_revenue_and_the_mirror_has_no_address_and_no_erased_customer() -> Result<(), BoxError> {
    let Some(server) = Postgres::start() else { return Ok(()) };
    let settings = server.settings();
    let (database, connection) = tokio_postgres::connect(&settings, NoTls).await?;
    tokio::spawn(connection);
    let folder = tempfile::tempdir()?;
    let alone = [("CASTY_EXPECTED_SIZE", "1"), ("CASTY_SEEDS", ""), ("SHOP_MIRROR", &settings)];
    let node = Process::start(folder.path(), 0, &[], &alone).await;
    node.ready().await;
    let client = Client::connect(ClientConfig::new([&node.address]).cluster_name("shop").tls(Tls::insecure())).await?;
    let shop = Shop::find(&client).await?;

    shop.register("form", "annabel", "a@example.org").await?;
    let customer = shop.customers.entity("annabel");
    customer.top_up(10_000).await?;
    eventually(async || (customer.get_profile().await.ok()?.cents > 0).then_some(())).await;
    for (show, cents) in [("hamlet", 2_500), ("lear", 1_050)] {
        shop.shows.entity(show).create(3, Offer { cents, lasts: Duration::from_secs(900) }).await?;
        for seat in 0..2 {
            let order = customer.order_seat(show.into(), seat).await?;
            assert_eq!(shop.outcome(&order).await?, Status::Held);
            shop.orders.entity(&*order).pay().await?;
            assert_eq!(shop.outcome(&order).await?, Status::Paid);
        }
    }
    shop.orders.entity("annabel/0001").cancel().await?;

    let (_, rest) = include_str!("../../README.md").split_once("```sql").unwrap();
    let (query, _) = rest.split_once(';').unwrap();
    // The test may run at midnight.
    let recent = format!(
        "select concat_ws(' ', show, sum(tickets), sum(euros)) from ({query}) days
         where day between current_date - 1 and current_date group by show order by show"
    );
    eventually(async || (lines(&database, &recent).await? == "hamlet 1 25.00\nlear 2 21.00\n").then_some(())).await;
    let all = eventually(async || lines(&database, ALL_ROWS).await.filter(|all| all.contains("hidden"))).await;
    assert!(all.contains("annabel") && !all.contains("example.org"), "{all}");

    customer.erase_all().await?;
    eventually(async || lines(&database, ALL_ROWS).await.filter(|all| !all.contains("annabel"))).await;
    Ok(())
}
