//! A visitor who does all that the shop offers, and repeats each request whose outcome is unknown.

use std::time::Duration;

use casty::prelude::*;
use shop::order::{Offer, Status};
use shop::{Refused, Shop};
use tokio::time::{sleep, timeout};

pub(crate) const SHOW: &str = "hamlet";
pub(crate) const SEATS: u32 = 40;
pub(crate) const PRICE: u32 = 700;

/// Each visitor charges the card once, with this amount.
pub(crate) const TOP_UP: u32 = 1_000;

/// Repeats a request until its handler has answered. Gives up after a while, like a person.
async fn insist<T, F: Future<Output = Result<T, AskError<Refused>>>>(ask: impl Fn() -> F) -> Option<T> {
    for _ in 0..5 {
        match timeout(Duration::from_secs(1), ask()).await {
            Ok(Ok(reply)) => return Some(reply),
            Ok(Err(AskError::Handler(_))) => return None,
            Ok(Err(_)) | Err(_) => sleep(Duration::from_millis(100)).await,
        }
    }
    None
}

/// One visit. `dice` decides on the address, the seats, and whether the visitor pays, cancels and is erased.
pub(crate) async fn visit(shop: &Shop, name: &str, dice: u64) -> Option<()> {
    let offer = Offer { cents: PRICE, lasts: Duration::from_millis(700) };
    insist(|| async { shop.shows.keyed(SHOW, "create").create(SEATS, offer.clone()).await }).await?;
    insist(|| async { shop.register("register", name, &format!("{}@example.org", dice % 61)).await }).await?;
    insist(|| async { shop.customers.keyed(name, "top up").top_up(TOP_UP).await }).await?;
    for wish in 0..2 {
        let seat = (dice >> (8 + 8 * wish)) as u32 % SEATS;
        let order = insist(|| async {
            shop.customers.keyed(name, format!("order {wish}")).order_seat(SHOW.into(), seat).await
        })
        .await?;
        let status = timeout(Duration::from_secs(1), shop.outcome(&order)).await;
        if matches!(status, Ok(Ok(Status::Held))) && !(dice >> (24 + 2 * wish)).is_multiple_of(4) {
            insist(|| async { shop.orders.keyed(&*order, "pay").pay().await }).await;
        }
        if (dice >> (32 + 2 * wish)).is_multiple_of(4) {
            // The cancel may meet the payment, and the erasure may meet the refund.
            let _ = timeout(Duration::from_secs(1), shop.orders.entity(&*order).cancel()).await;
        }
    }
    if (dice >> 28).is_multiple_of(3) {
        insist(|| async { shop.customers.keyed(name, "erase").erase_all().await }).await?;
    }
    Some(())
}
