//! The command line tool of casty.

#![warn(clippy::print_stdout, clippy::print_stderr, reason = "these macros panic if a pipe is closed; use `output`")]

mod archive;
mod certs;
mod config;
mod contract;
mod help;
mod inspect;
mod live;
mod output;
mod place;
mod recover;
mod sim;
mod times;

use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use clap_complete::Shell;

use output::{Exit, Failure};

/// Distributed actors for Rust: typed, replicated, and checked at compile time
#[derive(Parser)]
#[command(name = "casty", bin_name = "casty", version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    #[command(flatten)]
    Live(live::Command),
    /// Check the settings, and show where each value comes from
    ///
    /// This reads the `CASTY_*` variables, secrets and certificates as a node would. It never prints secrets, or values
    /// from your program's own sections.
    Config(config::Options),
    /// Simulate clusters under faults, with a different seed for each run
    Sim(sim::Options),
    /// Create a development CA and certificates for nodes
    Certs(certs::Options),
    /// Check whether two versions of a program are compatible
    ///
    /// A contract describes a program's messages, replies and states. See `casty::contract` for how to write one.
    Contract(contract::Options),
    /// Show the contents of a stopped node's data directory, or of a backup
    ///
    /// This reads the whole file, so it also detects damage.
    Inspect(inspect::Options),
    /// Restore a lost cluster, or recover groups that lost their majority
    ///
    /// With `--into`, this creates the data directory for the first node of a new cluster. The source is one backup, an
    /// archive with `--at`, or the data directories of stopped nodes. It is never modified.
    ///
    /// From data directories, each group gets the longest log. That log has every acknowledged write if the directories
    /// include a majority of the group's replicas; otherwise, the command warns you. Never restart the old nodes with
    /// their old directories. Give them empty ones, so that they join the new cluster.
    ///
    /// With `--running`, each group that lost its majority continues from its most recent reachable replica, or starts
    /// empty, and the command reports what may be lost. Unreachable replicas are removed permanently, so make sure that
    /// their nodes have stopped.
    #[command(visible_alias = "restore")]
    Recover(recover::Options),
    /// Print completions for a shell, as in `source <(casty completions bash)`
    Completions {
        /// The shell
        shell: Shell,
    },
}

fn main() -> ExitCode {
    let arguments = Arguments::from_arg_matches(&command().get_matches()).unwrap_or_else(|error| error.exit());
    let code = match arguments.command {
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

fn command() -> clap::Command {
    help::complete(Arguments::command())
}

fn completions(shell: Shell) -> Result<Exit, Failure> {
    // The script for zsh expects a subcommand after all positional arguments, but `casty runs` takes one or the other.
    let mut casty = command().mut_subcommand("runs", |runs| {
        clap::Command::new("runs")
            .about(runs.get_about().cloned().unwrap_or_default())
            .args(runs.get_arguments().filter(|argument| !argument.is_positional()))
            .subcommands(runs.get_subcommands())
    });

    // The library panics if it cannot write.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut casty, "casty", &mut script);
    output::print(String::from_utf8_lossy(&script)).map(|_| Exit::Ok)
}
