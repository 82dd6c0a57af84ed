//! Shows whether the memory of a node levels off while entities, topics, followers and clients come and go.
//!
//! Three nodes with disks and default settings run in processes of their own. Each of them, and a stream of short-lived
//! clients, makes [visits](visit) that leave nothing behind, so the live data stays constant. The program prints the memory
//! of each node once a minute, and fails if it still grows at the end.

mod memory;
mod node;
mod visit;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use casty::cluster::{Client, ClientConfig};
use casty::prelude::*;
use clap::{Parser, Subcommand};
use futures_util::future::join_all;
use tokio::time::{MissedTickBehavior, interval};

use self::memory::MemorySample;
use self::node::{NodeProcess, SECRET};
use self::visit::{Room, VisitCounts, visit};

/// How often a new client connects.
const CLIENT_PERIOD: Duration = Duration::from_millis(500);

/// How many visits a client makes before it ends.
const CLIENT_VISITS: usize = 3;

/// How often the nodes report their memory.
const SAMPLE_PERIOD: Duration = Duration::from_secs(60);

/// Shows whether the memory of a node levels off. Needs Linux.
#[derive(Parser)]
struct Arguments {
    /// How long to run. The caches and histories of a node take about an hour to fill.
    #[arg(long, default_value_t = 120, value_parser = clap::value_parser!(u16).range(4..))]
    minutes: u16,
    #[command(subcommand)]
    part: Option<Part>,
}

/// The other processes of the program.
#[derive(Subcommand)]
enum Part {
    /// Runs a node until its input ends.
    #[command(hide = true)]
    Node { id: String, directory: PathBuf, seed: Option<String> },
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let arguments = Arguments::parse();
    match arguments.part {
        Some(Part::Node { id, directory, seed }) => node::run(id, directory, seed).await,
        None => soak(arguments.minutes).await,
    }
}

async fn soak(minutes: u16) -> Result<(), BoxError> {
    let directory = tempfile::tempdir()?;
    let mut nodes = NodeProcess::start_cluster(directory.path()).await?;
    let seeds = nodes.iter().map(|node| node.address.clone()).collect();
    let client_visits = Arc::new(VisitCounts::default());
    tokio::spawn(connect_clients(seeds, client_visits.clone()));

    let mut histories: Vec<Vec<MemorySample>> = vec![Vec::new(); nodes.len()];
    let mut visits = VisitCounts::default();
    let mut ticks = interval(SAMPLE_PERIOD);
    ticks.tick().await;
    for minute in 1..=minutes {
        ticks.tick().await;
        visits = VisitCounts::default();
        visits.add(&client_visits);

        let mut line = format!("{minute:>4} min");
        for (node, history) in nodes.iter_mut().zip(&mut histories) {
            let report = node.report().await?;
            line += &format!(" | {}, leads {}", report.memory, report.led_groups);
            history.push(report.memory);
            visits.add(&report.visits);
        }
        println!("{line} | {visits}");
    }

    if !visits.have_mostly_succeeded() {
        return Err("too many visits failed, so the load was not the intended one".into());
    }
    if !histories.iter().all(|history| memory::has_levelled_off(history)) {
        return Err("the memory of a node was still growing in the last quarter of the run".into());
    }
    println!("the memory of every node has levelled off");
    Ok(())
}

/// Connects one client after another.
async fn connect_clients(seeds: Vec<String>, counts: Arc<VisitCounts>) {
    let mut ticks = interval(CLIENT_PERIOD);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for number in 0..u64::MAX {
        ticks.tick().await;
        if let Err(error) = run_client(number, &seeds, &counts).await {
            counts.record(Err(error));
        }
    }
}

async fn run_client(number: u64, seeds: &[String], counts: &VisitCounts) -> Result<(), BoxError> {
    let client = Client::connect(ClientConfig::new(seeds.to_vec()).secret(SECRET)).await?;
    let rooms = client.entities::<Room>(Room::NAME).await?;

    let visits = (0..CLIENT_VISITS).map(|index| visit(&rooms, format!("client-{number}-{index}")));
    for result in join_all(visits).await {
        counts.record(result);
    }

    // Every second client vanishes without a goodbye, so the nodes have to forget it by themselves.
    if number.is_multiple_of(2) {
        client.shutdown().await;
    }
    Ok(())
}
