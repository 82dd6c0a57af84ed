//! Entities with a map and with an index, and the memory of a node with a large map on its disk.

use std::{env, fs, process};

use casty::data::Map;
use casty::prelude::*;

use crate::growth::resident_bytes;

/// The size of an entry.
const LINE_BYTES: usize = 100;

/// How many entries one handler adds or removes while a map is prepared.
const STEP: u64 = 10_000;

/// How many entities have each value of the index.
pub const FOUND: usize = 20;

#[persistent(maps(lines))]
pub struct History {
    lines: Map<u64, String>,
}

#[actor(name = "counts.History")]
impl History {
    fn new(_: EntityId) -> Self {
        Self { lines: Map::new() }
    }

    #[message]
    pub fn push(&mut self, line: String) -> u64 {
        self.lines.push(line)
    }

    #[message]
    pub fn page(&self) -> u64 {
        self.lines.iter().rev().take(50).count() as u64
    }

    /// Takes the first entry of a queue, which keeps its length.
    #[message]
    pub fn rotate(&mut self) -> u64 {
        self.lines.pop_first().map_or(0, |(_, line)| self.lines.push(line))
    }

    #[message]
    fn prepare(&mut self, added: u64, bytes: usize, removed: u64) {
        (0..added).for_each(|_| _ = self.lines.push("x".repeat(bytes)));
        (0..removed).for_each(|_| _ = self.lines.pop_first());
    }
}

#[persistent(index(customer))]
pub struct Order {
    customer: Option<usize>,
}

#[actor(name = "counts.Order")]
impl Order {
    fn new(_: EntityId) -> Self {
        Self { customer: None }
    }

    #[message]
    pub fn assign(&mut self, customer: usize) -> u64 {
        self.customer = Some(customer);
        0
    }
}

pub fn line() -> String {
    "x".repeat(LINE_BYTES)
}

/// Adds entries to a map, and removes the first of them.
pub async fn fill(history: EntityRef<History>, added: u64, removed: u64) -> Result<u64, BoxError> {
    for done in (0..added).step_by(STEP as usize) {
        history.prepare(STEP.min(added - done), LINE_BYTES, 0).await?;
    }
    for done in (0..removed).step_by(STEP as usize) {
        history.prepare(0, 0, STEP.min(removed - done)).await?;
    }
    // An entity frees the entries of its last write when its next handler begins.
    Ok(history.page().await?)
}

pub async fn look_up(orders: &Entities<Order>, customer: usize) -> Result<u64, BoxError> {
    match orders.index(Order::BY_CUSTOMER).at(Some(customer)).all().await?.len() {
        FOUND => Ok(0),
        found => Err(format!("a look-up has found {found} orders").into()),
    }
}

/// Writes 5 GB into the maps of one node with a disk, and prints its memory after each GB.
#[tokio::main]
pub async fn on_disk() -> Result<(), BoxError> {
    const ENTITIES: usize = 50;
    let folder = env::temp_dir().join(format!("casty-counts-{}", process::id()));
    let config = NodeConfig::new("127.0.0.1:0").tls(Tls::insecure()).node_id("node-1").data_dir(&folder);
    let node = Node::start(config.ask_timeout(std::time::Duration::from_secs(60))).await?;
    let histories = node.entities::<History>("history").start().await?;
    println!("| Entries (GB) | Most memory (MB) |\n| ---: | ---: |\n| 0 | {:.0} |", resident_bytes()? / 1e6);
    for gigabytes in 1..=5 {
        let mut most = 0.0_f64;
        for write in 0..1_000 {
            histories.entity((write % ENTITIES).to_string()).prepare(1_000, 1_000, 0).await?;
            most = most.max(resident_bytes()?);
        }
        println!("| {gigabytes} | {:.0} |", most / 1e6);
    }
    node.shutdown().await;
    Ok(fs::remove_dir_all(folder)?)
}
