//! Finds the remains of a deleted entity in all groups, and removes deleted data from the files of all nodes.
//!
//! The node of the operator sends each node a [task](tasks). No task removes a row, so an erasure cannot strand work or let a request run
//! twice.

#[cfg(feature = "export")]
pub(crate) mod remains;
#[cfg(feature = "export")]
mod search;
mod tasks;

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use tokio::time::Instant;

#[cfg(feature = "sim")]
pub(crate) use self::tasks::samples;
pub(crate) use self::tasks::{Outcome, Task};
use super::compaction::{CompactError, Compaction};
use crate::base::{NodeId, NodeKey, label, line};
use crate::node::cluster::replicas::Replicas;
use crate::node::control::ControlMessage;
use crate::node::core::Core;
use crate::node::ops::report::MonitorError;
use crate::node::ops::restore::archive::Archiving;
use crate::node::peers::Capability;

/// How long the answer of a node may be under way.
const ANSWER_TIME: Duration = Duration::from_secs(10);

/// The part of a node that erases data.
pub(crate) struct Erasure {
    core: Arc<Core>,
    replicas: Arc<Replicas>,
    compaction: Arc<Compaction>,
    archiving: Arc<Archiving>,
}

impl Erasure {
    pub(crate) fn new(
        core: Arc<Core>,
        replicas: Arc<Replicas>,
        compaction: Arc<Compaction>,
        archiving: Arc<Archiving>,
    ) -> Arc<Self> {
        Arc::new(Self { core, replicas, compaction, archiving })
    }

    /// Purges all logs, and has each node rewrite its files. Returns these nodes.
    pub(crate) async fn compact(&self) -> Result<Vec<NodeId>, MonitorError> {
        let failed = |node: &NodeId, why: String| {
            MonitorError::Unavailable(format!("cannot compact the files of {}: {}", label(node), line(&why)))
        };
        let of_logs = |error: CompactError| MonitorError::Unavailable(error.to_string());
        for (node, outcome) in self.ask(self.nodes(), &Task::DropReplies).await {
            outcome.map_err(|why| failed(&node, why))?;
        }
        let through = self.compaction.compact_through(self.archiving.catch_up().boxed()).await.map_err(of_logs)?;
        let task = Task::Rewrite(through);
        let mut nodes = Vec::new();
        // The writes of a node wait at the end of its rewrite. One node at a time leaves each group its majority.
        for (key, node) in self.nodes() {
            self.ask_one(key, &task).await.map_err(|why| failed(&node, why))?;
            nodes.push(node);
        }
        nodes.sort();
        Ok(nodes)
    }

    fn nodes(&self) -> Vec<(NodeKey, NodeId)> {
        let Some(topology) = self.core.topology() else { return Vec::new() };
        topology.nodes().iter().map(|(key, entry)| (*key, entry.id.clone())).collect()
    }

    async fn ask(&self, nodes: Vec<(NodeKey, NodeId)>, task: &Task) -> Vec<(NodeId, Outcome)> {
        let asks: Vec<_> = nodes.iter().map(|(key, _)| self.ask_one(*key, task)).collect();
        let outcomes = join_all(asks).await;
        nodes.into_iter().map(|(_, node)| node).zip(outcomes).collect()
    }

    fn ask_one<'a>(&'a self, node: NodeKey, task: &'a Task) -> BoxFuture<'a, Outcome> {
        async move {
            if node == self.core.me() {
                return self.run(task).await;
            }
            let links = self.core.links();
            if links.reaches(node) && !links.supports(node, Capability::Erasure) {
                return Err("it runs an earlier release of casty; upgrade it".to_owned());
            }
            let send =
                |id| links.reaches(node) && links.control(node, &ControlMessage::Erasure { id, task: task.clone() });
            let answer = self.core.calls().ask(node, Instant::now() + task.patience() + ANSWER_TIME, send).await;
            answer.unwrap_or_else(|_| Err("it is unreachable; start it, or remove it with `casty remove`".to_owned()))
        }
        .boxed()
    }

    /// Runs a task for another node.
    pub(crate) fn run_for(self: &Arc<Self>, node: NodeKey, id: u64, task: Task) {
        let erasure = self.clone();
        self.core.tasks().spawn(async move {
            let outcome = erasure.run(&task).await;
            erasure.core.links().control(node, &ControlMessage::ErasureDone { id, outcome });
        });
    }
}
