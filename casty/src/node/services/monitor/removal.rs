//! Removes what is gone from a cluster: a dead node, and a state machine that no program starts.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::{Monitor, MonitorError, Monitoring, unknown_node};
use crate::base::{Level, NodeKey, label};
use crate::node::cluster::meta::{Command, Stay};

/// How long the meta group may take to decide on a removal.
const REMOVAL_MAX: Duration = Duration::from_secs(10);

impl Monitor {
    /// Has the cluster remove a node that is gone for good, as it would after [`remove_after`](crate::cluster::NodeConfig::remove_after).
    /// Returns when the cluster has decided that. Other nodes then take over its replicas, and the node disappears from the
    /// [report](Self::cluster). If it returns before that, it stays.
    ///
    /// # Errors
    ///
    /// Fails with [`MonitorError::Refused`] if the node answers, or if one of its groups has no majority without it.
    pub fn remove_node<'a>(&'a self, node: &'a str) -> BoxFuture<'a, Result<(), MonitorError>> {
        async move {
            let monitoring = self.admitted()?;
            let cannot = |why: &str| format!("cannot remove {}: {why}", label(&node));
            let topology = monitoring.core.topology().ok_or_else(|| unknown_node(node))?;
            let (&key, entry) =
                topology.nodes().iter().find(|(_, it)| it.id.as_str() == node).ok_or_else(|| unknown_node(node))?;
            if let Some(obstacle) = monitoring.ask_all(&topology).await.obstacle_to_removal(key) {
                return Err(MonitorError::Refused(cannot(&obstacle)));
            }
            // The replicas of a node that has begun to leave already move.
            if entry.stay == Stay::Stays {
                monitoring.decide(Command::Away { node: key, away: true }, cannot).await?;
                tracing::warn!(node = %label(&node), "an operator removes an unreachable node");
            }
            Ok(())
        }
        .boxed()
    }

    /// Removes a [state machine](crate::cluster::Node::replicate) that no program starts any more, and **deletes its state** on all
    /// nodes. A program that starts a machine with this name later gets a new one.
    ///
    /// # Errors
    ///
    /// Fails with [`MonitorError::Refused`] if a reachable node has started the machine or may still do so, if most of
    /// its voters are unreachable, and below
    /// [level](crate::cluster::Node::level) 2.
    pub fn remove_machine<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), MonitorError>> {
        async move {
            let monitoring = self.admitted()?;
            let cannot = |why: &str| format!("cannot remove the state machine `{}`: {why}", label(&name));
            let unknown = || MonitorError::NotFound(format!("the state machine `{}`", label(&name)));
            let topology = monitoring.core.topology().ok_or_else(unknown)?;
            let (_, group) = topology.begun_machines().find(|(it, _)| *it == name).ok_or_else(unknown)?;
            if topology.level().number < Level::MACHINE_REMOVALS {
                return Err(MonitorError::Refused(cannot(
                    "the cluster is below level 2; it rises when all nodes are upgraded and reachable",
                )));
            }
            let survey = monitoring.ask_all(&topology).await;
            let lacks_machine = |node: &NodeKey| survey.vitals.get(node).is_some_and(|it| it.lacks_machine(group));
            let users = survey.reachable.iter().copied().filter(|node| !lacks_machine(node));
            let users = survey.names(users, "and");
            if !users.is_empty() {
                let why =
                    format!("{users} may still use it; deploy all nodes without it, and wait until they are ready");
                return Err(MonitorError::Refused(cannot(&why)));
            }
            if !survey.unused.iter().any(|unused| unused.id == group) {
                return Err(MonitorError::Refused(cannot(
                    "most of its voters are unreachable, and may still run it; start them",
                )));
            }
            monitoring.decide(Command::RemoveMachine { group }, cannot).await?;
            let is_removed = || monitoring.core.topology().is_some_and(|now| now.machine(name) != Some(group));
            monitoring.core.wait_until(Instant::now() + REMOVAL_MAX, is_removed).await;
            monitoring.outdate_report();
            tracing::warn!(name = %label(&name), "an operator has removed a state machine");
            Ok(())
        }
        .boxed()
    }
}

impl Monitoring {
    /// Has the meta group decide on a removal. It refuses only one that has already happened.
    async fn decide(&self, command: Command, cannot: impl Fn(&str) -> String) -> Result<(), MonitorError> {
        let undecided =
            || MonitorError::Unavailable(cannot("the meta group has not decided in time; see `casty status`"));
        self.proposals.agree(&command, Instant::now() + REMOVAL_MAX).await.ok_or_else(undecided)?;
        Ok(())
    }
}
