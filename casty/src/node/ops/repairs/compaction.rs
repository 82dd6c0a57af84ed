//! Purges the logs of all groups on all nodes, so that they no longer have the bytes of deleted entities.
//!
//! In the first round, the leader of each group says how far it has applied its log, after a read index. In the second, each node purges up
//! to these indexes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all, try_join_all};
use tokio::time::{Instant, sleep, timeout};

use crate::base::{GroupId, NodeId, NodeKey, label, line};
use crate::node::calls::CallError;
use crate::node::control::ControlMessage;
use crate::node::core::Core;
use crate::node::peers::Capability;
use crate::node::services::polls::Polls;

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
    polls: Arc<Polls>,
}

impl Compaction {
    pub(crate) fn new(core: Arc<Core>, polls: Arc<Polls>) -> Arc<Self> {
        Arc::new(Self { core, polls })
    }

    /// Removes all log entries that were committed before the call, on all nodes. `archive` runs when it is known which these are.
    pub(crate) async fn compact(&self, archive: BoxFuture<'_, ()>) -> Result<(), CompactError> {
        self.compact_through(archive).await.map(drop)
    }

    /// Works like [`compact`](Self::compact), and returns the last removed entries.
    pub(super) async fn compact_through(&self, archive: BoxFuture<'_, ()>) -> Result<Indexes, CompactError> {
        let through = self.committed_indexes().await?;
        archive.await;
        self.purge_everywhere(&through).await?;
        tracing::info!(groups = through.len(), "all nodes have compacted their logs");
        Ok(through)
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
            let missing: Vec<_> = topology.placements().keys().copied().filter(is_missing).collect();
            if !missing.is_empty() && Instant::now() < until {
                sleep(PERIOD).await;
                continue;
            }
            for group in missing {
                // Only its program could take a snapshot of a state machine. Its log has no entities.
                if !self.polls.is_unstarted_machine(&topology, group).await {
                    return Err(CompactError::NoLeader { group });
                }
            }
            return Ok(indexes);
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
            Err(_) => Err("it is unreachable; start it, or remove it with `casty remove`".to_owned()),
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

    /// Purges the logs of this node.
    pub(super) async fn purge(&self, through: &Indexes) -> Purged {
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

#[cfg(test)]
mod tests {
    use tokio::task::JoinHandle;

    use super::*;
    use crate::net::wire::Kind;
    use crate::node::rig::Rig;

    fn compact(rig: &Rig) -> JoinHandle<Result<(), CompactError>> {
        let compaction = Compaction::new(
            rig.core.clone(),
            Polls::new(rig.core.clone(), rig.entity_types.clone(), rig.replicas.clone()),
        );
        tokio::spawn(async move { compaction.compact(async {}.boxed()).await })
    }

    async fn question(rig: &mut Rig) -> (u64, Indexes) {
        match rig.sent(Kind::NODE).await {
            ControlMessage::Purge { id, through } => (id, through),
            other => panic!("{other:?}"),
        }
    }

    fn answer(rig: &Rig, id: u64, purged: Purged) {
        rig.core.calls().answered(rig.b(), id, purged);
    }

    /// Lets `b` lead all groups, and returns the id of the question that has it purge them.
    async fn begin_to_purge(rig: &mut Rig) -> u64 {
        let applied: Indexes = rig.groups().into_iter().map(|group| (group, 7)).collect();
        let (id, through) = question(rig).await;
        assert_eq!(through, Indexes::new());
        answer(rig, id, Ok(applied.clone()));
        let (id, through) = question(rig).await;
        assert_eq!(through, applied);
        id
    }

    #[tokio::test(start_paused = true)]
    async fn all_nodes_purge_up_to_the_indexes_of_the_leaders() {
        let mut rig = Rig::new(&["a", "b"]).await;
        let compacted = compact(&rig);
        let id = begin_to_purge(&mut rig).await;
        answer(&rig, id, Ok(Indexes::new()));
        assert_eq!(compacted.await.unwrap(), Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn the_answer_to_an_earlier_process_completes_no_erasure() {
        let mut earlier = Rig::new(&["a", "b"]).await;
        let crashed = compact(&earlier);
        let late = begin_to_purge(&mut earlier).await;
        crashed.abort();

        let mut rig = Rig::numbering_from(1 << 44, &["a", "b"]).await;
        let compacted = compact(&rig);
        let id = begin_to_purge(&mut rig).await;
        answer(&rig, late, Ok(Indexes::new()));
        answer(&rig, id, Err("its disk is full".to_owned()));
        let failed = CompactError::Node { node: "b".into(), reason: "its disk is full".to_owned() };
        assert_eq!(compacted.await.unwrap(), Err(failed));
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_is_down_is_named_at_once() {
        let rig = Rig::new(&["a", "b", "c"]).await;
        let begun = Instant::now();
        let error = compact(&rig).await.unwrap().unwrap_err().to_string();
        assert!(error.starts_with("cannot compact the logs of c: it is unreachable"), "{error}");
        assert_eq!(begun.elapsed(), Duration::ZERO);
    }
}
