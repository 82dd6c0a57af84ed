//! Measures how long a cluster takes to form, and how much processor time idle nodes use: `cargo bench -p casty --bench cluster`.
//!
//! The nodes of a forming cluster run in one process, over loopback, with the default settings. The time is measured from the
//! start of the first node until all nodes are ready. Each idle node runs in a separate process, which measures itself. Linux
//! only.
#![expect(clippy::unwrap_used, clippy::print_stdout, reason = "a bench may panic and print")]

use std::env;
use std::future;
use std::process::Command;
use std::time::{Duration, Instant};

use casty::prelude::*;
use casty_launcher::{Process, exit_with_parent};
use futures_util::future::join_all;
use tokio::runtime::{Builder, Runtime};
use tokio::time::sleep;

/// Sizes of the clusters that are formed, and how often each is.
const FORMED: [(usize, usize); 2] = [(3, 9), (25, 3)];
const IDLE_NODES: usize = 3;
/// Time for a new cluster to become idle before the measurement.
const SETTLING: Duration = Duration::from_secs(5);
/// How long the processor time of idle nodes is measured.
const MEASURED: Duration = Duration::from_secs(10);
/// The seed of the first node, an address at which no node listens.
const NO_SEED: &str = "127.0.0.1:1";

fn main() {
    let args: Vec<String> = env::args().collect();
    if let [_, part, number, seed] = &args[..]
        && part == "idle"
    {
        runtime().block_on(idle(number.parse().unwrap(), seed));
        return;
    }
    for (nodes, times) in FORMED {
        let mut took: Vec<_> = (0..times).map(|_| runtime().block_on(form(nodes))).collect();
        took.sort_unstable();
        println!(
            "{nodes} nodes form a cluster: {:?} (median), {:?} to {:?}",
            took[times / 2],
            took[0],
            took[times - 1]
        );
    }
    let used = runtime().block_on(idle_processes());
    println!("{IDLE_NODES} idle nodes: {used:.2?} % of a core");
}

fn runtime() -> Runtime {
    Builder::new_multi_thread().enable_all().build().unwrap()
}

async fn start(number: usize, size: usize, seed: &str) -> Node {
    let config = NodeConfig::new("127.0.0.1:0").node_id(format!("node-{number:02}")).expected_size(size);
    Node::start(config.tls(Tls::insecure()).seeds([seed])).await.unwrap()
}

/// Forms a cluster of `size` nodes, and returns how long it took until all were ready.
async fn form(size: usize) -> Duration {
    let started = Instant::now();
    let first = start(1, size, NO_SEED).await;
    let seed = first.address();
    // A start waits for its seeds, so the nodes start together, as on different machines.
    let mut nodes = join_all((2..=size).map(|number| start(number, size, &seed))).await;
    nodes.push(first);
    for node in &nodes {
        node.ready().await.unwrap();
    }
    let took = started.elapsed();
    for node in nodes {
        node.shutdown().await;
    }
    took
}

/// Runs one of the idle nodes in this process. Prints the address of the node, and then its processor time in percent of a core.
async fn idle(number: usize, seed: &str) {
    exit_with_parent();
    let node = start(number, IDLE_NODES, seed).await;
    println!("{}", node.address());
    node.ready().await.unwrap();
    sleep(SETTLING).await;
    let before = cpu_time();
    sleep(MEASURED).await;
    println!("{}", 100.0 * (cpu_time() - before).as_secs_f64() / MEASURED.as_secs_f64());
    // The other nodes may still be measuring.
    future::pending().await
}

async fn idle_processes() -> Vec<f64> {
    let mut seed = NO_SEED.to_owned();
    let mut nodes = Vec::new();
    for number in 1..=IDLE_NODES {
        let mut command = Command::new(env::current_exe().unwrap());
        let mut node = Process::start(command.args(["idle", &number.to_string(), &seed])).unwrap();
        let address = node.stdout.next_line().await.unwrap();
        if number == 1 {
            seed = address;
        }
        nodes.push(node);
    }

    let mut used = Vec::new();
    for node in &mut nodes {
        used.push(node.stdout.next_line().await.unwrap().parse().unwrap());
    }
    used
}

#[cfg(not(unix))]
fn cpu_time() -> Duration {
    unimplemented!("this bench needs Linux")
}

#[cfg(unix)]
fn cpu_time() -> Duration {
    use rustix::time::{ClockId, clock_gettime};

    let time = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).unwrap())
}
