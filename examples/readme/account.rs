use casty::prelude::*;

#[persistent(cents)]
struct Account {
    cents: u64,
}

#[actor("account")]
impl Account {
    fn new(_id: EntityId) -> Self {
        Self { cents: 0 }
    }

    #[message]
    fn deposit(&mut self, cents: u32) -> u64 {
        self.cents += u64::from(cents);
        self.cents
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().with_env_filter("warn").init();
    let config = NodeConfig::new("127.0.0.1:0").node_id("node-1").data_dir("accounts");
    let node = Node::start(config.secret("replace this in production")).await?;
    let accounts = node.entities::<Account>(Account::NAME).start().await?;
    println!("ann has {} cents", accounts.entity("ann").deposit(100).await?);
    node.shutdown().await;
    Ok(())
}
