//! Measures how long a cluster takes to answer again after all nodes were killed: `cargo bench -p casty --bench recovery`.
//!
//! Three nodes in another process write a million entities. That process is killed, and three nodes start with the same folders.
//! The folders are in the system's folder for temporary files, which `TMPDIR` can change.
#![expect(clippy::unwrap_used, clippy::print_stdout, reason = "a bench may panic and print")]

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{env, future};

use casty::prelude::*;
use casty_launcher::{Process, exit_with_parent};
use futures_util::{StreamExt, stream};

const NODES: usize = 3;
const ENTITIES: usize = 1_000_000;
/// How many of the entities are read after the restart, spread evenly over all.
const READ: usize = 10_000;
const IN_FLIGHT: usize = 4_096;

#[persistent]
struct Register {
    value: usize,
}

#[actor(name = "bench.Register", messages = "bench")]
impl Register {
    fn new(_id: EntityId) -> Self {
        Self { value: 0 }
    }

    #[message]
    fn put(&mut self, value: usize) {
        self.value = value;
    }

    #[message]
    fn get(&self) -> usize {
        self.value
    }
}

#[tokio::main]
async fn main() {
    if let [_, part, folder] = &env::args().collect::<Vec<_>>()[..]
        && part == "fill"
    {
        return fill(folder.as_ref()).await;
    }
    let folder = tempfile::tempdir().unwrap();
    let mut command = Command::new(env::current_exe().unwrap());
    let mut process = Process::start(command.arg("fill").arg(folder.path())).unwrap();
    println!("{}", process.stdout.next_line().await.unwrap());
    // Dropping the process kills it.
    drop(process);

    let started = Instant::now();
    let (nodes, registers) = start(folder.path()).await;
    let read = async |number: usize| assert_eq!(registers.entity(number.to_string()).get().await, Ok(number));
    read(ENTITIES - 1).await;
    println!("after a kill of all nodes, {:.2?} from the first start to the first answer", started.elapsed());
    stream::iter((0..ENTITIES).step_by(ENTITIES / READ)).for_each_concurrent(IN_FLIGHT, &read).await;
    println!("{:.2?} until {READ} entities have answered", started.elapsed());
    for node in nodes {
        node.shutdown().await;
    }
}

/// The other process. It writes its number to each entity, prints one line, and waits until it is killed.
async fn fill(folder: &Path) {
    exit_with_parent();
    let (_nodes, registers) = start(folder).await;
    let started = Instant::now();
    let write = async |number: usize| registers.entity(number.to_string()).put(number).await.unwrap();
    stream::iter(0..ENTITIES).for_each_concurrent(IN_FLIGHT, &write).await;
    println!("{ENTITIES} entities written in {:.1?}", started.elapsed());
    future::pending().await
}

/// Starts the nodes, waits until all are ready, and returns them with the registers as seen by the first one.
async fn start(folder: &Path) -> (Vec<Node>, Entities<Register>) {
    let mut nodes: Vec<Node> = Vec::new();
    for id in (0..NODES).map(|number| format!("node-{number}")) {
        let seed = nodes.first().map_or("127.0.0.1:1".to_owned(), |first| first.address());
        let config = NodeConfig::new("127.0.0.1:0").tls(Tls::insecure()).seeds([seed]).expected_size(NODES);
        let config = config.data_dir(folder.join(&id)).node_id(id).ask_timeout(Duration::from_secs(30));
        nodes.push(Node::start(config).await.unwrap());
    }
    for node in &nodes {
        node.ready().await.unwrap();
    }
    let registers = nodes[0].entities::<Register>("register").start().await.unwrap();
    (nodes, registers)
}
