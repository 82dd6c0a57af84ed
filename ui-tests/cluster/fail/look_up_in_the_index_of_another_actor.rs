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

#[persistent(index(cents))]
struct Account {
    cents: u64,
}

async fn count(orders: Entities<Order>) {
    let _ = orders.index(Account::BY_CENTS).count().await;
}

fn main() {}
