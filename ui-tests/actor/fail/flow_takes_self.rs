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
    async fn checkout(&mut self, flow: &mut Flow<'_, Self>) {
        self.is_paid = flow.with("pay", |_, _| true).await;
    }
}

fn main() {}
