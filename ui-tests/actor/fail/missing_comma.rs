use casty::prelude::*;

struct Account(u64);

#[actor]
impl Account {
    #[message]
    fn add(&mut self, euros: u64 cents: u64) {
        self.0 += 100 * euros + cents;
    }

    #[message]
    fn balance(&self) -> u64 {
        self.0
    }
}

async fn call(account: ActorRef<Account>) {
    let _ = account.balance().await;
    let _ = account.add(1, 2).await;
}

fn main() {}
