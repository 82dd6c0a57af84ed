//! Visitors who keep the shop busy.

use std::convert::Infallible;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use casty::prelude::*;
use futures_util::future::join_all;
use tokio::time::sleep;

use crate::order::{Offer, Status};
use crate::{Refused, Shop};

/// The show whose seats the reader can watch.
pub(super) const SHOW: &str = "hamlet";

/// The number of visitors at a time. A debug build is ten times slower.
const VISITORS: u64 = if cfg!(debug_assertions) { 2 } else { 16 };

/// A visitor is erased after this many later visits, so that the shop does not grow.
const CUSTOMERS: u64 = 500;

/// The requests and visits so far.
#[derive(Default)]
pub(super) struct Counts {
    pub(super) answered: AtomicU64,
    pub(super) repeated: AtomicU64,
    visits: AtomicU64,
}

impl Counts {
    /// Repeats a request until its handler has answered. That is safe, because each write has a key.
    async fn insist<T, F: Future<Output = Result<T, AskError<Refused>>>>(&self, ask: impl Fn() -> F) -> Option<T> {
        loop {
            // A person needs a moment for each step.
            sleep(Duration::from_millis(rand::random_range(20..100))).await;
            let answer = ask().await;
            let is_answered = matches!(answer, Ok(_) | Err(AskError::Handler(_)));
            if is_answered { &self.answered } else { &self.repeated }.fetch_add(1, Ordering::Relaxed);
            if is_answered {
                return answer.ok();
            }
        }
    }
}

pub(super) async fn run(shop: &Shop, counts: &Counts) -> Infallible {
    let visitor = async |_| loop {
        visit(shop, counts, counts.visits.fetch_add(1, Ordering::Relaxed)).await;
    };
    join_all((0..VISITORS).map(visitor)).await;
    std::future::pending().await
}

async fn visit(shop: &Shop, counts: &Counts, number: u64) -> Option<()> {
    let name_of = |number| format!("visitor-{number:06}");
    if let Some(earlier) = number.checked_sub(CUSTOMERS).map(name_of) {
        counts.insist(|| async { shop.customers.keyed(&*earlier, "erase").erase_all().await }).await;
    }
    let (name, show) = (name_of(number), [SHOW, "macbeth", "othello"][number as usize % 3]);
    let (seats, offer) = (5_000, Offer { cents: 2_500, lasts: Duration::from_secs(60) });
    counts.insist(|| async { shop.shows.keyed(show, "create").create(seats, offer.clone()).await }).await;
    let email = format!("{name}@example.org");
    counts.insist(|| shop.register("register", &name, &email)).await?;
    counts.insist(|| async { shop.customers.keyed(&*name, "top up").top_up(4_000).await }).await?;
    let seat = rand::random_range(0..seats);
    let order =
        counts.insist(|| async { shop.customers.keyed(&*name, "order").order_seat(show.into(), seat).await }).await?;
    // Some visitors never pay, and their seats become free again.
    if matches!(shop.outcome(&order).await, Ok(Status::Held)) && rand::random_ratio(2, 3) {
        counts.insist(|| async { shop.orders.keyed(&*order, "pay").pay().await }).await?;
    }
    counts.insist(|| async { shop.customers.entity(&*name).get_profile().await }).await.map(drop)
}
