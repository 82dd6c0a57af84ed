//! Purges the logs of all groups on all nodes, so that they no longer have the bytes of deleted entities.
//!
//! In the first round, the leader of each group says how far it has applied its log, after a read index. In the second,
//! each node purges up to these indexes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::timeout;

use crate::base::{GroupId, NodeId, NodeKey, join_all, label, line, try_join_all};
use crate::node::ask::{
    Answered, Groups, LeaderQuestion, Question, ReportedError, Unanswered, answer_later, ask_leaders, ask_node,
    check_node,
};
use crate::node::cluster::meta::Topology;
use crate::node::control::ControlMessage;
use crate::node::core::Core;
use crate::node::links::NodeLinks;
use crate::node::peers::Capability;
use crate::node::services::polls::Polls;
use crate::raft::RaftError;

/// How long a node may take to purge its logs.
const PURGE_MAX: Duration = Duration::from_secs(300);

/// How long the caller waits for a group without a leader.
const LEADERLESS_MAX: Duration = Duration::from_secs(10);

/// The number of groups that a node purges at a time. Each needs a snapshot.
const GROUPS_AT_ONCE: usize = 4;

/// An index in the log of each group.
pub(crate) type Indexes = BTreeMap<GroupId, u64>;

/// The indexes that a node has applied in the groups that it leads, or why it cannot purge its logs.
pub(crate) type Purged = Result<Indexes, String>;

/// Why [`Node::compact_logs`](crate::cluster::Node::compact_logs) has failed. Some logs may be purged. The call can be
/// repeated.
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

