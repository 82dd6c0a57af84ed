use casty::prelude::*;

struct Loan;

struct Account(u64);

#[actor]
impl Account {
    #[message]
    fn loans(&self) -> Vec<(u64, Loan)> {
        Vec::new()
    }

    #[message]
    fn balance(&self) -> u64 {
        self.0
    }
}

async fn call(account: ActorRef<Account>) {
    let _ = account.balance().await;
}

fn main() {}
