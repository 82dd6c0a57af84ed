//! Runs the chat: `chat` starts three nodes on this machine, and `chat node` is one node.

mod demo;

use std::process::ExitCode;
use std::time::Duration;

use casty::prelude::*;
use chat::room::{ANSWER_TIMEOUT, ROOM, Room};
use chat::web;

const USAGE: &str = "\
usage: chat         three nodes behind a load balancer
       chat node    one node, with the settings of docs/configuration.md";

#[tokio::main]
async fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args_os().skip(1).collect();
    match &arguments[..] {
        [] => match demo::run().await {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                eprintln!("error: {error}");
                ExitCode::FAILURE
            }
        },
        [command] if command == "node" => node().await,
        [command] if command == demo::CHILD => {
            demo::exit_with_parent();
            node().await
        }
        _ => {
            eprintln!("{USAGE}");
            ExitCode::from(2)
        }
    }
}

async fn node() -> ExitCode {
    // A stopping node waits this long for its calls to the model, so a deploy repeats none.
    let drain_timeout = ANSWER_TIMEOUT + Duration::from_secs(5);
    let config = NodeConfig::new("127.0.0.1:8001").cluster_name("chat").drain_timeout(drain_timeout);
    casty_http::run(config, async |app| {
        let rooms = app.node().entities::<Room>(ROOM).start().await?;
        app.serve(web::site(&rooms)?);
        Ok(())
    })
    .await
}
