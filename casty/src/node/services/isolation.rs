//! Notices that this node is cut off from the part of its cluster that serves, so that a load balancer can avoid it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::polls::{Poll, Polls};
use crate::base::{CollectTree, NodeKey, line};
use crate::node::core::Core;

const CHECK_PERIOD: Duration = Duration::from_millis(250);

/// How long a node must be cut off before it says so, on top of the time for an election.
const UNREADY_AFTER: Duration = Duration::from_secs(1);

/// With fewer replica nodes, a single failure would leave no node ready.
const NODES_MIN: usize = 3;

/// Keeps [`Readiness::is_cut_off`](crate::node::readiness::Readiness::is_cut_off) up to date.
pub(crate) async fn watch(core: Arc<Core>, polls: Arc<Polls>) {
    let mut served_at = Instant::now();
    loop {
        sleep(core.env().idle_period(CHECK_PERIOD)).await;
        let cause = find_cause(&core, &polls).await;
        if cause.is_none() {
            served_at = Instant::now();
        }

        let is_cut_off = served_at.elapsed() >= core.router().patience().saturating_add(UNREADY_AFTER);
        if core.readiness().set_cut_off(is_cut_off) == is_cut_off {
            continue;
        }
        match cause {
            Some(cause) => tracing::warn!(
                target: "casty::node::services::isolation",
                cause = %line(&cause),
                "this node is cut off, so `/readyz` fails"
            ),
            None => tracing::info!(target: "casty::node::services::isolation", "this node reaches its cluster again"),
        }
    }
}

/// Returns why this node cannot serve at the moment, if others may.
async fn find_cause(core: &Core, polls: &Polls) -> Option<&'static str> {
    if !core.readiness().has_been_ready(|| false) || core.readiness().stops() {
        return None;
    }
    let topology = core.topology()?;
    let holders: BTreeSet<NodeKey> = topology.placements().values().flat_map(|at| at.holders()).collect_tree();
    if holders.len() < NODES_MIN {
        return None;
    }

    let reached = holders.iter().filter(|node| core.reaches(**node)).count();
    if 2 * reached <= holders.len() {
        return Some("it reaches no majority of the nodes");
    }
    // The others are only asked by a node that knows no leader. If they know none either, no node is better than this one.
    if polls.answer(Poll::ReachesLeader) == 0 && polls.highest(Poll::ReachesLeader).await > 0 {
        return Some("it reaches none of the leaders that other nodes reach");
    }
    None
}
