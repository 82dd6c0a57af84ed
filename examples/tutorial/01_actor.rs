use casty::prelude::*;

#[message]
#[derive(Debug, PartialEq, thiserror::Error)]
enum Refused {
    #[error("the account has too little money")]
    TooLittle,
}

struct Account {
    cents: i64,
}

#[actor]
impl Account {
    #[message]
    fn deposit(&mut self, cents: u32) -> Result<i64, Refused> {
        self.book(i64::from(cents))
    }

    #[message]
    fn withdraw(&mut self, cents: u32) -> Result<i64, Refused> {
        self.book(-i64::from(cents))
    }

    #[message]
    fn balance(&self) -> i64 {
        self.cents
    }

    fn book(&mut self, cents: i64) -> Result<i64, Refused> {
        if self.cents + cents < 0 {
            return Err(Refused::TooLittle);
        }
        self.cents += cents;
        Ok(self.cents)
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let system = ActorSystem::new("bank");
    let ann = system.spawn(Account { cents: 0 }).await?;
    println!("ann has {} cents", ann.deposit(500).await?);

    let mut tasks = Vec::new();
    for _ in 0..100 {
        let ann = ann.clone();
        tasks.push(tokio::spawn(async move { ann.withdraw(30).await }));
    }
    let mut refused = 0;
    for task in tasks {
        if task.await? == Err(AskError::Handler(Refused::TooLittle)) {
            refused += 1;
        }
    }
    println!("{refused} of 100 withdrawals are refused");
    println!("ann has {} cents", ann.balance().await?);
    system.shutdown().await;
    Ok(())
}
