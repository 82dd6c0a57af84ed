//! The memory of a node with large maps on its disk, and the times of appends to such maps.

use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{env, fs, process};

use casty::data::Map;
use casty::prelude::*;
use tokio::task::JoinSet;

use crate::growth::status_bytes;

#[persistent(maps(lines))]
pub struct Journal {
    lines: Map<u64, String>,
}

#[actor(name = "counts.Journal")]
impl Journal {
    fn new(_: EntityId) -> Self {
        Self { lines: Map::new() }
    }

    #[message]
    pub fn append(&mut self, lines: usize, bytes: usize) {
        for _ in 0..lines {
            self.lines.push("x".repeat(bytes));
        }
    }
}

pub fn folder() -> PathBuf {
    env::temp_dir().join(format!("casty-counts-{}", process::id()))
}

pub fn config(number: usize) -> NodeConfig {
    let id = format!("node-{number}");
    let config = NodeConfig::new("127.0.0.1:0").tls(Tls::insecure()).data_dir(folder().join(&id)).node_id(id);
    config.ask_timeout(Duration::from_secs(60))
}

/// Writes 5 GB into the maps of one node that begins with this many groups, and prints its peak memory after each GB.
#[tokio::main]
pub async fn memory(groups: usize) -> Result<(), BoxError> {
    let entities = (4 * groups).max(50);
    let node = Node::start(config(0).groups(groups)).await?;
    let journals = node.entities::<Journal>("journal").start().await?;
    println!("| Entries (GB) | Most memory (MB) |\n| ---: | ---: |\n| 0 | {:.0} |", status_bytes("VmHWM:")? / 1e6);
    for gigabytes in 1..=5 {
        for write in 0..1_000 {
            journals.entity((write % entities).to_string()).append(1_000, 1_000).await?;
        }
        println!("| {gigabytes} | {:.0} |", status_bytes("VmHWM:")? / 1e6);
    }
    node.shutdown().await;
    Ok(fs::remove_dir_all(folder())?)
}

/// Lets 256 callers append 100 bytes to 4,096 maps on three nodes, and prints the rate and the times.
#[tokio::main]
pub async fn appends() -> Result<(), BoxError> {
    const CALLERS: usize = 256;
    const CALLS: usize = 800;
    let mut nodes = vec![Node::start(config(0).expected_size(3)).await?];
    for number in 1..3 {
        let seed = nodes[0].address().to_string();
        nodes.push(Node::start(config(number).expected_size(3).seeds([seed])).await?);
    }
    let mut journals = Vec::new();
    for node in &nodes {
        node.ready().await?;
        journals.push(node.entities::<Journal>("journal").start().await?);
    }
    let begun = Instant::now();
    let mut callers = JoinSet::new();
    for caller in 0..CALLERS {
        let journals = journals[caller % 3].clone();
        callers.spawn(async move {
            let mut times = Vec::new();
            for call in 0..CALLS {
                let begun = Instant::now();
                journals.entity(((call * CALLERS + caller) % 4_096).to_string()).append(1, 100).await?;
                times.push(begun.elapsed());
            }
            Ok::<_, BoxError>(times)
        });
    }
    let mut times = callers.join_all().await.into_iter().collect::<Result<Vec<_>, _>>()?.concat();
    let rate = times.len() as f64 / begun.elapsed().as_secs_f64();
    times.sort_unstable();
    let [median, slow, slowest] = [50, 99, 100].map(|percent| times[(times.len() - 1) * percent / 100]);
    println!("{rate:.0} appends/s; median {median:.0?}, 99th percentile {slow:.0?}, slowest {slowest:.0?}");
    for node in nodes {
        node.shutdown().await;
    }
    Ok(fs::remove_dir_all(folder())?)
}
