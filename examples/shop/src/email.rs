//! An e-mail address. It is the id of its entity, and so it is unique.

use casty::prelude::*;

use crate::Refused;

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
    pub(crate) fn claim(&mut self, customer: EntityId) -> Result<(), Refused> {
        if self.owner.is_some() {
            return Err(Refused::EmailTaken);
        }
        self.owner = Some(customer);
        Ok(())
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
