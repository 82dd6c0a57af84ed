//! A customer and their wallet.

use std::time::{Duration, UNIX_EPOCH};

use casty::data::Map;
use casty::durable::When;
use casty::prelude::*;
use schemars::JsonSchema;

use crate::email::{Claim, Email, Unclaim};
use crate::order::{Debited, Erase, Order, Place};
use crate::provider::Provider;
use crate::{EMAILS, ORDERS, Refused};

/// The longest id of a customer or a show. Ids are parts of the names of reminders, and of posts.
const ID_BYTES_MAX: usize = 64;

/// Erasure posts to each order, and one handler can make 1,024 posts.
const ORDERS_MAX: u32 = 1_000;

/// The most card payments that run at a time. Each has a reminder.
const TRANSFERS_MAX: u32 = 16;

#[message]
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema)]
pub struct Profile {
    /// Operators do not see it.
    #[serde(serialize_with = "casty::state::hidden")]
    pub email: String,
    /// False until the address is theirs, and again during their erasure.
    pub is_active: bool,
    pub cents: i64,
    /// The card payments that have not ended.
    pub open_transfers: u32,
}

/// A change of a wallet.
#[message]
#[derive(Clone, Debug, PartialEq, Eq, JsonSchema)]
pub struct Line {
    pub cents: i64,
    /// The order that was paid. Without one, the money came from the card.
    pub order: Option<String>,
}

#[persistent(version = 2, back_to = 1, maps(statement))]
#[derive(Debug, Default)]
pub struct Customer {
    profile: Profile,
    orders: u32,
    /// The number of the last transfer. It begins with the time, so that a later customer with this id has other keys.
    transfers: u128,
    statement: Map<u64, Line>,
}

#[actor(name = "shop.Customer", messages = "shop.customer", undo_on_err)]
impl Customer {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message(derive(JsonSchema))]
    pub fn register(&mut self, email: String, ctx: &mut Ctx<Self>) -> Result<(), Refused> {
        if ctx.exists() || ctx.id().as_str().contains('/') || ctx.id().as_str().len() > ID_BYTES_MAX {
            return Err(Refused::BadId);
        }
        ctx.post(&ctx.entity::<Email>(EMAILS, &*email), Claim { customer: ctx.id() });
        self.profile.email = email;
        self.transfers = ctx.now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros();
        Ok(())
    }

    #[message]
    pub(crate) fn claimed(&mut self, is_granted: bool, ctx: &mut Ctx<Self>) {
        if is_granted { self.profile.is_active = true } else { ctx.delete() }
    }

    #[message(derive(JsonSchema))]
    pub fn get_profile(&self, ctx: &Ctx<Self>) -> Result<Profile, Refused> {
        ctx.exists().then(|| self.profile.clone()).ok_or(Refused::NotFound)
    }

    /// Returns up to 50 numbered changes of the wallet, the latest first. For the next page, pass the last number as `before`.
    #[message(derive(JsonSchema))]
    pub fn get_statement(&self, before: Option<u64>) -> Vec<(u64, Line)> {
        self.statement.range(..before.unwrap_or(u64::MAX)).rev().take(50).collect()
    }

    /// Charges the card. The wallet gets the money when the provider has agreed.
    #[message(derive(JsonSchema))]
    pub fn top_up(&mut self, cents: u32, ctx: &mut Ctx<Self>) -> Result<(), Refused> {
        self.check_active(self.profile.open_transfers < TRANSFERS_MAX)?;
        self.begin_transfer(cents.into(), ctx);
        Ok(())
    }

    /// Orders a seat, and returns the id of the order.
    #[message(derive(JsonSchema))]
    pub fn order_seat(&mut self, show: String, seat: u32, ctx: &mut Ctx<Self>) -> Result<String, Refused> {
        self.check_active(self.orders < ORDERS_MAX)?;
        (show.len() <= ID_BYTES_MAX).then_some(()).ok_or(Refused::BadId)?;
        self.orders += 1;
        let order = order_id(&ctx.id(), self.orders);
        ctx.post(&ctx.entity::<Order>(ORDERS, &*order), Place { customer: ctx.id(), show, seat });
        Ok(order)
    }

    #[message]
    pub(crate) fn debit(&mut self, order: EntityId, cents: u32, ctx: &mut Ctx<Self>) {
        // During an erasure, the order already has its last post.
        if self.profile.is_active {
            let is_paid = self.profile.cents >= cents.into();
            if is_paid {
                self.book(Line { cents: -i64::from(cents), order: Some(order.to_string()) });
            }
            ctx.post(&ctx.entity::<Order>(ORDERS, order), Debited { is_paid });
        }
    }

    /// Pays the wallet back to the card, and erases the customer, their address and their orders.
    #[message(derive(JsonSchema))]
    pub fn erase_all(&mut self, ctx: &mut Ctx<Self>) -> Result<(), Refused> {
        self.check_active(self.profile.open_transfers == 0)?;
        self.profile.is_active = false;
        for order in 1..=self.orders {
            ctx.post(&ctx.entity::<Order>(ORDERS, order_id(&ctx.id(), order)), Erase);
        }
        self.begin_transfer(-self.profile.cents, ctx);
        Ok(())
    }

    /// Calls the provider. After a crash this runs again, with the same key.
    #[message]
    fn transfer(&mut self, key: String, cents: i64, ctx: &mut Ctx<Self>) {
        #[expect(clippy::expect_used, reason = "`Shop::start` says that customers need it")]
        let provider = ctx.provided::<Provider>().expect("a provider");
        ctx.complete_later(provider.transfer(&key, cents), move |answer| Transferred {
            key,
            cents,
            is_accepted: answer.ok(),
        });
    }

    /// Books the answer of the provider. This runs once for each call that has ended.
    #[message]
    fn transferred(&mut self, key: String, cents: i64, is_accepted: Option<bool>, ctx: &mut Ctx<Self>) {
        let Some(is_accepted) = is_accepted else {
            return ctx.remind(&key, When::after(Duration::from_secs(1)), Transfer { key: key.clone(), cents });
        };
        if is_accepted {
            self.book(Line { cents, order: None });
        }
        self.profile.open_transfers -= 1;
        if !self.profile.is_active {
            ctx.post(&ctx.entity::<Email>(EMAILS, &*self.profile.email), Unclaim);
            ctx.delete();
        }
    }

    fn book(&mut self, line: Line) {
        self.profile.cents += line.cents;
        self.statement.push(line);
    }

    fn begin_transfer(&mut self, cents: i64, ctx: &mut Ctx<Self>) {
        self.transfers += 1;
        self.profile.open_transfers += 1;
        let key = format!("{}/{}", ctx.id(), self.transfers);
        ctx.remind(&key, When::now(), Transfer { key: key.clone(), cents });
    }

    fn check_active(&self, has_room: bool) -> Result<(), Refused> {
        self.profile.is_active.then_some(()).ok_or(Refused::NotFound)?;
        has_room.then_some(()).ok_or(Refused::Busy)
    }
}

fn order_id(customer: &EntityId, number: u32) -> String {
    format!("{customer}/{number:04}")
}
