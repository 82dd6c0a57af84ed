//! The order of one seat. It holds the seat until it is paid, or its time is up.

use std::time::Duration;

use casty::data::SortKey;
use casty::durable::When;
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

    #[message]
    pub(crate) fn place(&mut self, customer: EntityId, show: String, seat: u32, ctx: &mut Ctx<Self>) {
        (self.customer, self.show, self.seat) = (customer.into(), show, seat);
        ctx.post(&self.show(ctx), Hold { seat, order: ctx.id() });
    }

    #[message]
    pub(crate) fn held(&mut self, offer: Option<Offer>, ctx: &mut Ctx<Self>) {
        match offer {
            // The order was erased meanwhile, and has released the seat.
            _ if !ctx.exists() => {}
            Some(Offer { cents, lasts }) => {
                (self.status, self.cents) = (Status::Held, cents);
                ctx.remind("expire", When::after(lasts), Expire);
            }
            None => self.status = Status::Refused(Refused::SeatTaken),
        }
    }

    #[message]
    fn expire(&mut self, ctx: &mut Ctx<Self>) {
        self.refuse(Refused::Expired, ctx);
    }

    /// Begins to pay from the wallet.
    #[message(derive(JsonSchema))]
    pub fn pay(&mut self, ctx: &mut Ctx<Self>) -> Result<(), Refused> {
        (self.status == Status::Held).then_some(()).ok_or(Refused::NotHeld)?;
        self.status = Status::Paying;
        ctx.forget("expire");
        ctx.post(&ctx.entity::<Customer>(CUSTOMERS, &*self.customer), Debit { order: ctx.id(), cents: self.cents });
        Ok(())
    }

    #[message]
    pub(crate) fn debited(&mut self, is_paid: bool, ctx: &mut Ctx<Self>) {
        if !is_paid {
            return self.refuse(Refused::NoMoney, ctx);
        }
        self.status = Status::Paid;
        ctx.post(&self.show(ctx), Sell { seat: self.seat, cents: self.cents });
    }

    /// It follows all other posts of the customer. A seat that is sold stays sold.
    #[message]
    pub(crate) fn erase(&mut self, ctx: &mut Ctx<Self>) {
        self.refuse(Refused::NotFound, ctx);
        ctx.delete();
    }

    #[message(derive(JsonSchema))]
    pub fn get_status(&self) -> Status {
        self.status.clone()
    }

    fn refuse(&mut self, why: Refused, ctx: &mut Ctx<Self>) {
        self.status = Status::Refused(why);
        ctx.post(&self.show(ctx), Release { seat: self.seat, order: ctx.id() });
    }

    fn show(&self, ctx: &Ctx<Self>) -> EntityRef<Show> {
        ctx.entity(SHOWS, &*self.show)
    }
}
