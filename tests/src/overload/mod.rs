//! Asks three nodes for ten times what they can do, and checks what users notice of it.
//!
//! 1. Clients that wait for each answer find out how much the nodes can do.
//! 2. Other clients ask for ten times as much, for ten minutes. Some of their requests are large.
//! 3. The first clients measure again.
//!
//! The clients have a core of their own, as if they were on other machines.

mod client;
mod node;
mod plot;
mod report;

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use casty::prelude::*;
use clap::{Parser, Subcommand};
use rustix::time::{ClockId, clock_gettime};

use self::client::Load;
use self::report::Run;

/// Asks three nodes for ten times what they can do.
#[derive(Parser)]
struct Arguments {
    /// How long the overload lasts, in seconds.
    #[arg(long, default_value_t = 600)]
    seconds: u64,
    /// Writes a plot to this SVG file.
    #[arg(long)]
    plot: Option<PathBuf>,
    #[command(subcommand)]
    part: Option<Part>,
}

/// The other processes of the program.
#[derive(Subcommand)]
enum Part {
    /// Runs a node until its input ends.
    #[command(hide = true)]
    Node { number: usize, seed: Option<String> },
    /// Runs a client.
    #[command(hide = true)]
    Client {
        seconds: u64,
        /// How many requests it sends in each second.
        #[arg(long)]
        rate: Option<u64>,
        seeds: Vec<String>,
    },
}

/// A request that costs the node some time.
#[message]
struct Compute {
    /// Any bytes.
    data: Vec<u8>,
}

/// Computes for some milliseconds, and counts.
#[persistent]
struct Worker {
    requests: u64,
}

#[actor(name = "overload.Worker")]
impl Worker {
    fn new(_: EntityId) -> Self {
        Self { requests: 0 }
    }

    /// Replies with the processor time that it has taken.
    #[handler]
    fn compute(&mut self, msg: Compute) -> Duration {
        let begun = processor_time();
        let step = |hash: u64, _| std::hint::black_box(hash.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(7));
        std::hint::black_box((0..node::STEPS).fold(msg.data.len() as u64, step));
        self.requests += 1;
        processor_time().saturating_sub(begun)
    }
}

/// Returns how long this thread has run. The nodes share their cores, so the clock on the wall would include the other nodes.
fn processor_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

/// Runs the program, or one of its processes.
pub fn main() -> ExitCode {
    let Arguments { seconds, plot, part } = Arguments::parse();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let done = runtime.and_then(|runtime| {
        runtime.block_on(async {
            match part {
                None => return overload(seconds, plot).await,
                Some(Part::Node { number, seed }) => node::run(number, seed).await?,
                Some(Part::Client { seconds, rate, seeds }) => client::run(seconds, rate, seeds).await?,
            }
            Ok(true)
        })
    });
    match done {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Measures the three phases. Returns whether the nodes were steady.
async fn overload(seconds: u64, plot: Option<PathBuf>) -> io::Result<bool> {
    let nodes = node::Nodes::start().await?;
    let mut run = Run::default();
    println!("measuring what three nodes can do, for {} s", client::PROBE_SECONDS);
    run.before = nodes.measure(Load::WAITING).await?;
    let rate = 10 * report::answered(&run.before);
    println!("they answer {} requests a second; asking for {rate}, for {seconds} s", rate / 10);
    run.during = nodes.measure(Load::sending(rate, seconds)).await?;
    println!("measuring again");
    run.after = nodes.measure(Load::WAITING).await?;
    if let Some(file) = plot {
        std::fs::write(file, plot::draw(&run))?;
    }
    println!("{run}");
    Ok(run.is_steady())
}
