//! An actor with reads, writes and a typed error: `cargo run --example 02_account`.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use casty::prelude::*;

#[message]
struct Deposit {
    amount: u64,
}

#[message]
struct Withdraw {
    amount: u64,
}

#[message]
struct GetBalance;

#[message]
#[derive(Debug, thiserror::Error)]
#[error("balance is {balance}, cannot withdraw {amount}")]
struct Overdrawn {
    balance: u64,
    amount: u64,
}

struct Account {
    balance: u64,
}

#[actor]
impl Account {
    /// A `&mut self` handler is a write. It returns the reply.
    #[handler]
    fn deposit(&mut self, deposit: Deposit) -> u64 {
        self.balance += deposit.amount;
        self.balance
    }

    /// The caller receives the error with its type.
    #[handler]
    async fn withdraw(&mut self, withdraw: Withdraw) -> Result<u64, Overdrawn> {
        let Withdraw { amount } = withdraw;
        match self.balance.checked_sub(amount) {
            Some(rest) => self.balance = rest,
            None => return Err(Overdrawn { balance: self.balance, amount }),
        }
        Ok(self.balance)
    }

    /// A `&self` handler is a read.
    #[handler]
    fn balance(&self, _: GetBalance) -> u64 {
        self.balance
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let system = ActorSystem::new("bank");
    let alice = system.spawn(Account { balance: 0 }).named("alice").await?;

    alice.send(Deposit { amount: 70 }).await?;
    println!("after a deposit: {}", alice.deposit(Deposit { amount: 30 }).await?);
    println!("after a withdrawal: {}", alice.ask(Withdraw { amount: 40 }).await?);
    match alice.withdraw(Withdraw { amount: 999 }).await {
        Err(AskError::Handler(overdrawn)) => println!("refused: {overdrawn}"),
        other => println!("unexpected: {other:?}"),
    }
    println!("in the end: {}", alice.balance(GetBalance).await?);
    system.shutdown().await;
    Ok(())
}
