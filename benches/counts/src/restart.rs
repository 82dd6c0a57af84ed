//! Measures what a node reads after a kill, and what a compaction writes, for a small and a large store.

use std::path::Path;
use std::process::{self, Command};
use std::time::Instant;
use std::{env, fs};

use casty::prelude::*;

use crate::store::{Journal, config, folder};

/// The argument of the process that adds to the store, and ends without a shutdown.
pub const FILL: &str = "fill-and-die";

/// The argument of the process that starts after it.
pub const MEASURE: &str = "measure-restart";

/// The sizes of the two stores, in megabytes of entries.
const SIZES: [usize; 2] = [500, 5_000];

const ENTITIES: usize = 64;
const COMPACTIONS: usize = 9;

/// The goal: the start of the large store reads at most this many megabytes, and this many times those of the small one.
const READ_MAX: f64 = 300.0;
const FACTOR_MAX: f64 = 1.5;

/// Prints a row for each size. Fails if the goal is missed.
pub fn report(groups: usize) -> Result<(), BoxError> {
    println!("| Entries (MB) | Groups | Read (MB) | Serves after (s) | A compaction writes (KB) |");
    println!("| ---: | ---: | ---: | ---: | ---: |");
    let mut stored = 0;
    let mut reads = Vec::new();
    for megabytes in SIZES {
        run(&[FILL, &groups.to_string(), &(megabytes - stored).to_string()])?;
        stored = megabytes;
        let row = run(&[MEASURE])?;
        print!("| {megabytes} | {row}");
        reads.push(row.split(" | ").nth(1).ok_or("the row is incomplete")?.parse::<f64>()?);
    }
    fs::remove_dir_all(folder())?;

    if reads[1] > READ_MAX.min(FACTOR_MAX * reads[0]) {
        return Err(format!("the goal is at most {READ_MAX} MB, and {FACTOR_MAX} times the first row").into());
    }
    Ok(())
}

/// Runs this program with the arguments and the folder, and returns its output.
fn run(args: &[&str]) -> Result<String, BoxError> {
    let ran = Command::new(env::current_exe()?).args(args).arg(folder()).output()?;
    if !ran.status.success() {
        return Err(format!("`{}` has failed: {}", args[0], String::from_utf8_lossy(&ran.stderr)).into());
    }
    Ok(String::from_utf8(ran.stdout)?)
}

/// Appends this many megabytes, and ends the process as a kill would.
#[tokio::main]
pub async fn fill(groups: usize, megabytes: usize, folder: &Path) -> Result<(), BoxError> {
    let node = Node::start(config(0).data_dir(folder).groups(groups)).await?;
    let journals = node.entities::<Journal>("journal").start().await?;
    for write in 0..megabytes {
        journals.entity((write % ENTITIES).to_string()).append(1_000, 1_000).await?;
    }
    process::exit(0)
}

/// Starts the node, writes to every entity, and prints the rest of a row.
#[tokio::main]
pub async fn measure(folder: &Path) -> Result<(), BoxError> {
    let began = Instant::now();
    let node = Node::start(config(0).data_dir(folder)).await?;
    let journals = node.entities::<Journal>("journal").start().await?;
    for entity in 0..ENTITIES {
        journals.entity(entity.to_string()).append(1, 100).await?;
    }
    let read = io_bytes("rchar: ")? / 1e6;
    let took = began.elapsed().as_secs_f64();
    let groups = node.placements().len() - 1;

    let mut written = Vec::new();
    for _ in 0..COMPACTIONS {
        journals.entity("0").append(1, 100).await?;
        let before = io_bytes("wchar: ")?;
        node.compact_logs().await?;
        written.push(io_bytes("wchar: ")? - before);
    }
    written.sort_by(f64::total_cmp);

    println!("{groups} | {read:.0} | {took:.1} | {:.0} |", written[COMPACTIONS / 2] / 1e3);
    node.shutdown().await;
    Ok(())
}

/// Returns a counter of the bytes that this process has read or written, whether or not the system has cached them.
fn io_bytes(name: &str) -> Result<f64, BoxError> {
    let counters = fs::read_to_string("/proc/self/io")?;
    Ok(counters.lines().find_map(|line| line.strip_prefix(name)).ok_or("the counter is missing")?.parse()?)
}
