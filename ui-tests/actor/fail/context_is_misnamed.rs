use casty::prelude::*;

struct Account(u64);

#[actor]
impl Account {
    #[message]
    fn close(&mut self, ctx: &mut Context<Self>) {
        ctx.stop();
    }
}

async fn call(account: ActorRef<Account>) {
    let _ = account.ask(Close).await;
}

fn main() {}
