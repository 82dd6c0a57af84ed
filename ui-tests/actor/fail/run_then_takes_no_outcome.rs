use casty::durable::Run;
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

    #[flow(then = Self::ended)]
    async fn checkout(flow: &mut Run<'_, Self>) -> Result<(), String> {
        flow.with("pay", |order, _| order.is_paid = true).await;
        Ok(())
    }

    fn ended(&mut self, _result: Result<(), String>) {}
}

fn main() {}
