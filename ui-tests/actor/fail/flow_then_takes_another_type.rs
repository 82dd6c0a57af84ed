use casty::durable::Flow;
use casty::prelude::*;

#[persistent]
struct Order {
    is_paid: bool,
}

#[actor]
impl Order {
    fn new(_: EntityId) -> Self {
        Self { is_paid: false }
    }

    #[message(flow, then = Self::ended)]
    async fn checkout(flow: &mut Flow<'_, Self>) -> Result<(), String> {
        flow.with("pay", |_, _| Ok(())).await
    }

    fn ended(&mut self, is_paid: bool) {
        self.is_paid = is_paid;
    }
}

fn main() {}
