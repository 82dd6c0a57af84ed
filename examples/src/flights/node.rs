//! A child process, which runs one node of the cluster.

use std::io::{Read, Write};
use std::time::Duration;

use casty::NodeId;
use casty::prelude::*;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::children::{LISTENING, READY};
use super::error::FlightsError;
use super::options::NodeOptions;

/// The bind address of every node: a free port of the loopback interface.
pub const BIND: &str = "127.0.0.1:0";

/// The time limit for a node's shutdown after its parent has exited.
const SHUTDOWN_LIMIT: Duration = Duration::from_secs(5);

/// Runs a node until standard input closes, which happens when the parent exits.
///
/// The node does not declare the entity type. It can host `Aircraft` entities because the program contains that actor.
pub async fn run(options: &NodeOptions) -> Result<(), FlightsError> {
    let id = NodeId::from(options.id.as_str());
    let failed = |step, source: BoxError| FlightsError::Node { node: id.clone(), step, source };
    let parent_exited = watch_stdin();
    let config = NodeConfig::new(BIND)
        .tls(Tls::insecure())
        .node_id(options.id.as_str())
        .expected_size(usize::from(options.nodes))
        // The load begins at once, so each node gets a share without waiting for a split.
        .groups(usize::from(options.nodes).max(3))
        .durability(Durability::balanced().replicas(usize::from(options.replicas)))
        .seeds(options.seeds.clone());
    let node = Node::start(config).await.map_err(|error| failed("start", error.into()))?;
    print_line(&format!("{LISTENING} {}", node.address()))
        .map_err(|error| failed("report its address", error.into()))?;
    let work = async {
        node.ready().await.map_err(|error| failed("become ready", error.into()))?;
        print_line(READY).map_err(|error| failed("report that it is ready", error.into()))?;
        std::future::pending().await
    };
    tokio::select! {
        failure = work => failure,
        _ = parent_exited => {
            // The parent no longer waits for the shutdown. The timeout only ensures that the process exits.
            let _ = timeout(SHUTDOWN_LIMIT, node.shutdown()).await;
            Ok(())
        }
    }
}

/// Returns a channel that completes when standard input closes. A separate thread reads standard input, because a tokio
/// runtime waits for unfinished reads when it shuts down.
fn watch_stdin() -> oneshot::Receiver<()> {
    let (closed, on_close) = oneshot::channel();
    std::thread::spawn(move || {
        let mut buffer = [0; 64];
        while matches!(std::io::stdin().read(&mut buffer), Ok(1..)) {}
        let _ = closed.send(());
    });
    on_close
}

fn print_line(line: &str) -> std::io::Result<()> {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{line}")?;
    out.flush()
}
