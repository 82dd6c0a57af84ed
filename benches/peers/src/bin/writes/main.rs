//! Measures replicated writes with casty, etcd and PostgreSQL. Each has three processes, and this process has the callers.
//!
//! The README describes the method.

mod casty;
mod counts;
mod etcd;
mod etcd_client;
mod floor;
mod links;
mod load;
mod postgres;

use std::io::Write;
use std::time::{Duration, Instant};

use clap::{Parser, ValueEnum};

use self::load::Load;

/// An error that ends the run.
type Failure = Box<dyn std::error::Error + Send + Sync>;

/// How many small synced writes measure the disk.
const SYNCS: u32 = 200;

/// Measures the same replicated writes with casty, etcd and PostgreSQL
#[derive(Parser)]
struct Args {
    /// Measure only these systems
    #[arg(long)]
    system: Vec<System>,
    /// The numbers of callers
    #[arg(long, value_delimiter = ',', default_value = "1,4,16,64,256,4096")]
    callers: Vec<usize>,
    /// The rounds for each number of callers
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// The length of a round
    #[arg(long, default_value_t = 3)]
    seconds: u64,
    /// Read instead of writing
    #[arg(long)]
    reads: bool,
    /// Append to histories, or with `--reads` look up 20 of 81,920 orders in an index; only casty and PostgreSQL take part
    #[arg(long)]
    tables: bool,
    /// Delay each link by this many milliseconds in each direction, and show round trips
    #[arg(long, value_name = "MILLISECONDS", value_parser = clap::value_parser!(u64).range(1..))]
    delay: Option<u64>,
    /// Show the system calls of the servers for one call; this needs `perf` and the right to read tracepoints
    #[arg(long)]
    counts: bool,
    #[command(flatten)]
    node: casty::Role,
    #[command(flatten)]
    floor_server: floor::Role,
}

#[derive(Clone, Copy, ValueEnum)]
enum System {
    Casty,
    Etcd,
    Postgres,
    Floor,
    CastyInMemory,
    #[value(name = "casty-in-memory-with-100-groups")]
    CastyWithManyGroups,
}

fn main() -> Result<(), Failure> {
    let args = Args::parse();
    args.floor_server.run()?;
    measure(args)
}

#[tokio::main]
async fn measure(args: Args) -> Result<(), Failure> {
    args.node.run().await?;
    println!("A synced write of 4 KiB takes {:.2?}.\n", sync_time()?);
    let call = if args.reads { "read" } else { "write" };
    let figures = match args.delay {
        _ if args.counts => format!("Counts for one {call}"),
        Some(_) => format!("Round trips of the median {call}"),
        None => format!("Each second: {call}s (99th percentile)"),
    };
    println!("| {figures} |{}", args.callers.iter().map(|it| format!(" {it} |")).collect::<String>());
    println!("| --- |{}", " ---: |".repeat(args.callers.len()));
    let load = Load {
        callers: args.callers,
        rounds: args.rounds,
        round: Duration::from_secs(args.seconds),
        reads: args.reads,
        tables: args.tables,
        delay: args.delay.map(Duration::from_millis),
        counts: args.counts,
    };
    for system in if args.system.is_empty() { System::value_variants() } else { &args.system } {
        let folder = tempfile::tempdir()?;
        let cells = match system {
            System::Casty => casty::measure(&load, Some(folder.path()), None).await?,
            System::Postgres => postgres::measure(&load, folder.path()).await?,
            _ if args.tables => continue,
            System::Etcd => etcd::measure(&load, folder.path()).await?,
            System::Floor if args.reads => continue,
            System::Floor => floor::measure(&load, folder.path()).await?,
            System::CastyInMemory => casty::measure(&load, None, None).await?,
            System::CastyWithManyGroups => casty::measure(&load, None, Some(100)).await?,
        };
        let name = system.to_possible_value().ok_or("a system has no name")?;
        println!("| {} | {} |", name.get_name(), cells.join(" | "));
    }
    Ok(())
}

fn sync_time() -> Result<Duration, Failure> {
    let (mut file, started) = (tempfile::tempfile()?, Instant::now());
    for _ in 0..SYNCS {
        file.write_all(&[7; 4096])?;
        file.sync_data()?;
    }
    Ok(started.elapsed() / SYNCS)
}
