use casty::prelude::*;

#[persistent(index(cents))]
struct Order {
    cents: u64,
}

#[actor]
impl Order {
    fn new(_: EntityId) -> Self {
        Self { cents: 0 }
    }

    #[message]
    fn pay(&mut self) {}
}

async fn count(orders: Entities<Order>) {
    let _ = orders.index(Order::BY_CENTS).prefix(1).count().await;
}

fn main() {}
