//! A cluster of three processes, one of which is killed: `cargo run`.
//!
//! The program starts itself three times. It exits with an error if a node gives a wrong answer or does not answer in time.

mod cluster;
mod console;
mod local;
mod node;
mod visits;

use std::env;
use std::time::Duration;

use casty::prelude::*;

/// Time limit for the whole run, long enough for a busy machine.
const LIMIT: Duration = Duration::from_secs(60);

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let args: Vec<String> = env::args().skip(1).collect();
    if let [name, seeds @ ..] = &args[..] {
        return node::run(name, seeds).await;
    }
    // This panics if a dependency has enabled a second provider of cryptography.
    #[allow(deprecated, reason = "many programs and libraries still call it")]
    drop(rustls::ClientConfig::builder());
    local::greet().await?;
    tokio::time::timeout(LIMIT, console::load()).await??;
    tokio::time::timeout(LIMIT, cluster::run()).await?
}
