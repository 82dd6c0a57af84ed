//! The commands of the shop.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

mod audit;
mod demo;
mod node;
mod nodes;
mod traffic;
mod visit;
mod web;

use std::process::ExitCode;

const USAGE: &str = "\
usage: shop          three processes with traffic, a page for customers and a console
       shop visit    one visit, step by step
       shop node     one node, with the settings of docs/configuration.md

With the address of a PostgreSQL database in SHOP_MIRROR, `shop` and `shop node` keep a copy of their entities there.";

/// Runs the command that the arguments name.
#[tokio::main]
pub async fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args_os().skip(1).map(|it| it.to_string_lossy().into_owned()).collect();
    let ended = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => demo::run().await,
        ["visit"] => visit::visit().await,
        ["node"] => return node::run().await,
        [demo::CHILD] => return demo::run_child().await,
        _ => {
            eprintln!("{USAGE}");
            return ExitCode::from(2);
        }
    };
    ended.inspect_err(|error| eprintln!("error: {error}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}
