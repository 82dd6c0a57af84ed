//! The nodes. Each runs in its own process, and answers every line of its input with a report.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use casty::prelude::*;
use casty_launcher::Process;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, BufReader, stdin};
use tokio::time::{MissedTickBehavior, interval};

use crate::memory::MemorySample;
use crate::visit::{Announcement, Room, Tally, VisitCounts, visit};

pub(crate) const SECRET: &str = "the secret of the soak test";

const NODES: u16 = 3;

/// How often each node starts a visit.
const VISIT_PERIOD: Duration = Duration::from_millis(200);

/// The state of a node, and what it has done since its start.
#[derive(Serialize, Deserialize)]
pub(crate) struct NodeReport {
    pub(crate) memory: MemorySample,
    pub(crate) led_groups: usize,
    pub(crate) visits: VisitCounts,
}

/// A process with one node. It ends when this is dropped.
pub(crate) struct NodeProcess {
    process: Process,
    pub(crate) address: String,
}

impl NodeProcess {
    /// Starts all nodes, with their data in this directory, and waits until they serve.
    pub(crate) async fn start_cluster(directory: &Path) -> Result<Vec<Self>, BoxError> {
        let mut nodes: Vec<Self> = Vec::new();
        for number in 1..=NODES {
            let id = format!("node-{number}");
            let mut command = Command::new(std::env::current_exe()?);
            command.args(["node", &id]).arg(directory.join(&id)).args(nodes.first().map(|first| &first.address));
            let mut process = Process::start(&mut command)?;
            let address = process.stdout.next_line().await.ok_or("a node did not start")?;
            nodes.push(Self { process, address });
        }

        for node in &mut nodes {
            node.report().await?;
        }
        Ok(nodes)
    }

    pub(crate) async fn report(&mut self) -> Result<NodeReport, BoxError> {
        writeln!(self.process.stdin.as_mut().ok_or("the input of a node is closed")?)?;
        let line = self.process.stdout.next_line().await.ok_or("a node has ended")?;
        Ok(serde_json::from_str(&line)?)
    }
}

/// Runs a node until its input ends.
pub(crate) async fn run(id: String, directory: PathBuf, seed: Option<String>) -> Result<(), BoxError> {
    tracing_subscriber::fmt().with_env_filter("warn").with_writer(io::stderr).init();
    let config = NodeConfig::new("127.0.0.1:0").node_id(id.as_str()).data_dir(directory).secret(SECRET);
    // The first node knows no other address yet. Without any seed, it would bootstrap a cluster alone.
    let seed = seed.unwrap_or_else(|| "127.0.0.1:1".to_owned());
    let node = Node::start(config.seeds([seed]).expected_size(NODES.into())).await?;
    println!("{}", node.address());

    node.ready().await?;
    node.entities::<Tally>(Tally::NAME).start().await?;
    let rooms = node.entities::<Room>(Room::NAME).start().await?;
    let counts = Arc::new(VisitCounts::default());
    tokio::spawn(make_visits(id, node.clone(), rooms, counts.clone()));

    let mut requests = BufReader::new(stdin()).lines();
    while requests.next_line().await?.is_some() {
        let led_groups = node.leaders().iter().filter(|(_, leader)| *leader == Some(node.id())).count();
        let report = NodeReport { memory: MemorySample::take()?, led_groups, visits: VisitCounts::default() };
        report.visits.add(&counts);
        println!("{}", serde_json::to_string(&report)?);
    }
    node.shutdown().await;
    Ok(())
}

/// Makes one visit after another, and listens to the topic of each room meanwhile.
async fn make_visits(node_id: String, node: Node, rooms: Entities<Room>, counts: Arc<VisitCounts>) {
    let mut ticks = interval(VISIT_PERIOD);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for number in 0..u64::MAX {
        ticks.tick().await;
        let id = format!("{node_id}-{number}");
        let result = async {
            let _announcements = node.topic::<Announcement>(&id)?.stream(8);
            visit(&rooms, id).await
        };
        counts.record(result.await);
    }
}
