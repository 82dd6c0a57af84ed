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

    #[flow]
    async fn checkout(flow: &mut Run<'_, Self>, lines: Vec<u32>) {
        let mut lines = lines;
        flow.with("sort", |_, _| lines.sort()).await;
    }
}

fn main() {}
