//! The order of one seat. It holds the seat until it is paid, or its time is up.

use std::time::Duration;

use casty::data::SortKey;
use casty::durable::{Flow, When};
use casty::prelude::*;
use schemars::JsonSchema;

use crate::customer::{Customer, Debit};
use crate::show::{Hold, Release, Sell, Show};
use crate::{CUSTOMERS, Refused, SHOWS};

#[message]
#[derive(Clone, Debug, Default, PartialEq, Eq, SortKey, JsonSchema)]
pub enum Status {
    /// The show has not answered yet. An unknown order has this status too.
    #[default]
    Placing,
    Held,
    Paying,
    Paid,
    Refused(Refused),
}

/// The conditions on which a show holds a seat.
#[message]
#[derive(Clone, Debug, JsonSchema)]
pub struct Offer {
    pub cents: u32,
    pub lasts: Duration,
}

#[persistent(version = 2, back_to = 1, index(customer, status))]
#[derive(Debug, Default)]
pub struct Order {
    customer: String,
    show: String,
    seat: u32,
    cents: u32,
    status: Status,
}

#[actor(name = "shop.Order", messages = "shop.order")]
impl Order {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    /// Sells a seat if the customer pays in time. After an `Err` or an erasure, the seat is released.
    #[message(flow, then = Self::checked_out)]
    pub(crate) async fn checkout(
        flow: &mut Flow<'_, Self>,
        customer: String,
        show: String,
        seat: u32,
    ) -> Result<(), Refused> {
        let buyer = flow.entity::<Customer>(CUSTOMERS, &*customer);
        let seller = flow.entity::<Show>(SHOWS, &*show);
        flow.with("place", |order, _| *order = Self { customer, show, seat, ..Self::default() }).await;

        let Offer { cents, lasts } = flow.call(&seller, Hold { seat, order: flow.id() }).undo(Release { seat }).await?;
        flow.with("offer", |order, _| order.offer(cents)).await;
        if !flow.until("pay", When::after(lasts), |order| order.status == Status::Paying).await {
            return Err(Refused::Expired);
        }
        flow.call(&buyer, Debit { order: flow.id(), cents }).await?;
        flow.call(&seller, Sell { seat, cents }).await;
        Ok(())
    }

    fn offer(&mut self, cents: u32) {
        self.status = Status::Held;
        self.cents = cents;
    }

    fn checked_out(&mut self, result: Result<(), Refused>) {
        self.status = result.map_or_else(Status::Refused, |()| Status::Paid);
    }

    /// Begins to pay from the wallet.
    #[message(derive(JsonSchema))]
    pub fn pay(&mut self) -> Result<(), Refused> {
        (self.status == Status::Held).then_some(()).ok_or(Refused::NotHeld)?;
        self.status = Status::Paying;
        Ok(())
    }

    /// Stops the checkout. A seat that is paid for is still sold.
    #[message]
    pub(crate) fn erase(&mut self, ctx: &mut Ctx<Self>) {
        ctx.delete();
    }

    #[message(derive(JsonSchema))]
    pub fn get_status(&self) -> Status {
        self.status.clone()
    }
}
