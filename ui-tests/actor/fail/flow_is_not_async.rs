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

    #[message(flow)]
    fn checkout(flow: &mut Flow<'_, Self>) {
        flow.with("pay", |_, _| ()).await;
    }
}

fn main() {}
