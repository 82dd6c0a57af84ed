//! A show and its seats.

use std::collections::{BTreeMap, BTreeSet};

use casty::prelude::*;
use schemars::JsonSchema;

use crate::Refused;
use crate::order::Offer;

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

#[persistent]
#[derive(Debug, Default)]
pub struct Show {
    seats: u32,
    offer: Option<Offer>,
    /// The order of each seat that is held.
    held: BTreeMap<u32, EntityId>,
    /// A seat that is sold names nobody, so its buyer can be erased.
    sold: BTreeSet<u32>,
    revenue: u64,
}

#[actor(name = "shop.Show", messages = "shop.show")]
impl Show {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message(derive(JsonSchema))]
    pub fn create(&mut self, seats: u32, offer: Offer) -> Result<(), Refused> {
        self.offer.is_none().then_some(()).ok_or(Refused::BadId)?;
        (self.seats, self.offer) = (seats, Some(offer));
        Ok(())
    }

    #[message]
    pub(crate) fn hold(&mut self, seat: u32, order: EntityId) -> Result<Offer, Refused> {
        let is_free = seat < self.seats && !self.sold.contains(&seat) && !self.held.contains_key(&seat);
        if !is_free {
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
        self.held.remove(&seat);
        self.sold.insert(seat);
        self.revenue += u64::from(cents);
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
