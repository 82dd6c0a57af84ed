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

    #[flow]
    async fn checkout(flow: &mut casty::durable::Flow<'_, Self>) {
        flow.with("pay", |order, _| order.is_paid = true).await;
    }
}

fn main() {}
