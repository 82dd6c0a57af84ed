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
    async fn checkout(flow: &mut Flow<'_, Self>) -> Result<(), String> {
        flow.with("pay", |_, _| Err("no money".to_owned())).await
    }
}

fn main() {}
