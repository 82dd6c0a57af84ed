//! A post moves money between two entities, and a key lets the caller repeat the payment. No crash can lose or double either.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use casty::prelude::*;

#[persistent]
struct Account {
    cents: u64,
}

#[actor(name = "bank.Account", messages = "bank")]
impl Account {
    fn new(_id: EntityId) -> Self {
        Self { cents: 0 }
    }

    /// The new balance and the post are stored together.
    #[message]
    fn pay(&mut self, to: String, cents: u64, ctx: &mut Ctx<Self>) -> Result<u64, String> {
        self.cents = self.cents.checked_sub(cents).ok_or("too little money")?;
        ctx.post(&ctx.entity::<Self>("account", to), Credit { cents });
        Ok(self.cents)
    }

    #[message]
    fn credit(&mut self, cents: u64) {
        self.cents += cents;
    }

    #[message]
    fn balance(&self) -> u64 {
        self.cents
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().with_env_filter("warn").init();

    let node = Node::start(NodeConfig::new("127.0.0.1:0").tls(Tls::insecure())).await?;
    node.ready().await?;
    let accounts = node.entities::<Account>("account").start().await?;
    accounts.entity("alice").credit(100).await?;
    for _ in 0..2 {
        println!("alice has {}", accounts.keyed("alice", "invoice-7").pay("bob".to_owned(), 30).await?);
    }
    let mut balances = accounts.subscribe("bob", Balance);
    while balances.next().await.transpose()? == Some(0) {}
    println!("bob has {}", accounts.entity("bob").balance().await?);
    node.shutdown().await;
    Ok(())
}
