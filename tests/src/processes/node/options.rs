//! The command line of the node program.

use std::path::PathBuf;
use std::time::Duration;

use casty::cluster::{ClientConfig, Durability, NodeConfig, Tls};
use casty::storage::Fsync;
use clap::{Args, Parser};

use super::payments::Payments;
use crate::cluster::insecure;

/// The options of the node program.
#[derive(Clone, Debug, Parser)]
#[command(
    name = "casty-test-node",
    about = "A casty node that carries out the orders of a test harness on its standard input"
)]
pub struct Options {
    /// The id of the node.
    #[arg(long)]
    pub id: String,
    /// The address on which the node listens, and at which others reach it.
    #[arg(long)]
    pub address: String,
    /// The address at which others reach the node, if it differs from `address`.
    #[arg(long)]
    pub advertise: Option<String>,
    /// The options that are the same for all nodes of the run.
    #[command(flatten)]
    pub shared: Shared,
    /// When the run started, in microseconds of the kernel's monotonic clock.
    #[arg(long, default_value_t = 0)]
    pub origin_us: u64,
    /// The number of this incarnation of the node, counted from 1.
    #[arg(long, default_value_t = 1)]
    pub life: u32,
    /// The number of the node.
    #[arg(long, default_value_t = 0)]
    pub number: u32,
    /// The folder in which the node keeps its state. By default, the state is kept in memory.
    #[arg(long)]
    pub data_dir: Option<PathBuf>,
    /// Acknowledge writes before they are synced to disk.
    #[arg(long, requires = "data_dir")]
    pub unsynced: bool,
    /// The file to which the clients write their history.
    #[arg(long)]
    pub history: Option<PathBuf>,
    /// Also run maps, indexes and flows, with the program that has this number.
    #[arg(long)]
    pub rollout: Option<usize>,
    /// Also make payments. This folder holds the systems outside the cluster: the provider, the archive and the mirror.
    #[arg(long)]
    pub outside: Option<PathBuf>,
    /// End the process when the store of the node fails.
    #[arg(long)]
    pub supervised: bool,
    /// Never bootstrap a cluster.
    #[arg(long)]
    pub join_only: bool,
    /// Keep logbooks for a caller, instead of running the workload.
    #[arg(long)]
    pub logbooks: bool,
    /// The id of a node that avoids leading.
    #[arg(long)]
    pub follower: Option<String>,
}

/// The options that are the same for all nodes of a run.
#[derive(Clone, Debug, Args)]
pub struct Shared {
    /// The address of another node, to find the cluster.
    #[arg(long = "seed")]
    pub seeds: Vec<String>,
    /// The number of nodes that bootstrap the cluster.
    #[arg(long)]
    pub nodes: usize,
    /// The number of replicas of each entity.
    #[arg(long)]
    pub replicas: usize,
    /// The default timeout of asks.
    #[arg(long, default_value_t = 5_000)]
    pub ask_timeout_ms: u64,
    /// How long a node may be unreachable before the cluster removes it.
    #[arg(long, default_value_t = 20_000)]
    pub remove_after_ms: u64,
}

impl Options {
    /// Returns the first client number of this incarnation. No other client of the run has the same number.
    pub(super) fn first_client(&self) -> u64 {
        (u64::from(self.number) << 20) + (u64::from(self.life) << 8)
    }

    /// Returns the settings of a cluster client that runs in this process. It calls the cluster through any node, as a program
    /// that is not a node does.
    pub(super) fn client(&self) -> ClientConfig {
        let Shared { seeds, ask_timeout_ms, .. } = &self.shared;
        let seeds = seeds.iter().chain([&self.address]);
        let config = ClientConfig::new(seeds).tls(Tls::insecure()).connect_timeout(Duration::MAX);
        config.ask_timeout(Duration::from_millis(*ask_timeout_ms))
    }

    pub(super) fn config(&self) -> NodeConfig {
        let Shared { seeds, nodes, replicas, ask_timeout_ms, remove_after_ms } = &self.shared;
        let replication = match &self.data_dir {
            Some(_) if !self.unsynced => Durability::high_durability(),
            _ => Durability::balanced().fsync(Fsync::Never),
        };
        let config = insecure(&self.address)
            .node_id(self.id.as_str())
            .expected_size(*nodes)
            // Faults have to meet several leaders.
            .groups((*nodes).max(3))
            .durability(replication.replicas(*replicas))
            .ask_timeout(Duration::from_millis(*ask_timeout_ms))
            .remove_after(Duration::from_millis(*remove_after_ms));
        let config = match &self.data_dir {
            Some(folder) => config.data_dir(folder),
            None => config,
        };
        let config = match &self.outside {
            Some(folder) => Payments::configure(config, folder),
            None => config,
        };
        let config = match &self.advertise {
            Some(address) => config.advertise(address),
            None => config,
        };
        let config = if self.follower.as_ref() == Some(&self.id) { config.avoid_leading() } else { config };
        let config = if self.join_only { config.join_only() } else { config };
        // A cluster of one node is started without seeds.
        if *nodes > 1 { config.seeds(seeds) } else { config }
    }
}
