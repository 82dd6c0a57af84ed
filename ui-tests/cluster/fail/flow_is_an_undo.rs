use casty::durable::Flow;
use casty::prelude::*;

#[persistent]
struct Order {}

#[actor]
impl Order {
    fn new(_: EntityId) -> Self {
        Self {}
    }

    #[message]
    fn pay(&mut self) {}

    #[message(flow)]
    async fn refund(_flow: &mut Flow<'_, Self>) {}

    #[message(flow)]
    async fn checkout(flow: &mut Flow<'_, Self>, order: EntityRef<Order>) {
        flow.call(&order, Pay).undo(Refund).await;
    }
}

fn main() {}
