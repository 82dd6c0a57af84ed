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
    async fn checkout(flow: &mut Flow<'_, Self>, ctx: &mut Ctx<Self>) {
        flow.with("id", |_, _| ctx.id()).await;
    }
}

fn main() {}
