//! An e-mail address. It is the id of its entity, and so it is unique.
//!
//! It gets posts instead of the calls of a flow. An ended run is kept with the ids of its targets, and an erasure must leave no address.

use casty::prelude::*;

use crate::CUSTOMERS;
use crate::customer::{Claimed, Customer};

#[persistent]
#[derive(Debug, Default)]
pub struct Email {
    owner: Option<EntityId>,
}

#[actor(name = "shop.Email", messages = "shop.email")]
impl Email {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    pub(crate) fn claim(&mut self, customer: EntityId, ctx: &mut Ctx<Self>) {
        let is_granted = self.owner.is_none();
        ctx.post(&ctx.entity::<Customer>(CUSTOMERS, customer.clone()), Claimed { is_granted });
        self.owner.get_or_insert(customer);
    }

    #[message]
    pub(crate) fn unclaim(&mut self, ctx: &mut Ctx<Self>) {
        ctx.delete();
    }

    #[message]
    pub fn get_owner(&self) -> Option<EntityId> {
        self.owner.clone()
    }
}
