//! Injects random faults into a cluster of real processes under load.
//!
//! A run is a sequence of rounds. Each round starts a new cluster, injects faults, and then checks everything that the
//! clients observed.
//!
//! Among the faults, programs with other maps, indexes and flows are rolled out and back. The last one is rolled out after the faults.
//!
//! Each cluster has an archive and a mirror, and its flows make [payments](crate::payments). A round ends with a
//! restore, which repeats some of them.
//!
//! A node may be killed, or leave, if each group keeps a majority of its replicas. A node that lost its replicas counts as
//! lost until the other nodes report that all replicas are rebuilt. Nodes that keep their state on disks lose nothing when
//! they are killed, so any number of them may be killed, also all at once. After these faults, one such node at a time gets a
//! damaged or earlier file, and has to repair itself.

mod bad_disk;
mod damage;
mod evidence;
mod fault;
mod options;
mod report;
mod restore;
mod round;
mod sight;
mod windows;

pub use evidence::gather;
pub use options::{Options, Wires};
pub use report::{Report, RoundReport};
pub use round::{Plan, round};

use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use clap::Parser;
use tokio::time::{Duration, Instant};

use crate::processes::{HarnessError, Setup, node};

/// The first argument with which this program runs as a node.
const NODE: &str = "node";

/// Runs the program `chaos` with the arguments of a command line, the program's name first.
pub fn main(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    let mut arguments: Vec<_> = arguments.into_iter().collect();
    if arguments.get(1).is_some_and(|word| word == NODE) {
        arguments.remove(1);
        return node::main(arguments, |_| Box::pin(async { Ok(()) }));
    }
    let options = Options::parse_from(arguments);
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let run = runtime.map(|runtime| {
        // Dropping the future cleans up after an interrupted run.
        runtime.block_on(async {
            tokio::select! { report = rounds(&options) => Some(report), _ = tokio::signal::ctrl_c() => None }
        })
    });
    match run {
        Ok(Some(Ok(report))) => finish(&options, &report),
        Ok(Some(Err(error))) => failed(&error),
        Ok(None) => ExitCode::FAILURE,
        Err(error) => failed(&error),
    }
}

/// Runs rounds until the time is over, and prints the result of each.
async fn rounds(options: &Options) -> Result<Report, HarnessError> {
    let failed = |source| HarnessError::Process { node: "chaos".to_owned(), action: "find the program", source };
    let program = std::env::current_exe().map_err(failed)?;
    let mut report = Report { seed: options.seed(), ..Report::default() };
    say(&format!("seed {}", report.seed));
    let (begun, limit) = (Instant::now(), Duration::from_secs_f64(options.minutes * 60.0));
    while report.rounds.is_empty() || begun.elapsed() < limit {
        let mut setup = Setup::new(&program, usize::from(options.nodes));
        setup.arguments = vec![NODE.into()];
        setup.durable = options.durable;
        let seed = report.seed + report.rounds.len() as u64;
        let round = round(options.wires, setup, options.plan(seed, limit.saturating_sub(begun.elapsed()))).await?;
        say(&round.to_string());
        report.rounds.push(round);
    }
    Ok(report)
}

fn finish(options: &Options, report: &Report) -> ExitCode {
    say(&report.to_string());
    let written = options.json.as_ref().map(|path| {
        let json = serde_json::to_vec_pretty(report).map_err(std::io::Error::from);
        json.and_then(|json| std::fs::write(path, json))
    });
    match written {
        Some(Err(error)) => failed(&error),
        _ if report.is_good() => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    }
}

fn failed(error: &(dyn std::error::Error + 'static)) -> ExitCode {
    let mut message = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        message += &format!(": {cause}");
        source = cause.source();
    }
    let _ = writeln!(std::io::stderr(), "chaos: {message}");
    ExitCode::FAILURE
}

fn say(line: &str) {
    // The run must not fail because standard output is closed.
    let _ = writeln!(std::io::stdout(), "{line}");
}
