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
    async fn checkout(flow: &mut Flow<'_, Self>) -> u32 {
        flow.with("pay", |_, _| 1).await
    }

    fn ended(&mut self, _: u32) {}
}

fn main() {}
