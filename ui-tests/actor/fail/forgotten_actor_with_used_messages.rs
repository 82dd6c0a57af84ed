use casty::prelude::*;

#[message]
enum Status {
    Open,
}

struct Account(u64);

impl Account {
    #[message]
    fn deposit(&mut self, cents: u64) {
        self.0 += cents;
    }

    #[message]
    fn status(&self) -> Status {
        Status::Open
    }
}

async fn call(account: ActorRef<Account>) {
    let _ = account.ask(Deposit { cents: 1 }).await;
    let _ = account.send(account_msg::Deposit { cents: 1 }).await;
    let _: Option<Status> = account.status().await.ok();
}

fn main() {}
