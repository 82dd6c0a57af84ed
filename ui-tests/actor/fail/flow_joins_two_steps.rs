use casty::durable::{Flow, When};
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
        tokio::join!(flow.sleep("one", When::now()), flow.sleep("two", When::now()));
    }
}

fn main() {}
