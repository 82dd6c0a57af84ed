//! Three nodes call an entity, and the node that runs it is lost: `cargo run --example 03_cluster`.
//!
//! All nodes run in one process here, so that the example needs one terminal only. In production, each node is a process on its
//! own machine, and only the addresses change.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use casty::prelude::*;
use tracing_subscriber::EnvFilter;

#[message]
struct Count;

#[message]
struct GetTotal;

/// All fields are state, which is replicated to three nodes.
#[persistent]
struct Visits {
    total: u64,
}

#[actor]
impl Visits {
    /// The first message to an entity creates it from its id.
    fn new(_id: EntityId) -> Self {
        Self { total: 0 }
    }

    /// A write: the reply leaves after a majority of the replicas has the new total.
    #[handler]
    fn count(&mut self, _: Count) -> u64 {
        self.total += 1;
        self.total
    }

    /// A read: it sees every write that was answered before.
    #[handler]
    fn total(&self, _: GetTotal) -> u64 {
        self.total
    }
}

/// Settings of one of three nodes. Port 0 is any free port. On one machine, links may be plaintext: see `12_tls_cluster`.
fn config(name: &str) -> NodeConfig {
    NodeConfig::new("127.0.0.1:0").tls(Tls::insecure()).node_id(name).expected_size(3)
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("warn"));
    tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).init();

    // The other nodes find the cluster through the first one.
    let first = Node::start(config("node-1")).await?;
    let second = Node::start(config("node-2").seeds([first.address()])).await?;
    let third = Node::start(config("node-3").seeds([first.address()])).await?;
    let mut nodes = vec![first, second, third];

    // Each node calls the same entity and reaches the same instance.
    for node in &nodes {
        node.ready().await?;
        let visits = node.entities::<Visits>("visits").start().await?;
        println!("{} counts visit {}", node.id(), visits.entity("front-page").count(Count).await?);
    }

    // The node that runs the entity stops without notice, as in a crash.
    let visits = nodes[0].entities::<Visits>("visits").start().await?;
    let group = visits.group_of("front-page");
    let leaders = nodes[0].leaders();
    let runs_it = leaders.into_iter().find(|(id, _)| *id == group).and_then(|(_, leader)| leader);
    if let Some(place) = nodes.iter().position(|node| Some(node.id()) == runs_it) {
        println!("{} runs the entity, and is lost", nodes.remove(place).id());
    }

    // Another node has the state and takes over. The calls below wait for this, less than a second.
    for node in &nodes {
        let visits = node.entities::<Visits>("visits").start().await?;
        println!("{} still knows of {} visits", node.id(), visits.entity("front-page").total(GetTotal).await?);
        println!("{} counts visit {}", node.id(), visits.entity("front-page").count(Count).await?);
    }
    for node in &nodes {
        node.shutdown().await;
    }
    Ok(())
}
