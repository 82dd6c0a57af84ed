use casty::prelude::*;

struct Account(u64);

#[actor]
impl Account {
    #[message]
    fn close(&mut self) -> std::io::Result<()> {
        Ok(())
    }

    #[message]
    fn balance(&self) -> u64 {
        self.0
    }
}

async fn call(account: ActorRef<Account>) {
    let _ = account.balance().await;
    let _ = account.close().await;
}

fn main() {}