/// Why a node has not purged its own logs.
#[derive(Debug, thiserror::Error)]
pub(super) enum PurgeError {
    #[error("{}; try again", line(.0))]
    Raft(#[from] RaftError),
    #[error("it takes longer than {PURGE_MAX:?}; try again")]
    TooSlow,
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

    /// Removes all log entries that were committed before the call, on all nodes. `archive` runs when it is known which
    /// these are.
    pub(crate) async fn compact(&self, archive: BoxFuture<'_, ()>) -> Result<(), CompactError> {
        self.compact_through(archive).await.map(drop)
    }

    /// Works like [`compact`](Self::compact), and returns the last removed entries.
    pub(super) async fn compact_through(&self, archive: BoxFuture<'_, ()>) -> Result<Indexes, CompactError> {
        let through = self.committed_indexes().await?;
        archive.await;
        self.purge_everywhere(&through).await?;
        tracing::info!(
            target: "casty::node::ops::repairs::compaction",
            groups = through.len(),
            "all nodes have compacted their logs"
        );
        Ok(through)
    }

    /// Returns an index for each group that includes all entries that were committed before.
    async fn committed_indexes(&self) -> Result<Indexes, CompactError> {
        // Every node has to purge, so it is no use to wait for leaders while one of them cannot.
        for node in self.core.nodes() {
            check_node(&self.core, node, Capability::Compaction).map_err(|why| self.failed(node, why.with_remedy()))?;
        }

        let mut question = Purge { compaction: self, through: Indexes::new(), applied: Indexes::new() };
        let leaderless = match ask_leaders(&self.core, Groups::All, LEADERLESS_MAX, &mut question).await {
            Ok(()) => Vec::new(),
            Err(Unanswered::NoLeader(groups)) => groups,
            Err(Unanswered::NoCluster) => return Err(CompactError::NoCluster),
            Err(Unanswered::Failed(node, reason)) => return Err(CompactError::Node { node, reason: reason.0 }),
            Err(Unanswered::Silent(node, why)) => {
                return Err(CompactError::Node { node, reason: why.with_remedy() });
            }
            Err(stopped @ Unanswered::Stopped) => return Err(self.failed(self.core.me(), stopped.to_string())),
        };

        let topology = self.core.topology().ok_or(CompactError::NoCluster)?;
        for group in leaderless {
            // Only its program could take a snapshot of a state machine. Its log has no entities.
            if !self.polls.is_unstarted_machine(&topology, group).await {
                return Err(CompactError::NoLeader { group });
            }
        }
        Ok(question.applied)
    }

    async fn purge_everywhere(&self, through: &Indexes) -> Result<(), CompactError> {
        let question = &Purge { compaction: self, through: through.clone(), applied: Indexes::new() };
        let purge_on = |node| async move {
            let purged =
                ask_node(&self.core, node, question).await.map_err(|why| self.failed(node, why.with_remedy()))?;
            purged.map_err(|reason| self.failed(node, reason))
        };

        // A purge can take minutes, so the first failure does not wait for the other nodes.
        let purges: Vec<_> = self.core.nodes().into_iter().map(|node| purge_on(node).boxed()).collect();
        try_join_all(purges).await.map(drop)
    }

    fn failed(&self, node: NodeKey, reason: String) -> CompactError {
        CompactError::Node { node: self.core.shown_name(node), reason }
    }

    /// Purges the logs of this node for another one.
    pub(crate) fn purge_for(self: &Arc<Self>, node: NodeKey, id: u64, through: Indexes) {
        let compaction = self.clone();
        let answer = async move { ControlMessage::Purged { id, purged: compaction.answer(&through).await } };
        answer_later(&self.core, node, answer.boxed());
    }

    async fn answer(&self, through: &Indexes) -> Purged {
        self.purge(through).await.map_err(|error| error.to_string())
    }

    /// Purges the logs of this node.
    pub(super) async fn purge(&self, through: &Indexes) -> Result<Indexes, PurgeError> {
        let all = async {
            // A replica that has moved away gets no entries any more. It is deleted as soon as the archive has read it.
            let has_former = |topology: &Arc<Topology>| {
                topology.placements().values().any(|placement| placement.leaving.contains(&self.core.me()))
            };
            // This node holds the sender.
            drop(self.core.watch_topology().wait_for(|now| !now.as_ref().is_some_and(has_former)).await);

            let groups = self.core.host().groups();
            for some in groups.chunks(GROUPS_AT_ONCE) {
                let purges = some.iter().filter_map(|group| Some(group.purge(*through.get(&group.id())?)));
                try_join_all(purges.collect::<Vec<_>>()).await?;
            }

            let applied = groups.iter().cloned().map(|group| async move {
                let leader = group.leadership().borrow().ours?;
                // A leader that was deposed may lack committed entries.
                group.confirm(leader).await.ok()?;
                Some((group.id(), group.status().applied?))
            });
            Ok(join_all(applied.collect::<Vec<_>>()).await.into_iter().flatten().collect())
        };
        timeout(PURGE_MAX, all).await.unwrap_or(Err(PurgeError::TooSlow))
    }
}

/// Asks a node to purge its logs, and to say how far the groups that it leads have come.
struct Purge<'a> {
    compaction: &'a Compaction,
    /// Without indexes, a node only reports.
    through: Indexes,
    /// The answers of the leaders so far.
    applied: Indexes,
}

impl Question for Purge<'_> {
    type Answer = Purged;

    fn needs(&self) -> Capability {
        Capability::Compaction
    }

    fn patience(&self) -> Duration {
        // The node answers by itself after `PURGE_MAX`.
        PURGE_MAX + PURGE_MAX / 10
    }

    fn send(&self, links: &NodeLinks, to: NodeKey, id: u64) -> bool {
        links.control(to, &ControlMessage::Purge { id, through: self.through.clone() })
    }

    fn answer_here(&self) -> BoxFuture<'_, Purged> {
        self.compaction.answer(&self.through).boxed()
    }
}

impl LeaderQuestion for Purge<'_> {
    type Error = ReportedError;

    fn take(&mut self, purged: Purged, answered: &mut Answered) -> Result<(), ReportedError> {
        for (group, index) in purged.map_err(ReportedError)? {
            self.applied.insert(group, index);
            answered.add(group, None);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tokio::task::JoinHandle;
    use tokio::time::Instant;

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
