//! The command line of the program `chaos`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, ValueEnum};

use super::Plan;

/// Injects random faults into a cluster of real processes under load. Needs root for partitions, and python3 for delay and loss.
#[derive(Clone, Debug, Parser)]
#[command(name = "chaos")]
pub struct Options {
    /// How long to run, in minutes.
    #[arg(long, default_value_t = 10.0)]
    pub minutes: f64,
    /// The number of nodes that found each cluster.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(3..=9))]
    pub nodes: u16,
    /// The number of further nodes, by which each cluster grows and shrinks.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u16).range(0..=6))]
    pub spares: u16,
    /// The number of clients on each node.
    #[arg(long, default_value_t = 3)]
    pub clients: u64,
    /// How long each cluster is under faults, in seconds.
    #[arg(long, default_value_t = 40)]
    pub round_seconds: u64,
    /// Keep the nodes' state on disks. Any number of nodes may then be killed, also all at once, and some get damaged files.
    #[arg(long)]
    pub durable: bool,

    /// The seed of the random choices; taken from the clock by default. Round n, counted from 0, uses this seed plus n.
    #[arg(long)]
    pub seed: Option<u64>,
    /// The network that connects the nodes.
    #[arg(long, value_enum, default_value_t)]
    pub wires: Wires,
    /// A folder for the logs and histories of rounds with violations or unproven checks.
    #[arg(long)]
    pub evidence: Option<PathBuf>,
    /// A file for the report, as JSON.
    #[arg(long)]
    pub json: Option<PathBuf>,
}

/// The network that connects the nodes. It determines which faults are possible.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Wires {
    /// A bridge between namespaces, for partitions. Falls back to loopback if namespaces cannot be created.
    #[default]
    Bridge,
    /// A switch between namespaces, for partitions, delay and loss. Falls back to loopback if namespaces cannot be created.
    Switch,
    /// Loopback. Processes are only killed and paused.
    Loopback,
}

impl Options {
    pub(super) fn seed(&self) -> u64 {
        let clock = || std::time::SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_secs());
        self.seed.unwrap_or_else(clock)
    }

    /// Returns the plan of the next round. `left` is the remaining time of the run.
    pub(super) fn plan(&self, seed: u64, left: Duration) -> Plan {
        let round = Duration::from_secs(self.round_seconds);
        Plan {
            seed,
            clients: self.clients,
            spares: self.spares.into(),
            bad_disks: if self.durable { BAD_DISKS } else { 0 },
            faults_for: round.min(left.max(ROUND_MIN)),
            evidence: self.evidence.clone(),
        }
    }
}

/// How often a round damages a node. It may be the same one each time, and a node repairs itself only twice a week.
const BAD_DISKS: usize = 2;

/// The minimum length of a round.
const ROUND_MIN: Duration = Duration::from_secs(10);
