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
    async fn checkout(flow: &mut Flow<'_, Self>) {
        let mut is_paid = false;
        flow.with("read", |order, _| is_paid = order.is_paid).await;
        assert!(is_paid);
    }
}

fn main() {}
