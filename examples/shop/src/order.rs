//! The order of one seat. It holds the seat until it is paid, or its time is up.

use std::time::{Duration, SystemTime};

use casty::data::SortKey;
use casty::durable::{Outcome, Run, When};
use casty::prelude::*;
use schemars::JsonSchema;

use crate::customer::{Credit, Customer, Debit};
use crate::show::{ForgetBuyer, Hold, Release, Sell, Show, TakeBack};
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
    Refunding,
    /// The seat is free again, and its price is in the wallet.
    Refunded,
}

/// The conditions on which a show holds a seat.
#[message]
#[derive(Clone, Debug, JsonSchema)]
pub struct Offer {
    pub cents: u32,
    pub lasts: Duration,
}

#[persistent(version = 3, back_to = 1, default(paid_at), index(customer, status))]
#[derive(Debug, Default)]
pub struct Order {
    customer: String,
    show: String,
    seat: u32,
    cents: u32,
    status: Status,
    /// For reports. An order that an earlier version has sold has none.
    paid_at: Option<SystemTime>,
}

#[actor(name = "shop.Order", messages = "shop.order")]
impl Order {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    /// Sells a seat if the customer pays in time. After an `Err` or a cancel, the seat is released. The debit has no undo, so a cancel
    /// comes too late after it.
    ///
    /// A finished run keeps its input, so that support can see which seat a failed order asked for. The input outlives
    /// an erasure until the run expires, so it holds only ids.
    #[flow(then = Self::checked_out, keep_input)]
    pub(crate) async fn checkout(
        flow: &mut Run<'_, Self>,
        customer: String,
        show: String,
        seat: u32,
    ) -> Result<(), Refused> {
        let buyer = flow.entity::<Customer>(CUSTOMERS, &*customer);
        let seller = flow.entity::<Show>(SHOWS, &*show);
        let placed = || Self { customer: customer.clone(), show: show.clone(), seat, ..Self::default() };
        flow.with("place", |order, _| *order = placed()).undo_nothing().await;

        let Offer { cents, lasts } = flow.call(&seller, Hold { seat, order: flow.id() }).undo(Release { seat }).await?;
        flow.with("offer", |order, _| order.offer(cents)).undo_nothing().await;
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

    fn checked_out(&mut self, outcome: Outcome<Result<(), Refused>>, ctx: &mut Ctx<Self>) {
        self.status = outcome.unwrap_or(Err(Refused::Cancelled)).map_or_else(Status::Refused, |()| Status::Paid);
        if self.status == Status::Paid {
            self.paid_at = Some(ctx.now());
        }
    }

    /// Begins to pay from the wallet.
    #[message(derive(JsonSchema))]
    pub fn pay(&mut self) -> Result<(), Refused> {
        (self.status == Status::Held).then_some(()).ok_or(Refused::NotHeld)?;
        self.status = Status::Paying;
        Ok(())
    }

    /// Cancels the order, and returns the cents that are refunded to the wallet.
    #[flow(then = Self::cancelled, derive(JsonSchema))]
    pub async fn cancel(flow: &mut Run<'_, Self>) -> Result<u32, Refused> {
        flow.with("stop", Self::stop).undo_nothing().await?;
        flow.until("checkout", When::after(Duration::MAX), Self::is_settled).await;
        let Some((customer, show, seat, cents)) = flow.bind("refund", |order, _| order.begin_refund()).await else {
            return Ok(0);
        };
        flow.call(&flow.entity::<Show>(SHOWS, show), TakeBack { seat, cents }).await;
        flow.call(&flow.entity::<Customer>(CUSTOMERS, customer), Credit { order: flow.id(), cents }).await;
        Ok(cents)
    }

    /// Returns the customer, the show, the seat and the price, if the order is paid.
    fn begin_refund(&mut self) -> Option<(String, String, u32, u32)> {
        if self.status != Status::Paid {
            return None;
        }
        self.status = Status::Refunding;
        Some((self.customer.clone(), self.show.clone(), self.seat, self.cents))
    }

    fn cancelled(&mut self, outcome: Outcome<Result<u32, Refused>>) {
        // A run that is cancelled in the queue must not touch the refund of the run before it.
        let has_started = outcome.as_ref().err().is_none_or(|cancelled| cancelled.step.is_some());
        if has_started && self.status == Status::Refunding {
            self.status = if outcome.is_ok() { Status::Refunded } else { Status::Paid };
        }
    }

    /// Deletes the order. A seat that is paid for is still sold.
    #[flow]
    pub(crate) async fn erase(flow: &mut Run<'_, Self>) -> Result<(), Refused> {
        flow.with("stop", Self::stop).undo_nothing().await?;
        flow.until("checkout", When::after(Duration::MAX), Self::is_settled).await;
        let (show, seat) = flow.with("seat", |order, _| (order.show.clone(), order.seat)).await;
        flow.call(&flow.entity::<Show>(SHOWS, show), ForgetBuyer { seat, order: flow.id() }).await;
        // A refund may have begun meanwhile.
        flow.until("refund", When::after(Duration::MAX), Self::is_settled).await;
        flow.with("delete", |_, ctx| ctx.delete()).await;
        Ok(())
    }

    /// Cancels the checkout. An order that was never placed, or is erased, must not come to exist.
    fn stop(&mut self, ctx: &mut Ctx<Self>) -> Result<(), Refused> {
        if self.customer.is_empty() {
            ctx.delete();
            return Err(Refused::NotFound);
        }
        ctx.cancel_flow::<Checkout>();
        Ok(())
    }

    /// Returns whether no seat and no money is under way.
    fn is_settled(&self) -> bool {
        matches!(self.status, Status::Paid | Status::Refused(_) | Status::Refunded)
    }

    #[message(derive(JsonSchema))]
    pub fn get_status(&self) -> Status {
        self.status.clone()
    }
}
