//! The code of docs/recipes.md, one file for each recipe.

mod batches;
mod erasure;
mod fan_out;
mod leaderboard;
mod list;
mod nightly;
mod result;
mod retention;
mod settings;
mod tenants;
mod warehouse;
mod webhook;

use std::future::pending;
use std::net::SocketAddr;

use casty::prelude::*;
use casty_http::{Api, Server};

/// Starts a node on the real clock. The paused clock of a test cluster does not wait for sockets.
async fn node() -> Result<Node, BoxError> {
    let node = Node::start(NodeConfig::new("127.0.0.1:0").tls(Tls::insecure())).await?;
    node.ready().await?;
    Ok(node)
}

/// Serves the routes at a free port until the test ends.
async fn serve(api: Api) -> Result<SocketAddr, BoxError> {
    let server = Server::bind("127.0.0.1:0").await?;
    let address = server.local_addr();
    tokio::spawn(server.serve(api, pending()));
    Ok(address)
}
