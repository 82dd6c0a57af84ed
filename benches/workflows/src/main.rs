//! The nodes of casty, and the callers of casty and PostgreSQL. The scripts in `compare` start this program.
//!
//! - `node FOLDER NUMBER ADDRESSES [MEMORY_BYTES]` is the node with this place among the addresses, which have commas between them.
//! - `client ADDRESSES` calls these nodes.
//! - `postgres PORT` calls a PostgreSQL server on this machine.
//!
//! Each prints `{}` when it is ready, answers each [`Round`] of its input with a line of JSON, and stops at the end of its input.
//! A node also answers the line `groups`.

mod cluster;
mod entities;
mod postgres;
mod round;

use std::{env, io};

use casty::prelude::*;
use tokio::runtime::Builder;

use crate::cluster::Handles;
use crate::postgres::Connection;
use crate::round::Round;

const USAGE: &str = "give `node FOLDER NUMBER ADDRESSES [MEMORY_BYTES]`, `client ADDRESSES` or `postgres PORT`";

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
            ["postgres", port] => postgres(port.parse()?).await,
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
        let round: Round = line.parse()?;
        round.run(vec![handles.clone(); round.callers]).await
    })
    .await?;
    node.shutdown().await;
    Ok(())
}

async fn client(addresses: &str) -> Result<(), BoxError> {
    let client = cluster::connect(addresses).await?;
    let handles = Handles::of_client(&client).await?;
    serve(async |line| {
        let round: Round = line.parse()?;
        round.run(vec![handles.clone(); round.callers]).await
    })
    .await
}

async fn postgres(port: u16) -> Result<(), BoxError> {
    // Connections outlast their round, so that their server processes keep their caches and plans.
    let mut connections = Vec::new();
    serve(async |line| {
        let round: Round = line.parse()?;
        while connections.len() < round.callers {
            connections.push(Connection::open(port).await?);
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
