use casty::durable::Run;
use casty::prelude::*;

#[persistent]
struct Order {
    is_paid: bool,
}

async fn pay(_flow: &mut Run<'_, Order>) {}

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
