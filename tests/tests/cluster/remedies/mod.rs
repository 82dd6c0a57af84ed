//! Each test provokes a finding of the health, follows its remedy, and ends with `ok`.

mod calls;
mod charts;
mod faults;
mod machines;
mod majority;
mod network;
mod nodes;
mod replicas;
mod secrets;
mod settings;
mod stuck;

use std::time::Duration;

use casty::cluster::NodeConfig;
use casty_tests::cluster::{Cluster, insecure, node};
use casty_tests::fault::PORT;

/// Keeps the cluster from removing an unreachable node by itself.
fn patient(config: NodeConfig) -> NodeConfig {
    config.remove_after(Duration::from_secs(3_600))
}

/// Starts an empty node `node-{number}` in a paused cluster, and returns its place.
async fn add(cluster: &mut Cluster, number: usize, settings: impl FnOnce(NodeConfig) -> NodeConfig) -> usize {
    let config = insecure(&format!("node-{number}:{PORT}")).node_id(format!("node-{number}"));
    let config = config.net(cluster.network.of(number - 1)).seeds(cluster.live().map(|(_, node)| node.address()));
    cluster.add(node(settings(patient(config))).await)
}
