use casty::prelude::*;

#[persistent]
struct Counter(u64);

#[actor]
impl Counter {
    #[message(flow, transient)]
    async fn add(flow: &mut casty::durable::Flow<'_, Self>) {
        flow.with("add", |counter, _| counter.0 += 1).await;
    }
}

fn main() {}
