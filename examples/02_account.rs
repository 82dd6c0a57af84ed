//! An entity on one node, with reads, writes and a typed error: `cargo run --example 02_account`.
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

/// An entity is an actor with an id and stored state.
#[persistent]
struct Account {
    balance: u64,
}

#[actor]
impl Account {
    /// The first message to an id creates its account.
    fn new(_id: EntityId) -> Self {
        Self { balance: 0 }
    }

    /// A `&mut self` handler is a write. The caller gets the reply after the change is stored.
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
    tracing_subscriber::fmt().with_env_filter("warn").init();

    // A cluster of one node. Without a `data_dir`, it stores the state in memory.
    let node = Node::start(NodeConfig::new("127.0.0.1:0").tls(Tls::insecure())).await?;
    node.ready().await?;
    let accounts = node.entities::<Account>("account").start().await?;
    let alice = accounts.entity("alice");

    alice.send(Deposit { amount: 70 }).await?;
    println!("after a deposit: {}", alice.deposit(Deposit { amount: 30 }).await?);
    println!("after a withdrawal: {}", alice.ask(Withdraw { amount: 40 }).await?);
    match alice.withdraw(Withdraw { amount: 999 }).await {
        Err(AskError::Handler(overdrawn)) => println!("refused: {overdrawn}"),
        other => println!("unexpected: {other:?}"),
    }
    println!("in the end: {}", alice.balance(GetBalance).await?);
    node.shutdown().await;
    Ok(())
}
