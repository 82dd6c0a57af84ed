//! A theatre that always has a show on sale, and visitors who keep it busy.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::time::Duration;

use casty::prelude::*;
use futures_util::future::join_all;
use rand::seq::IteratorRandom;
use tokio::time::{Instant, sleep};

use crate::Shop;
use crate::order::{Offer, Status};
use crate::show::CountSeats;

/// The id of the theatre. `page/page.js` has it too.
const THEATRE: &str = "globe";
const PLAYS: [&str; 3] = ["hamlet", "macbeth", "othello"];
const SEATS: u32 = 168;
const OFFER: Offer = Offer { cents: 2_500, lasts: Duration::from_secs(20) };

/// The next show goes on sale when no more seats than this are free.
const LAST_SEATS: usize = 12;

/// The number of visitors at a time. A debug build is ten times slower.
const VISITORS: u32 = if cfg!(debug_assertions) { 4 } else { 16 };

/// How often a visitor looks at the shop before an order, on average. It keeps the sales at two a second, which a person can follow.
const LOOKS: u32 = 3 * VISITORS;

/// A new customer takes the place of a visitor after this many orders. None is erased, so each id in the console can be opened.
const ORDERS: u32 = 100;

/// A request belongs to a failover if it began no later than this after the end of the node.
const FAILOVER_WINDOW: Duration = Duration::from_secs(2);

/// The results of the visitors' requests.
#[derive(Default)]
pub(super) struct Traffic {
    /// The orders that visitors have seen paid.
    pub(super) tickets: Cell<usize>,
    node_ended_at: Cell<Option<Instant>>,
    /// The longest time that a request has waited in the last failover.
    longest_wait: Cell<Duration>,
    /// The start of each request that has no answer yet.
    open_requests: RefCell<Vec<Instant>>,
}

impl Traffic {
    /// Begins to measure the pause of a failover.
    pub(super) fn node_ended(&self) {
        self.node_ended_at.set(Some(Instant::now()));
        self.longest_wait.set(Duration::ZERO);
    }

    /// Returns the pause of the last failover. It grows as long as a request of that failover waits.
    pub(super) fn pause(&self) -> Option<Duration> {
        let window_end = self.node_ended_at.get()? + FAILOVER_WINDOW;
        let open_requests = self.open_requests.borrow();
        let waits = open_requests.iter().filter(|began| **began < window_end).map(Instant::elapsed);
        Some(waits.fold(self.longest_wait.get(), Duration::max))
    }

    pub(super) async fn run(&self, shop: &Shop) -> Infallible {
        let visitors = (1..=VISITORS).map(async |first| {
            for number in (first..).step_by(VISITORS as usize) {
                self.visit(shop, &format!("visitor-{number:04}")).await;
            }
        });
        tokio::join!(self.put_on_shows(shop), join_all(visitors));
        std::future::pending().await
    }

    async fn put_on_shows(&self, shop: &Shop) {
        for (number, play) in (1_u64..).zip(PLAYS.iter().cycle()) {
            let show = format!("{play}-{number}");
            self.insist(async || shop.shows.keyed(&*show, "create").create(SEATS, OFFER).await).await;
            self.insist(async || shop.theatres.keyed(THEATRE, &*show).announce(show.clone()).await).await;
            let mut counts = shop.shows.subscribe(&*show, CountSeats);
            while let Some(seats) = counts.next().await {
                if seats.is_ok_and(|seats| seats.free <= LAST_SEATS) {
                    break;
                }
            }
        }
    }

    async fn visit(&self, shop: &Shop, name: &str) -> Option<()> {
        let email = format!("{name}@example.org");
        self.insist(async || shop.register("register", name, &email).await).await?;
        for number in 0..ORDERS {
            self.buy(shop, name, number).await;
        }
        Some(())
    }

    /// Looks around, and orders a free seat. Returns `None` if the shop refuses a step.
    async fn buy(&self, shop: &Shop, name: &str, number: u32) -> Option<()> {
        let keyed = |step| shop.customers.keyed(name, format!("{step} {number}"));
        let profile = self.insist(async || shop.customers.entity(name).get_profile().await).await?;
        if profile.cents < OFFER.cents.into() && profile.open_transfers == 0 {
            self.insist(async || keyed("top up").top_up(10 * OFFER.cents).await).await?;
        }
        let mut show = None;
        for _ in 0..rand::random_range(1..2 * LOOKS) {
            self.insist(async || shop.customers.entity(name).get_statement(None).await).await?;
            show = self.insist(async || shop.theatres.entity(THEATRE).get_on_sale().await).await?;
        }
        let show = show?;
        let map = self.insist(async || shop.shows.entity(&*show).get_map().await).await?;
        let free = (0..map.seats).filter(|seat| !map.held.contains(seat) && !map.sold.contains(seat));
        let seat = free.choose(&mut rand::rng())?;
        let order = self.insist(async || keyed("order").order_seat(show.clone(), seat).await).await?;
        // Some visitors never pay, and their seats become free again.
        if shop.outcome(&order).await != Ok(Status::Held) || rand::random_ratio(1, 6) {
            return None;
        }
        self.insist(async || shop.orders.keyed(&*order, "pay").pay().await).await?;
        if shop.outcome(&order).await == Ok(Status::Paid) {
            self.tickets.update(|tickets| tickets + 1);
        }
        Some(())
    }

    /// Repeats a request until its handler has answered. That is safe, because each write has a key.
    async fn insist<T, E>(&self, ask: impl AsyncFn() -> Result<T, AskError<E>>) -> Option<T> {
        // A person needs a moment for each step.
        sleep(Duration::from_millis(rand::random_range(20..100))).await;
        let began = Instant::now();
        self.open_requests.borrow_mut().push(began);
        let mut answer = ask().await;
        while !matches!(answer, Ok(_) | Err(AskError::Handler(_))) {
            sleep(Duration::from_millis(20)).await;
            answer = ask().await;
        }
        self.longest_wait.set(self.pause().unwrap_or_default());
        self.open_requests.borrow_mut().retain(|other| *other != began);
        answer.ok()
    }
}
