//! A customer and their wallet.

use casty::data::Map;
use casty::durable::{AttemptStep, GaveUp, Outcome, Retry, Run};
use casty::prelude::*;
use schemars::JsonSchema;

use crate::email::{Claim, Email, Unclaim};
use crate::order::{Checkout, Erase, Order};
use crate::provider::Provider;
use crate::{EMAILS, ORDERS, Refused};

/// The longest id of a customer or a show. Ids are parts of the steps of flows.
const ID_BYTES_MAX: usize = 64;

/// How many orders one round of an erasure takes. A fan-out has up to 10,000 items.
const ROUND_ORDERS: u32 = 200;

#[message]
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema)]
pub struct Profile {
    /// Operators do not see it in the state of a customer.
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
    /// The order that was paid or refunded. Without one, the money came from the card.
    pub order: Option<String>,
}

#[persistent(version = 2, back_to = 1, maps(statement))]
#[derive(Debug, Default)]
pub struct Customer {
    profile: Profile,
    orders: u32,
    /// The number of card payments.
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
        Ok(())
    }

    #[message]
    pub(crate) fn claimed(&mut self, is_granted: bool, ctx: &mut Ctx<Self>) {
        self.profile.is_active = is_granted;
        if !is_granted {
            ctx.delete();
        }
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
        self.check_active()?;
        self.transfers += 1;
        self.profile.open_transfers += 1;
        ctx.begin(Charge { cents: cents.into() });
        Ok(())
    }

    /// Returns the cents that the card has paid.
    #[flow(then = Self::charged, at_once = 16, keep_input)]
    async fn charge(flow: &mut Run<'_, Self>, cents: i64) -> Result<i64, GaveUp> {
        let is_accepted = transfer(flow, cents).await?;
        Ok(if is_accepted { cents } else { 0 })
    }

    fn charged(&mut self, outcome: Outcome<Result<i64, GaveUp>>) {
        self.profile.open_transfers -= 1;
        if let Ok(Ok(cents @ 1..)) = outcome {
            self.book(Line { cents, order: None });
        }
    }

    /// Orders a seat, and returns the id of the order.
    #[message(derive(JsonSchema))]
    pub fn order_seat(&mut self, show: String, seat: u32, ctx: &mut Ctx<Self>) -> Result<String, Refused> {
        self.check_active()?;
        (show.len() <= ID_BYTES_MAX).then_some(()).ok_or(Refused::BadId)?;
        self.orders += 1;
        let order = order_id(&ctx.id(), self.orders);
        ctx.post(&ctx.entity::<Order>(ORDERS, &*order), Checkout { customer: ctx.id().into(), show, seat });
        Ok(order)
    }

    #[message]
    pub(crate) fn debit(&mut self, order: EntityId, cents: u32) -> Result<(), Refused> {
        self.check_active()?;
        if self.profile.cents < cents.into() {
            return Err(Refused::NoMoney);
        }
        self.book(Line { cents: -i64::from(cents), order: Some(order.to_string()) });
        Ok(())
    }

    /// Also works during an erasure, which pays the wallet back only after all orders have ended.
    #[message]
    pub(crate) fn credit(&mut self, order: EntityId, cents: u32) {
        self.book(Line { cents: cents.into(), order: Some(order.to_string()) });
    }

    /// Pays the wallet back to the card, and erases the customer, their address and their orders.
    #[message(derive(JsonSchema))]
    pub fn erase_all(&mut self, ctx: &mut Ctx<Self>) -> Result<(), Refused> {
        self.check_active()?;
        if self.profile.open_transfers > 0 {
            return Err(Refused::Busy);
        }
        self.profile.is_active = false;
        ctx.begin(CloseAccount { orders: self.orders });
        Ok(())
    }

    /// Erases the last orders in each round, so their number has no limit.
    #[flow(then = Self::closed)]
    async fn close_account(flow: &mut Run<'_, Self>, orders: u32) -> Result<(), GaveUp> {
        if orders > 0 {
            let rest = orders.saturating_sub(ROUND_ORDERS);
            let erase = |number| (flow.entity::<Order>(ORDERS, order_id(&flow.id(), number)), Erase);
            let erasures = (rest + 1..=orders).map(erase).collect();
            flow.children("orders", 20, erasures).await;
            return flow.again(CloseAccount { orders: rest }).await;
        }
        let cents = flow.with("wallet", |customer, _| customer.profile.cents).await;
        transfer(flow, -cents).await?;
        flow.with("delete", |customer, ctx| {
            ctx.post(&ctx.entity::<Email>(EMAILS, &*customer.profile.email), Unclaim);
            ctx.delete();
        })
        .await;
        Ok(())
    }

    /// After a cancel, the customer can use their wallet again, unless the card may already have got its money.
    fn closed(&mut self, outcome: Outcome<Result<(), GaveUp>>) {
        if let Err(cancelled) = outcome {
            self.profile.is_active = cancelled.left.iter().all(|step| step.name != "card");
        }
    }

    fn book(&mut self, line: Line) {
        self.profile.cents += line.cents;
        self.statement.push(line);
    }

    fn check_active(&self) -> Result<(), Refused> {
        self.profile.is_active.then_some(()).ok_or(Refused::NotFound)
    }
}

/// Calls the provider until it answers. Each attempt has the same key, so the card pays once.
fn transfer<'f>(flow: &'f mut Run<'_, Customer>, cents: i64) -> AttemptStep<'f, bool> {
    #[expect(clippy::expect_used, reason = "`Shop::start` says that customers need it")]
    let provider = flow.provided::<Provider>().expect("a provider");
    let customer = flow.id();
    flow.attempt("card", Retry::forever(), move |attempt| {
        provider.transfer(&format!("{customer}/{}", attempt.key), cents)
    })
}

fn order_id(customer: &EntityId, number: u32) -> String {
    format!("{customer}/{number:04}")
}
