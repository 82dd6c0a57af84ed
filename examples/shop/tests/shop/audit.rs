//! Checks the shop after its visitors have left.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use casty::prelude::*;
use futures_util::TryStreamExt;
use shop::Shop;
use shop::order::Status;
use tokio::time::{Instant, interval};

use crate::visitor::{PRICE, SEATS, SHOW, TOP_UP};

/// The transfers that the provider has made, with their keys.
pub(crate) type Transfers = Vec<(String, i64)>;

/// Waits until the last posts and reminders are done, and everything adds up. Returns the number of sold seats.
pub(crate) async fn audit(shop: &Shop, transfers: impl Fn() -> Transfers, patience: Duration) -> Result<usize, String> {
    let (until, mut looks) = (Instant::now() + patience, interval(Duration::from_millis(500)));
    loop {
        looks.tick().await;
        match look(shop, transfers()).await {
            Ok(sold) => return Ok(sold),
            Err(error) if Instant::now() >= until => return Err(error.to_string()),
            Err(_) => {}
        }
        // Faults in a row can delay an attempt by minutes. An operator would do the same.
        let lists = [
            shop.customers.stuck().await,
            shop.emails.stuck().await,
            shop.orders.stuck().await,
            shop.shows.stuck().await,
        ];
        for stuck in lists.into_iter().flatten().flatten() {
            let _ = stuck.retry().await;
        }
    }
}

fn require(holds: bool, what: impl FnOnce() -> String) -> Result<(), BoxError> {
    if holds { Ok(()) } else { Err(what().into()) }
}

async fn look(shop: &Shop, transfers: Transfers) -> Result<usize, BoxError> {
    let seats = shop.shows.entity(SHOW).count_seats().await?;
    let is_consistent =
        seats.revenue == seats.sold as u64 * u64::from(PRICE) && seats.free + seats.sold == SEATS as usize;
    require(is_consistent, || format!("the seats do not add up: {seats:?}"))?;

    let mut charged = BTreeMap::<_, i64>::new();
    let mut topped_up = BTreeSet::new();
    for (key, cents) in &transfers {
        let customer = key.split('/').next().unwrap_or_default();
        require(*cents <= 0 || topped_up.insert(customer) && *cents == i64::from(TOP_UP), || {
            format!("{customer} was charged twice")
        })?;
        *charged.entry(customer).or_default() += cents;
    }
    let customers: Vec<EntityId> = shop.customers.ids("").try_collect().await?;
    let (mut wallets, mut orders) = (0, 0);
    for id in &customers {
        let (profile, mut spent) = (shop.customers.entity(id.clone()).get_profile().await?, 0);
        require(profile.is_active && profile.open_transfers == 0, || format!("{id} is not done: {profile:?}"))?;
        let owner = shop.emails.entity(&*profile.email).get_owner().await?;
        require(owner.as_ref() == Some(id), || format!("the address of {id} belongs to {owner:?}"))?;
        for order in shop.orders_of(id.as_str()).await? {
            let status = shop.orders.entity(order.clone()).get_status().await?;
            require(matches!(status, Status::Paid | Status::Refused(_) | Status::Refunded), || {
                format!("{order} is {status:?}")
            })?;
            (orders, spent) = (orders + 1, spent + if status == Status::Paid { i64::from(PRICE) } else { 0 });
        }
        let charged = charged.get(id.as_str()).copied().unwrap_or(0);
        require(charged == profile.cents + spent, || {
            format!("{id} was charged {charged}, has spent {spent}, and has {profile:?}")
        })?;
        let statement = shop.customers.entity(id.clone()).get_statement(None).await?;
        let booked: i64 = statement.iter().map(|(_, line)| line.cents).sum();
        require(booked == profile.cents, || format!("{id} has {profile:?}, and the statement {statement:?}"))?;
        wallets += profile.cents;
    }
    let total: i64 = charged.values().sum();
    require(total == wallets + seats.revenue as i64, || {
        format!("the cards have paid {total}, for wallets of {wallets} and {seats:?}")
    })?;

    let (all_orders, emails): (Vec<_>, Vec<_>) =
        (shop.orders.ids("").try_collect().await?, shop.emails.ids("").try_collect().await?);
    require((all_orders.len(), emails.len()) == (orders, customers.len()), || {
        "orders or addresses of erased customers remain".to_owned()
    })?;
    Ok(seats.sold)
}
