use casty::prelude::*;

mod loans {
    use super::*;

    #[actor]
    impl Account {
        #[message]
        fn lend(&mut self) {}
    }
}

struct Account(u64);

#[actor]
impl Account {
    #[message]
    fn close(&mut self) {}

    #[message]
    fn balance(&self) -> u64 {
        self.0
    }
}

async fn call(account: ActorRef<Account>) {
    let _ = account.balance().await;
}

fn main() {}
