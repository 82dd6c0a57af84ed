//! A theatre, which sells one show at a time.

use casty::prelude::*;
use schemars::JsonSchema;

#[persistent]
#[derive(Debug, Default)]
pub struct Theatre {
    on_sale: Option<String>,
}

#[actor(name = "shop.Theatre", messages = "shop.theatre")]
impl Theatre {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    pub fn announce(&mut self, show: String) {
        self.on_sale = Some(show);
    }

    /// Returns the id of the show that is on sale.
    #[message(derive(JsonSchema))]
    pub fn get_on_sale(&self) -> Option<String> {
        self.on_sale.clone()
    }
}
