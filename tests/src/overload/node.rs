//! The nodes.

use std::io;
use std::process::Command;

use casty::base::BoxError;
use casty::cluster::{Node, NodeConfig, Tls};
use casty_launcher::Process;
use tokio::io::{AsyncReadExt, stdin};

use super::Worker;
use super::client::Load;
use super::report::Second;

/// How many steps each request computes. They take a few milliseconds.
pub(super) const STEPS: u32 = 2_000_000;

/// The size of a page of memory in bytes.
const PAGE_BYTES: u64 = 4_096;

/// Runs a node until its input ends.
pub(super) async fn run(number: usize, seed: Option<String>) -> io::Result<()> {
    let start = async {
        let config = NodeConfig::new("127.0.0.1:0").tls(Tls::insecure()).cluster_name("overload");
        let config = config.node_id(format!("node-{number}")).expected_size(3).groups(3);
        let node = Node::start(config.seeds([seed.unwrap_or_else(|| "127.0.0.1:1".to_owned())])).await?;
        println!("{}", node.address());
        node.ready().await?;
        let _workers = node.entities::<Worker>("worker").start().await?;
        println!("ready");
        let mut input = Vec::new();
        stdin().read_to_end(&mut input).await?;
        node.shutdown().await;
        Ok::<_, BoxError>(())
    };
    start.await.map_err(io::Error::other)
}

/// Returns the number of cores, or 2 if there is only one.
fn cores() -> usize {
    std::thread::available_parallelism().map_or(2, |cores| cores.get().max(2))
}

/// Returns a command that runs this program on some cores. So the clients take no time from the nodes, as if they were on other
/// machines.
fn on_cores(first: usize, last: usize) -> io::Result<Command> {
    let mut command = Command::new("taskset");
    command.args(["-c", &format!("{first}-{last}")]).arg(std::env::current_exe()?);
    Ok(command)
}

/// Three processes with one node each. They end when this is dropped.
pub(super) struct Nodes {
    processes: Vec<Process>,
    addresses: Vec<String>,
}

impl Nodes {
    pub(super) async fn start() -> io::Result<Self> {
        let mut nodes = Self { processes: Vec::new(), addresses: Vec::new() };
        for number in 1..=3 {
            let mut command = on_cores(0, cores() - 2)?;
            command.args(["node", &number.to_string()]).args(nodes.addresses.first());
            let mut process = Process::start(&mut command)?;
            nodes.addresses.push(process.stdout.next_line().await.ok_or(io::ErrorKind::UnexpectedEof)?);
            nodes.processes.push(process);
        }

        for process in &mut nodes.processes {
            process.stdout.next_line().await.ok_or(io::ErrorKind::UnexpectedEof)?;
        }
        Ok(nodes)
    }

    /// Runs clients, and returns what they have seen in each second.
    pub(super) async fn measure(&self, load: Load) -> io::Result<Vec<Second>> {
        let mut command = on_cores(cores() - 1, cores() - 1)?;
        command.args(["client", &load.seconds.to_string()]);
        if let Some(rate) = load.rate {
            command.args(["--rate", &rate.to_string()]);
        }

        let mut client = Process::start(command.args(&self.addresses))?;
        let mut seconds = Vec::new();
        while let Some(line) = client.stdout.next_line().await {
            let second: Second = serde_json::from_str(&line)?;
            let second = Second { node_bytes: self.largest()?, ..second };
            seconds.push(second);
            if seconds.len().is_multiple_of(10) {
                println!("{:>5} s: {second}", seconds.len());
            }
        }
        client.wait().await?;
        Ok(seconds)
    }

    /// Returns the memory of the largest node, in bytes.
    fn largest(&self) -> io::Result<u64> {
        let mut largest = 0;
        for process in self.processes.iter().map(Process::id) {
            let pages = std::fs::read_to_string(format!("/proc/{process}/statm"))?;
            let resident = pages.split(' ').nth(1).and_then(|pages| pages.parse::<u64>().ok());
            largest = largest.max(resident.ok_or(io::ErrorKind::InvalidData)? * PAGE_BYTES);
        }
        Ok(largest)
    }
}
