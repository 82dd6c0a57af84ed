use casty::durable::Run;
use casty::prelude::*;

#[persistent]
struct Order {
    is_paid: bool,
}

async fn pay(flow: &mut Run<'_, Order>) {
    flow.with("pay", |order, _| order.is_paid = true).await;
}

#[actor]
impl Order {
    fn new(_: EntityId) -> Self {
        Self { is_paid: false }
    }

    #[flow]
    async fn checkout(flow: &mut Run<'_, Self>) {
        pay(flow).await;
    }
}

fn main() {}
