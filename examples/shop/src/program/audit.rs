//! Checks that money and seats add up, while the shop goes on selling.
//!
//! No read sees all entities at one moment. But each sale makes its changes in one order: the order is `Paying`, the wallet is debited,
//! the show sells the seat, the order is `Paid`, and the visitor is notified. The audit reads in an order that bounds each sum from this.
//! A refund takes these changes back, so the audit reads again if one has come between.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use casty::prelude::*;
use futures_util::TryStreamExt;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::order::Status;
use crate::provider::Provider;
use crate::{Refused, Shop};

/// The sums of all shows. Money is in cents.
#[derive(Default)]
struct Sales {
    seats: usize,
    /// The price of the sold seats.
    worth: i64,
    revenue: i64,
    highest_price: i64,
}

/// The values that an audit has read, in the order of the reads. Money is in cents.
pub(super) struct Audit {
    /// The tickets that visitors have received, less all refunds.
    tickets: usize,
    paid_orders: usize,
    before: Sales,
    cards: i64,
    wallets: i64,
    paying_orders: usize,
    after: Sales,
}

impl Audit {
    /// Reads the shop, and the folder of its [provider](Provider::in_folder). Visitors have received `tickets` before this call.
    pub(super) async fn read(shop: &Shop, provider: &Path, tickets: usize) -> Result<Self, BoxError> {
        loop {
            let refunds = shop.count_orders(Status::Refunded).await?;
            let paid_orders = shop.count_orders(Status::Paid).await?;
            let before = sales(shop).await?;
            if let Some((cards, wallets)) = cards_and_wallets(shop, provider).await? {
                let paying_orders = shop.count_orders(Status::Paying).await?;
                let after = sales(shop).await?;
                if shop.count_orders(Status::Refunding).await? == 0
                    && shop.count_orders(Status::Refunded).await? == refunds
                {
                    let tickets = tickets.saturating_sub(refunds);
                    return Ok(Self { tickets, paid_orders, before, cards, wallets, paying_orders, after });
                }
            }
            sleep(Duration::from_millis(50)).await;
        }
    }

    pub(super) fn sold(&self) -> usize {
        self.before.seats
    }

    /// Returns the first rule that the values break.
    pub(super) fn check(&self) -> Result<(), String> {
        let Self { tickets, paid_orders, before, after, .. } = self;
        if *tickets.max(paid_orders) > before.seats {
            return Err(format!("{} seats are sold for {paid_orders} paid orders and {tickets} tickets", before.seats));
        }
        if before.revenue != before.worth {
            return Err(format!("the shows have {} for seats worth {}", Euros(before.revenue), Euros(before.worth)));
        }
        // Each seat of `before` was debited. Each debit has reached `after`, unless its order was still paying.
        let spent = self.cards - self.wallets;
        let most = after.revenue + self.paying_orders as i64 * after.highest_price;
        if spent < before.revenue || spent > most {
            let expected = if spent > most { most } else { before.revenue };
            return Err(format!("customers have spent {} on seats worth {}", Euros(spent), Euros(expected)));
        }
        Ok(())
    }
}

impl fmt::Display for Audit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seats = self.before.revenue;
        write!(f, "cards {} = wallets {} + seats {}", Euros(self.cards), Euros(self.wallets), Euros(seats))?;
        match self.cards - self.wallets - seats {
            0 => Ok(()),
            rest => write!(f, " + {} under way", Euros(rest)),
        }
    }
}

struct Euros(i64);

impl fmt::Display for Euros {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let decimals = if self.0 % 100 == 0 { 0 } else { 2 };
        write!(f, "€{:.decimals$}", self.0 as f64 / 100.0)
    }
}

async fn sales(shop: &Shop) -> Result<Sales, BoxError> {
    let mut sales = Sales::default();
    let mut ids = shop.shows.ids("");
    while let Some(id) = ids.try_next().await? {
        let show = shop.shows.entity(id);
        let seats = show.count_seats().await?;
        let price = i64::from(show.get_map().await?.cents);
        sales.seats += seats.sold;
        sales.worth += seats.sold as i64 * price;
        sales.revenue += i64::try_from(seats.revenue)?;
        sales.highest_price = sales.highest_price.max(price);
    }
    Ok(sales)
}

/// Returns the money that the cards have paid, and the money in the wallets. Returns `None` if money has moved between them meanwhile.
async fn cards_and_wallets(shop: &Shop, provider: &Path) -> Result<Option<(i64, i64)>, BoxError> {
    let read_transfers = || {
        let folder = provider.to_owned();
        spawn_blocking(move || Provider::amounts_in(&folder))
    };
    let transfers = read_transfers().await??;
    let mut wallets = 0;
    let mut ids = shop.customers.ids("");
    while let Some(id) = ids.try_next().await? {
        let profile = match shop.customers.entity(id).get_profile().await {
            Err(AskError::Handler(Refused::NotFound)) => continue,
            profile => profile?,
        };
        let is_refunding = !profile.is_active && profile.cents > 0;
        if profile.open_transfers > 0 || is_refunding {
            return Ok(None);
        }
        wallets += profile.cents;
    }
    let is_unchanged = read_transfers().await??.len() == transfers.len();
    Ok(is_unchanged.then(|| (transfers.iter().sum(), wallets)))
}
