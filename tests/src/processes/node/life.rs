//! Runs a node from its start until it is stopped.

use std::sync::Arc;
use std::time::Duration;

use casty::base::BoxError;
use casty::cluster::NotReady;
use casty::prelude::*;
use rustix::process::{Signal, set_parent_process_death_signal};
use tokio::time::timeout;
use tracing_subscriber::EnvFilter;

use super::load::maps_and_flows;
use super::orders::OrderHandler;
use super::words::{orders, say};
use super::{Answer, Declare, Numbered, Options, Order, Said};

/// The maximum time that a node may take to shut down.
const SHUTDOWN_LIMIT: Duration = Duration::from_secs(5);

/// The log filter that is used if `RUST_LOG` is not set.
const LOGGED: &str = "info,openraft=error";

/// Ties the life of this process to the harness, and starts its log.
pub(super) fn prepare_process() -> Result<(), BoxError> {
    // A paused process would not notice that its standard input is closed.
    set_parent_process_death_signal(Some(Signal::KILL))?;
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new(LOGGED));
    tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).with_ansi(false).init();
    Ok(())
}

/// Runs a node until it is told to stop, or its standard input ends.
pub async fn run(options: &Options, declare: Declare) -> Result<(), BoxError> {
    prepare_process()?;
    let mut orders = orders();
    let maps_and_flows = maps_and_flows(options)?;
    let config = match options.rollout {
        Some(program) => maps_and_flows.configure(options.config(), program),
        None => options.config(),
    };
    let node = Node::start(config).await?;
    let handler = OrderHandler::open(options, node.clone(), maps_and_flows).await?;
    let ready = tokio::spawn(get_ready(node.clone(), handler.clone(), declare));
    let mut result = Ok(());
    loop {
        let order = tokio::select! {
            order = orders.recv() => order,
            why @ NotReady::StoreFailed = node.ended(), if options.supervised => {
                result = Err(why.into());
                None
            }
        };
        let Some(Numbered { number, what }) = order else { break };
        if matches!(what, Order::Stop) {
            say(&Said::Answer(Numbered { number, what: Answer::Done }));
            break;
        }
        let handler = handler.clone();
        tokio::spawn(async move {
            let what = handler.handle(what).await.unwrap_or_else(|error| Answer::Failed { why: error.to_string() });
            say(&Said::Answer(Numbered { number, what }));
        });
    }
    ready.abort();
    // If the shutdown takes too long, the process ends without it.
    let _ = timeout(SHUTDOWN_LIMIT, node.shutdown()).await;
    result
}

async fn get_ready(node: Node, handler: Arc<OrderHandler>, declare: Declare) {
    let ready = async {
        node.ready().await?;
        handler.declare().await?;
        declare(node.clone()).await
    };
    match ready.await {
        Ok(()) => say(&Said::Ready),
        Err(error) => tracing::error!(error, "cannot make the node ready"),
    }
}
