//! The nodes of casty, and the callers of casty, PostgreSQL and etcd. The scripts in `compare` start this program.
//!
//! - `node FOLDER NUMBER ADDRESSES [MEMORY_BYTES]` is the node with this place among the addresses, which have commas between them.
//! - `client ADDRESSES` calls these nodes.
//! - `postgres ADDRESS` calls a PostgreSQL server.
//! - `etcd ADDRESSES` calls the leader among these members.
//!
//! Each prints `{}` when it is ready, answers each [`Round`] of its input with a line of JSON, and stops at the end of its input.
//! A node also answers the lines `groups` and `compact`.

mod arrivals;
mod cluster;
mod entities;
mod etcd;
mod postgres;
mod round;
mod site;

use std::net::SocketAddr;
use std::{env, io};

use casty::prelude::*;
use tokio::runtime::Builder;

use crate::cluster::Handles;
use crate::postgres::Connection;
use crate::round::{Caller, Round};

const USAGE: &str =
    "give `node FOLDER NUMBER ADDRESSES [MEMORY_BYTES]`, `client ADDRESSES`, `postgres ADDRESS` or `etcd ADDRESSES`";

fn main() -> Result<(), BoxError> {
    let args: Vec<String> = env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    // Callers have one thread, as those in JavaScript do.
    let mut builder = match args.first() {
        Some(&"node") => Builder::new_multi_thread(),
        _ => Builder::new_current_thread(),
    };
    builder.enable_all().build()?.block_on(async {
        match args[..] {
            ["node", folder, number, addresses] => node(cluster::config(folder, number.parse()?, addresses)?).await,
            ["node", folder, number, addresses, memory] => {
                let config = cluster::config(folder, number.parse()?, addresses)?;
                node(cluster::within(config, memory.parse()?)).await
            }
            ["client", addresses] => client(addresses).await,
            ["postgres", address] => postgres(address.parse()?).await,
            ["etcd", addresses] => serve_with(etcd::connect(addresses).await?).await,
            _ => Err(USAGE.into()),
        }
    })
}

async fn node(config: NodeConfig) -> Result<(), BoxError> {
    let node = Node::start(config).await?;
    node.ready().await?;
    let handles = Handles::of_node(&node).await?;
    serve(async |line| {
        if line == "groups" {
            return Ok(cluster::describe_groups(&node));
        }
        if line == "compact" {
            node.compact_logs().await?;
            return Ok("{}".to_owned());
        }
        let round: Round = line.parse()?;
        round.run(vec![handles.clone(); round.callers]).await
    })
    .await?;
    node.shutdown().await;
    Ok(())
}

async fn client(addresses: &str) -> Result<(), BoxError> {
    let client = cluster::connect(addresses).await?;
    serve_with(Handles::of_client(&client).await?).await
}

/// Answers rounds with callers that share a connection.
async fn serve_with(caller: impl Caller + Clone) -> Result<(), BoxError> {
    serve(async |line| {
        let round: Round = line.parse()?;
        round.run(vec![caller.clone(); round.callers]).await
    })
    .await
}

async fn postgres(address: SocketAddr) -> Result<(), BoxError> {
    // Connections outlast their round, so that their server processes keep their caches and plans.
    let mut connections = Vec::new();
    serve(async |line| {
        let round: Round = line.parse()?;
        while connections.len() < round.callers {
            connections.push(Connection::open(address).await?);
        }
        round.run(connections[..round.callers].to_vec()).await
    })
    .await
}

/// Prints the answer to each line of the input.
async fn serve(mut answer: impl AsyncFnMut(&str) -> Result<String, BoxError>) -> Result<(), BoxError> {
    println!("{{}}");
    while let Some(line) = tokio::task::spawn_blocking(|| io::stdin().lines().next()).await? {
        println!("{}", answer(&line?).await?);
    }
    Ok(())
}
