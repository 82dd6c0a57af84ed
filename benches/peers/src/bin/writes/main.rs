//! Measures replicated writes with casty, etcd and PostgreSQL. Each has three processes, and this process has the callers.
//!
//! The README describes the method.

mod casty;
mod etcd;
mod load;
mod postgres;
mod processes;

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
    #[arg(long, value_delimiter = ',', default_value = "1,16,64,256,4096")]
    callers: Vec<usize>,
    /// The rounds for each number of callers
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// The length of a round
    #[arg(long, default_value_t = 3)]
    seconds: u64,
    #[command(flatten)]
    node: casty::Role,
}

#[derive(Clone, Copy, ValueEnum)]
enum System {
    Casty,
    Etcd,
    Postgres,
    CastyInMemory,
    #[value(name = "casty-in-memory-with-100-groups")]
    CastyWithManyGroups,
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let args = Args::parse();
    args.node.run().await?;
    println!("A synced write of 4 KiB takes {:.2?}.\n", sync_time()?);
    println!("| Writes/s (99th percentile) |{}", args.callers.iter().map(|it| format!(" {it} |")).collect::<String>());
    println!("| --- |{}", " ---: |".repeat(args.callers.len()));
    let load = Load { callers: args.callers, rounds: args.rounds, round: Duration::from_secs(args.seconds) };
    for system in if args.system.is_empty() { System::value_variants() } else { &args.system } {
        let folder = tempfile::tempdir()?;
        let cells = match system {
            System::Casty => casty::measure(&load, Some(folder.path()), None).await?,
            System::Etcd => etcd::measure(&load, folder.path()).await?,
            System::Postgres => postgres::measure(&load, folder.path()).await?,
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
