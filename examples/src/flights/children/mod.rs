//! The node processes. Each runs this program with the subcommand `node`.
//!
//! A child prints two lines to its standard output: [`LISTENING`] with its address as soon as it listens, and [`READY`]
//! once it has joined the cluster. It binds port 0, so processes never compete for a port. This process passes the
//! address of the first child to the others. A child exits when its standard input closes, so it never outlives its
//! parent, even if the parent is killed.

mod process;

use std::collections::BTreeMap;
use std::time::Duration;

use casty::NodeId;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::error::{FlightsError, Log};
use process::Process;

/// The keyword before a child's address.
pub const LISTENING: &str = "LISTENING";

/// The keyword of a child that has joined the cluster.
pub const READY: &str = "READY";

/// The size of the cluster.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    /// The number of nodes that form the cluster.
    pub nodes: u16,
    /// Replicas of each group.
    pub replicas: u16,
}

/// All node processes. Dropping this value kills them.
pub struct Children {
    size: Size,
    running: Vec<Process>,
    killed: Vec<Process>,
    /// Processes that were started to replace killed ones and are not ready yet.
    replacements: JoinSet<Result<(Process, Duration), FlightsError>>,
    /// The nodes that were replaced, with the longest time from the start of the new process until it was ready.
    replaced: BTreeMap<NodeId, Duration>,
    deadline: Instant,
}

impl Children {
    /// Starts processes that form one cluster of this size, and waits until all of them listen.
    pub async fn start(size: Size) -> Result<Self, FlightsError> {
        let mut children = Self {
            size,
            running: Vec::new(),
            killed: Vec::new(),
            replacements: JoinSet::new(),
            replaced: BTreeMap::new(),
            deadline: Instant::now() + START_LIMIT,
        };
        for number in 1..=size.nodes {
            // The first node needs no seed, because there is no other node yet.
            let seeds: Vec<_> = children.running.first().map(|first| first.address.clone()).into_iter().collect();
            let mut process = Process::spawn(NodeId::from(format!("node-{number}")), size, &seeds)?;
            // The others need the address of the first node, and then start in parallel.
            if seeds.is_empty() {
                process.listening(children.deadline).await?;
            }
            children.running.push(process);
        }
        for process in children.running.iter_mut().skip(1) {
            process.listening(children.deadline).await?;
        }
        Ok(children)
    }

    /// Returns the addresses of the running nodes.
    pub fn addresses(&self) -> Vec<String> {
        self.running.iter().map(|process| process.address.clone()).collect()
    }

    /// Returns the names of the running nodes.
    pub fn running(&self) -> Vec<NodeId> {
        self.running.iter().map(|process| process.node.clone()).collect()
    }

    /// Waits until every node is ready.
    pub async fn ready(&mut self) -> Result<(), FlightsError> {
        for process in &mut self.running {
            process.ready(self.deadline).await?;
        }
        Ok(())
    }

    /// Kills a node with SIGKILL, which it can neither catch nor delay. Does not wait until the process has exited.
    pub fn kill(&mut self, node: &NodeId) -> Result<(), FlightsError> {
        let failed = |source| FlightsError::Kill { node: node.clone(), source };
        let Some(at) = self.running.iter().position(|process| process.node == *node) else {
            return Err(failed(std::io::ErrorKind::NotFound.into()));
        };
        self.running[at].kill().map_err(failed)?;
        let killed = self.running.remove(at);
        self.killed.push(killed);
        Ok(())
    }

    /// Starts a new process under the name of a killed node. Does not wait until it is ready.
    pub fn replace(&mut self, node: &NodeId) -> Result<(), FlightsError> {
        let started = Instant::now();
        let mut process = Process::spawn(node.clone(), self.size, &self.addresses())?;
        self.replacements.spawn(async move {
            let deadline = started + START_LIMIT;
            process.listening(deadline).await?;
            process.ready(deadline).await?;
            Ok((process, started.elapsed()))
        });
        Ok(())
    }

    /// Waits until every replacement is ready.
    pub async fn wait_for_replacements(&mut self) -> Result<(), FlightsError> {
        while let Some(ready) = self.replacements.join_next().await {
            let (process, took) = ready??;
            let longest = self.replaced.entry(process.node.clone()).or_default();
            *longest = took.max(*longest);
            self.running.push(process);
        }
        Ok(())
    }

    /// Returns the nodes that were replaced, with the longest time from the start of the new process until it was
    /// ready.
    pub fn replaced(&self) -> &BTreeMap<NodeId, Duration> {
        &self.replaced
    }

    /// Returns an error if a process exited that was not killed. Without this check, a failover would hide such a
    /// crash.
    pub fn check(&mut self) -> Result<(), FlightsError> {
        self.running.iter_mut().try_for_each(Process::check_running)
    }

    /// Returns the last lines that each running node wrote to stderr.
    pub fn stderr_tail(&self) -> Vec<(NodeId, Log)> {
        self.running.iter().map(|process| (process.node.clone(), process.stderr_tail())).collect()
    }

    /// Stops all processes and waits for them, so that none remains as a zombie.
    pub async fn stop(mut self) {
        for process in self.running.iter_mut().chain(&mut self.killed) {
            process.stop().await;
        }
    }
}

/// The time limit for the processes to start, find each other and elect leaders.
pub const START_LIMIT: Duration = Duration::from_secs(30);
