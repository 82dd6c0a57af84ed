//! The command line tool of casty.

#![warn(clippy::print_stdout, clippy::print_stderr, reason = "these macros panic if a pipe is closed; use `output`")]

mod archive;
mod certs;
mod config;
mod contract;
mod inspect;
mod live;
mod output;
mod place;
mod recover;
mod sim;
mod times;

use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};
use clap_complete::Shell;

use output::{Exit, Failure};

/// Tools for casty clusters
#[derive(Parser)]
#[command(name = "casty", version, about)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    #[command(flatten)]
    Live(live::Command),
    /// Check the settings in a file and in the environment, and show each value with its source
    Config(config::Options),
    /// Simulate clusters under faults, with a different seed for each run
    Sim(sim::Options),
    /// Create a development CA and certificates for nodes
    Certs(certs::Options),
    /// Compare two contracts, which describe the messages, replies and states of a program
    Contract(contract::Options),
    /// Show the stored data of a node
    Inspect(inspect::Options),
    /// Create a new cluster from the remaining data of a lost one, or from backups
    #[command(visible_alias = "restore")]
    Recover(recover::Options),
    /// Print completions for a shell, as in `source <(casty completions bash)`
    Completions {
        /// The shell
        shell: Shell,
    },
}

fn main() -> ExitCode {
    let code = match Arguments::parse().command {
        Command::Live(command) => output::finish(live::run(&command)),
        Command::Config(options) => output::finish(config::run(&options)),
        Command::Sim(options) => sim::run(&options),
        Command::Certs(options) => certs::run(&options),
        Command::Contract(options) => contract::run(&options),
        Command::Inspect(options) => inspect::run(&options),
        Command::Recover(options) => recover::run(&options),
        Command::Completions { shell } => output::finish(completions(shell)),
    };
    output::unless_lost(code)
}

fn completions(shell: Shell) -> Result<Exit, Failure> {
    // The library panics if it cannot write.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Arguments::command(), "casty", &mut script);
    output::print(String::from_utf8_lossy(&script)).map(|_| Exit::Ok)
}
