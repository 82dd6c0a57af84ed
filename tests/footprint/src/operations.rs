//! Calls the database stores, `spawn_on`, a client, backups, a monitor and a recovery. This program is only compiled.

use casty::admin::recover;
use casty::cluster::{Client, ClientConfig};
use casty::prelude::*;
use casty::storage::{PostgresStore, SqliteStore};

/// An actor that other nodes can spawn.
struct Worker;

#[actor]
impl Worker {
    fn new(_number: u32) -> Self {
        Self
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    recover(["backup".into()], "data").await?;
    let config = NodeConfig::new("127.0.0.1:0").tls(Tls::insecure()).data_dir("data");
    let config = config.entity_store("postgres", PostgresStore::connect("host=127.0.0.1").await?);
    let node = Node::start(config.entity_store("sqlite", SqliteStore::open("entities.sqlite").await?)).await?;
    let _worker: ActorRef<Worker> = node.spawn_on(node.id(), 1).await?;

    let client = Client::connect(ClientConfig::new([node.address()]).tls(Tls::insecure())).await?;
    client.shutdown().await;
    node.backup("next-backup").await?;
    node.backup_cluster("whole-backup").await?;
    node.monitor().cluster().await;
    node.hand_over().await;
    node.leave().await?;
    Ok(())
}
