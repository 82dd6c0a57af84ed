//! A show and its seats.

use std::collections::{BTreeMap, BTreeSet};

use casty::durable::Run;
use casty::prelude::*;
use schemars::JsonSchema;

use crate::order::{Cancel, Offer, Order};
use crate::{ORDERS, Refused};

/// A fan-out has no more items than this.
const SEATS_MAX: u32 = 10_000;

#[message]
#[derive(Clone, Debug, PartialEq, Eq, JsonSchema)]
pub struct Seats {
    pub free: usize,
    pub held: usize,
    pub sold: usize,
    pub revenue: u64,
}

/// The seats of a show, which are numbered from 0. A seat that is neither held nor sold is free.
#[message]
#[derive(Clone, Debug, PartialEq, Eq, JsonSchema)]
pub struct SeatMap {
    pub seats: u32,
    /// The price of a seat.
    pub cents: u32,
    pub held: BTreeSet<u32>,
    pub sold: BTreeSet<u32>,
}

#[persistent(version = 2, back_to = 1, default(buyers, is_off))]
#[derive(Debug, Default)]
pub struct Show {
    seats: u32,
    offer: Option<Offer>,
    /// The order of each seat that is held.
    held: BTreeMap<u32, EntityId>,
    sold: BTreeSet<u32>,
    revenue: u64,
    /// The order of each seat that is sold, unless its buyer is erased.
    buyers: BTreeMap<u32, EntityId>,
    is_off: bool,
}

#[actor(name = "shop.Show", messages = "shop.show")]
impl Show {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message(derive(JsonSchema))]
    pub fn create(&mut self, seats: u32, offer: Offer) -> Result<(), Refused> {
        self.offer.is_none().then_some(()).ok_or(Refused::BadId)?;
        (seats <= SEATS_MAX).then_some(()).ok_or(Refused::TooLarge)?;
        self.seats = seats;
        self.offer = Some(offer);
        Ok(())
    }

    #[message]
    pub(crate) fn hold(&mut self, seat: u32, order: EntityId) -> Result<Offer, Refused> {
        let is_free = seat < self.seats && !self.sold.contains(&seat) && !self.held.contains_key(&seat);
        if !is_free || self.is_off {
            return Err(Refused::SeatTaken);
        }
        let offer = self.offer.clone().ok_or(Refused::SeatTaken)?;
        self.held.insert(seat, order);
        Ok(offer)
    }

    #[message]
    pub(crate) fn release(&mut self, seat: u32) {
        self.held.remove(&seat);
    }

    #[message]
    pub(crate) fn sell(&mut self, seat: u32, cents: u32) {
        self.buyers.extend(self.held.remove_entry(&seat));
        self.sold.insert(seat);
        self.revenue += u64::from(cents);
    }

    #[message]
    pub(crate) fn take_back(&mut self, seat: u32, cents: u32) {
        // If an operator has deleted the show, it has no seat to take back, but the refund goes on.
        if self.sold.remove(&seat) {
            self.buyers.remove(&seat);
            self.revenue -= u64::from(cents);
        }
    }

    #[message]
    pub(crate) fn forget_buyer(&mut self, seat: u32, order: EntityId) {
        if self.buyers.get(&seat) == Some(&order) {
            self.buyers.remove(&seat);
        }
    }

    /// Ends the sale, cancels all orders, and returns the cents that are refunded. It is safe to repeat this.
    #[flow(derive(JsonSchema))]
    pub async fn call_off(flow: &mut Run<'_, Self>) -> Result<u64, Refused> {
        let orders = flow.with("close", |show, _| show.close()).await?;
        let cancels = orders.into_iter().map(|order| (flow.entity::<Order>(ORDERS, order), Cancel)).collect();
        let outcomes = flow.children("refunds", 50, cancels).await;
        Ok(outcomes.into_iter().flatten().flatten().map(u64::from).sum())
    }

    /// Returns the orders that have a seat.
    fn close(&mut self) -> Result<Vec<EntityId>, Refused> {
        self.offer.as_ref().ok_or(Refused::NotFound)?;
        self.is_off = true;
        Ok(self.held.values().chain(self.buyers.values()).cloned().collect())
    }

    /// Subscribe to this for live counts.
    #[message(derive(JsonSchema))]
    pub fn count_seats(&self) -> Seats {
        let (held, sold) = (self.held.len(), self.sold.len());
        Seats { free: self.seats as usize - held - sold, held, sold, revenue: self.revenue }
    }

    /// Subscribe to this for a live map.
    #[message(derive(JsonSchema))]
    pub fn get_map(&self) -> SeatMap {
        SeatMap {
            seats: self.seats,
            cents: self.offer.as_ref().map_or(0, |offer| offer.cents),
            held: self.held.keys().copied().collect(),
            sold: self.sold.clone(),
        }
    }
}
