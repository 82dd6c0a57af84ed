use casty::prelude::*;

struct Account(u64);

#[actor]
impl Account {
    #[message]
    fn add(&mut self) -> u64 {
        self.0 += 1
        self.0
    }

    #[message]
    fn balance(&self) -> u64 {
        self.0
    }
}

async fn call(account: ActorRef<Account>) {
    let _ = account.balance().await;
    let _ = account.add().await;
}

fn main() {}
