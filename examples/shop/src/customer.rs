//! A customer and their wallet.

use casty::data::Map;
use casty::durable::{Flow, Step, When};
use casty::prelude::*;
use schemars::JsonSchema;

use crate::email::{Claim, Email, Unclaim};
use crate::order::{Checkout, Erase, Order};
use crate::provider::Provider;
use crate::{EMAILS, ORDERS, Refused};

/// The longest id of a customer or a show. Ids are parts of the steps of flows.
const ID_BYTES_MAX: usize = 64;

/// An erasure calls each order, and a flow can make 256 steps.
const ORDERS_MAX: u32 = 250;

/// The most card payments that run at a time. Each is a flow.
const TRANSFERS_MAX: u32 = 16;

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
    /// The order that was paid. Without one, the money came from the card.
    pub order: Option<String>,
}

#[persistent(version = 2, back_to = 1, maps(statement))]
#[derive(Debug, Default)]
pub struct Customer {
    profile: Profile,
    orders: u32,
    /// The number of the last card payment.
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
        self.profile.email = email.clone();
        ctx.remind("register", When::now(), ClaimAddress { email });
        Ok(())
    }

    #[message(flow)]
    async fn claim_address(flow: &mut Flow<'_, Self>, email: String) {
        let address = flow.entity::<Email>(EMAILS, email);
        match flow.call(&address, Claim { customer: flow.id() }).await {
            Ok(()) => flow.with("activate", |customer, _| customer.profile.is_active = true).await,
            Err(_) => flow.with("delete", |_, ctx| ctx.delete()).await,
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
        self.check_active(self.profile.open_transfers < TRANSFERS_MAX)?;
        self.transfers += 1;
        self.profile.open_transfers += 1;
        ctx.remind(format!("top-up-{}", self.transfers), When::now(), Charge { cents: cents.into() });
        Ok(())
    }

    #[message(flow)]
    async fn charge(flow: &mut Flow<'_, Self>, cents: i64) {
        let is_accepted = transfer(flow, cents).await;
        flow.with("book", |customer, _| {
            customer.profile.open_transfers -= 1;
            if is_accepted {
                customer.book(Line { cents, order: None });
            }
        })
        .await;
    }

    /// Orders a seat, and returns the id of the order.
    #[message(derive(JsonSchema))]
    pub fn order_seat(&mut self, show: String, seat: u32, ctx: &mut Ctx<Self>) -> Result<String, Refused> {
        self.check_active(self.orders < ORDERS_MAX)?;
        (show.len() <= ID_BYTES_MAX).then_some(()).ok_or(Refused::BadId)?;
        self.orders += 1;
        let order = order_id(&ctx.id(), self.orders);
        ctx.post(&ctx.entity::<Order>(ORDERS, &*order), Checkout { customer: ctx.id().into(), show, seat });
        Ok(order)
    }

    #[message]
    pub(crate) fn debit(&mut self, order: EntityId, cents: u32) -> Result<(), Refused> {
        self.check_active(true)?;
        if self.profile.cents < cents.into() {
            return Err(Refused::NoMoney);
        }
        self.book(Line { cents: -i64::from(cents), order: Some(order.to_string()) });
        Ok(())
    }

    /// Pays the wallet back to the card, and erases the customer, their address and their orders.
    #[message(derive(JsonSchema))]
    pub fn erase_all(&mut self, ctx: &mut Ctx<Self>) -> Result<(), Refused> {
        self.check_active(self.profile.open_transfers == 0)?;
        self.profile.is_active = false;
        let Profile { email, cents, .. } = self.profile.clone();
        ctx.remind("erase", When::now(), CloseAccount { email, cents, orders: self.orders });
        Ok(())
    }

    #[message(flow)]
    async fn close_account(flow: &mut Flow<'_, Self>, email: String, cents: i64, orders: u32) {
        for number in 1..=orders {
            let order = flow.entity::<Order>(ORDERS, order_id(&flow.id(), number));
            flow.call(&order, Erase).await;
        }
        transfer(flow, -cents).await;
        let address = flow.entity::<Email>(EMAILS, email);
        flow.call(&address, Unclaim).await;
        flow.with("delete", |_, ctx| ctx.delete()).await;
    }

    fn book(&mut self, line: Line) {
        self.profile.cents += line.cents;
        self.statement.push(line);
    }

    fn check_active(&self, has_room: bool) -> Result<(), Refused> {
        self.profile.is_active.then_some(()).ok_or(Refused::NotFound)?;
        has_room.then_some(()).ok_or(Refused::Busy)
    }
}

/// Calls the provider until it answers. Each attempt has the same key, so the card pays once.
fn transfer<'f>(flow: &'f mut Flow<'_, Customer>, cents: i64) -> Step<'f, bool> {
    #[expect(clippy::expect_used, reason = "`Shop::start` says that customers need it")]
    let provider = flow.provided::<Provider>().expect("a provider");
    let customer = flow.id();
    flow.run("card", move |_, attempt| provider.transfer(&format!("{customer}/{}", attempt.key), cents))
}

fn order_id(customer: &EntityId, number: u32) -> String {
    format!("{customer}/{number:04}")
}
