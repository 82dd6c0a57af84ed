//! A reminder is a timer that is stored. This one is set by a node that then stops, and fires on the next one.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::path::Path;
use std::time::Duration;

use casty::durable::When;
use casty::prelude::*;

#[persistent]
struct Auction {
    is_closed: bool,
}

#[actor(name = "auctions.Auction", messages = "auctions")]
impl Auction {
    fn new(_id: EntityId) -> Self {
        Self { is_closed: false }
    }

    #[message]
    fn open(&mut self, lasts: Duration, ctx: &mut Ctx<Self>) {
        ctx.remind("close", When::after(lasts), Close);
    }

    #[message]
    fn close(&mut self) {
        self.is_closed = true;
    }

    #[message]
    fn is_closed(&self) -> bool {
        self.is_closed
    }
}

async fn start(folder: &Path) -> Result<(Entities<Auction>, Node), BoxError> {
    let config = NodeConfig::new("127.0.0.1:0").tls(Tls::insecure()).node_id("node-1").data_dir(folder);
    let node = Node::start(config).await?;
    node.ready().await?;
    Ok((node.entities("auction").start().await?, node))
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().with_env_filter("warn").init();

    let folder = tempfile::tempdir()?;
    let (auctions, node) = start(folder.path()).await?;
    auctions.entity("vase").open(Duration::from_secs(1)).await?;
    node.shutdown().await;

    let (auctions, node) = start(folder.path()).await?;
    // A subscription yields the present answer, and then each one that differs.
    let mut answers = auctions.subscribe("vase", IsClosed);
    while answers.next().await.transpose()? == Some(false) {
        println!("the auction runs");
    }
    println!("the auction is closed");
    node.shutdown().await;
    Ok(())
}
