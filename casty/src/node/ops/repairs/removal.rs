//! Takes nodes and state machines out of a cluster: a node that should leave, a dead one, and a machine that no program
//! starts.

use std::time::Duration;

use tokio::time::Instant;

use super::Repairs;
use crate::base::{Level, NodeKey, label};
use crate::node::ask::NoAnswer;
use crate::node::cluster::leave::has_replacement;
use crate::node::cluster::meta::{Command, Stay};
use crate::node::ops::monitor::protocol::{Answer, Question};
use crate::node::ops::report::{MonitorError, unknown_node};

/// How long a node may take to say whether it leaves.
const LEAVE_ANSWER_MAX: Duration = Duration::from_secs(5);

/// How long the meta group may take to decide on a removal.
const REMOVAL_MAX: Duration = Duration::from_secs(10);

impl Repairs {
    pub(crate) async fn ask_to_leave(&self, node: &str) -> Result<(), MonitorError> {
        let cannot = |why| format!("cannot make {} leave: {why}", label(&node));
        let topology = self.core.topology().ok_or_else(|| unknown_node(node))?;
        let (&key, _) =
            topology.nodes().iter().find(|(_, it)| it.id.as_str() == node).ok_or_else(|| unknown_node(node))?;
        let reaches = |other| self.core.reaches(other);
        let survey = self.monitoring.surveyor.survey(&topology).await;
        if let Some((_, reason)) = survey.depends_on_program(key) {
            return Err(MonitorError::Refused(format!("cannot make {} leave. {reason}", label(&node))));
        }

        let refusal = if !reaches(key) && survey.is_reached(key) {
            "only other nodes reach it; ask one of them"
        } else if !reaches(key) {
            "it is unreachable; start it, or use `casty remove`"
        } else if !has_replacement(&topology, key, reaches) {
            "no other node could take over its replicas; start one first"
        } else {
            match self.monitoring.queries.query(key, Question::Leave, LEAVE_ANSWER_MAX).await {
                Ok(Answer::Leaves(true)) => return Ok(()),
                Err(NoAnswer::Unreachable | NoAnswer::Lost | NoAnswer::TimedOut(_)) => {
                    return Err(MonitorError::Unavailable(cannot("it has not answered; look whether it leaves")));
                }
                _ => "its program does not take this request; use `casty_http::run`, or call `Node::leave` there",
            }
        };
        Err(MonitorError::Refused(cannot(refusal)))
    }

    pub(crate) async fn remove_node(&self, node: &str) -> Result<(), MonitorError> {
        let cannot = |why: &str| format!("cannot remove {}: {why}", label(&node));
        let topology = self.core.topology().ok_or_else(|| unknown_node(node))?;
        let (&key, entry) =
            topology.nodes().iter().find(|(_, it)| it.id.as_str() == node).ok_or_else(|| unknown_node(node))?;
        if let Some(obstacle) = self.monitoring.surveyor.survey(&topology).await.obstacle_to_removal(key) {
            return Err(MonitorError::Refused(cannot(&obstacle)));
        }
        // The replicas of a node that has begun to leave already move.
        if entry.stay == Stay::Stays {
            self.decide(Command::Away { node: key, away: true }, cannot).await?;
            tracing::warn!(
                target: "casty::node::ops::repairs::removal",
                node = %label(&node),
                "an operator removes an unreachable node"
            );
        }
        Ok(())
    }

    pub(crate) async fn remove_machine(&self, name: &str) -> Result<(), MonitorError> {
        let cannot = |why: &str| format!("cannot remove the state machine `{}`: {why}", label(&name));
        let unknown = || MonitorError::NotFound(format!("the state machine `{}`", label(&name)));
        let topology = self.core.topology().ok_or_else(unknown)?;
        let (_, group) = topology.begun_machines().find(|(it, _)| *it == name).ok_or_else(unknown)?;
        if topology.level().number < Level::MACHINE_REMOVALS {
            return Err(MonitorError::Refused(cannot(
                "the cluster is below level 2; it rises when all nodes are upgraded and reachable",
            )));
        }

        let survey = self.monitoring.surveyor.survey(&topology).await;
        let lacks_machine = |node: &NodeKey| survey.vitals.get(node).is_some_and(|it| it.lacks_machine(group));
        let users = survey.reachable.iter().copied().filter(|node| !lacks_machine(node));
        let users = survey.names(users, "and");
        if !users.is_empty() {
            let why = format!("{users} may still use it; deploy all nodes without it, and wait until they are ready");
            return Err(MonitorError::Refused(cannot(&why)));
        }
        if !survey.unused.iter().any(|unused| unused.id == group) {
            return Err(MonitorError::Refused(cannot(
                "most of its voters are unreachable, and may still run it; start them",
            )));
        }

        self.decide(Command::RemoveMachine { group }, cannot).await?;
        let is_removed = || self.core.topology().is_some_and(|now| now.machine(name) != Some(group));
        self.core.wait_until(Instant::now() + REMOVAL_MAX, is_removed).await;
        self.monitoring.reports.outdate();
        tracing::warn!(
            target: "casty::node::ops::repairs::removal",
            name = %label(&name),
            "an operator has removed a state machine"
        );
        Ok(())
    }

    /// Has the meta group decide on a removal. It refuses only one that has already happened.
    async fn decide(&self, command: Command, cannot: impl Fn(&str) -> String) -> Result<(), MonitorError> {
        let undecided =
            || MonitorError::Unavailable(cannot("the meta group has not decided in time; see `casty status`"));
        self.proposals.agree(&command, Instant::now() + REMOVAL_MAX).await.ok_or_else(undecided)?;
        Ok(())
    }
}
