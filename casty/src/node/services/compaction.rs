//! Purges the logs of all groups on all nodes, so that they no longer have the bytes of deleted entities.
//!
//! In the first round, the leader of each group says how far it has applied its log, after a read index. In the second, each node purges up
//! to these indexes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{join_all, try_join_all};
use tokio::time::{Instant, sleep, timeout};

use crate::base::{GroupId, NodeId, NodeKey, label, line};
use crate::node::calls::CallError;
use crate::node::control::ControlMessage;
use crate::node::core::Core;
use crate::node::peers::Capability;

/// How long a node may take to purge its logs.
const PURGE_MAX: Duration = Duration::from_secs(300);

/// How long the caller waits for a group without a leader.
const LEADERLESS_MAX: Duration = Duration::from_secs(10);

/// How often the caller looks whether a group has a leader.
const PERIOD: Duration = Duration::from_millis(100);

/// The number of groups that a node purges at a time. Each needs a snapshot.
const GROUPS_AT_ONCE: usize = 4;

/// An index in the log of each group.
pub(crate) type Indexes = BTreeMap<GroupId, u64>;

/// The indexes that a node has applied in the groups that it leads, or why it cannot purge its logs.
pub(crate) type Purged = Result<Indexes, String>;

/// Why [`Node::compact_logs`](crate::cluster::Node::compact_logs) has failed. Some logs may be purged. The call can be repeated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CompactError {
    /// The node is in no cluster yet.
    #[error("cannot compact the logs: this node has not joined a cluster yet; wait for `Node::ready`")]
    NoCluster,
    /// Nobody knows how far a group has come.
    #[error("cannot compact the log of group {group}: it has no leader; try again when it has one")]
    NoLeader {
        /// The group.
        group: GroupId,
    },
    /// A node has not purged its logs.
    #[error("cannot compact the logs of {}: {reason}", label(.node))]
    Node {
        /// The node.
        node: NodeId,
        /// The cause and its remedy.
        reason: String,
    },
}

/// Purges the logs of the cluster for a caller on this node, and those of this node for any caller.
pub(crate) struct Compaction {
    core: Arc<Core>,
}

impl Compaction {
    pub(crate) fn new(core: Arc<Core>) -> Arc<Self> {
        Arc::new(Self { core })
    }

    /// Removes all log entries that were committed before the call, on all nodes.
    pub(crate) async fn compact(&self) -> Result<(), CompactError> {
        let through = self.committed_indexes().await?;
        self.purge_everywhere(&through).await?;
        tracing::info!(groups = through.len(), "all nodes have compacted their logs");
        Ok(())
    }

    /// Returns an index for each group that includes all entries that were committed before.
    async fn committed_indexes(&self) -> Result<Indexes, CompactError> {
        let mut indexes = Indexes::new();
        let until = Instant::now() + LEADERLESS_MAX;
        loop {
            // Without indexes, the nodes purge nothing, and only report.
            indexes.extend(self.purge_everywhere(&Indexes::new()).await?.into_iter().flatten());
            let topology = self.core.topology().ok_or(CompactError::NoCluster)?;
            let is_missing = |group: &GroupId| topology.has_begun(*group) && !indexes.contains_key(group);
            match topology.placements().keys().copied().find(is_missing) {
                None => return Ok(indexes),
                Some(group) if Instant::now() >= until => return Err(CompactError::NoLeader { group }),
                Some(_) => sleep(PERIOD).await,
            }
        }
    }

    async fn purge_everywhere(&self, through: &Indexes) -> Result<Vec<Indexes>, CompactError> {
        let topology = self.core.topology().filter(|it| !it.nodes().is_empty()).ok_or(CompactError::NoCluster)?;
        let purges = topology.nodes().iter().map(|(key, entry)| {
            let failed = |reason| CompactError::Node { node: entry.id.clone(), reason };
            self.purge_on(*key, through).map(move |purged| purged.map_err(failed)).boxed()
        });
        try_join_all(purges.collect::<Vec<_>>()).await
    }

    async fn purge_on(&self, node: NodeKey, through: &Indexes) -> Purged {
        if node == self.core.me() {
            return self.purge(through).await;
        }
        let links = self.core.links();
        if links.reaches(node) && !links.supports(node, Capability::Compaction) {
            return Err("it runs casty 0.1.0; upgrade it".to_owned());
        }
        let send =
            |id| links.reaches(node) && links.control(node, &ControlMessage::Purge { id, through: through.clone() });
        // The node answers by itself after `PURGE_MAX`.
        let deadline = Instant::now() + PURGE_MAX + PURGE_MAX / 10;
        match self.core.calls().ask::<Purged>(node, deadline, send).await {
            Ok(purged) => purged,
            Err(CallError::TimedOut) => Err("its answer has not arrived; try again".to_owned()),
            Err(_) => Err("it is unreachable; start it, or wait until the cluster has removed it".to_owned()),
        }
    }

    /// Purges the logs of this node for another one.
    pub(crate) fn purge_for(self: &Arc<Self>, node: NodeKey, id: u64, through: Indexes) {
        let compaction = self.clone();
        self.core.tasks().spawn(async move {
            let purged = compaction.purge(&through).await;
            compaction.core.links().control(node, &ControlMessage::Purged { id, purged });
        });
    }

    async fn purge(&self, through: &Indexes) -> Purged {
        let groups = self.core.host().groups();
        let all = async {
            for some in groups.chunks(GROUPS_AT_ONCE) {
                let purges = some.iter().filter_map(|group| Some(group.purge(*through.get(&group.id())?)));
                try_join_all(purges.collect::<Vec<_>>())
                    .await
                    .map_err(|error| format!("{}; try again", line(&error)))?;
            }
            let applied = groups.iter().cloned().map(|group| async move {
                let leader = group.leadership().borrow().ours?;
                // A leader that was deposed may lack committed entries.
                group.confirm(leader).await.ok()?;
                Some((group.id(), group.status().applied?))
            });
            Ok(join_all(applied.collect::<Vec<_>>()).await.into_iter().flatten().collect())
        };
        timeout(PURGE_MAX, all).await.unwrap_or_else(|_| Err(format!("it takes longer than {PURGE_MAX:?}; try again")))
    }
}
