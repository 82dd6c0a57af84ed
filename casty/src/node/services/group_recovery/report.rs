//! The result of a recovery, and the answers of the nodes that take part in it.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::base::{GroupId, NodeId, NodeKey, label, line};

/// How a group was continued after it had lost the majority of its replicas. Its `Display` is a report for people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GroupRecovery {
    /// The group.
    pub group: GroupId,
    /// The node with which the group continues.
    pub node: NodeId,
    /// The term and index of the last entry in the log of this node. `None` if there was no replica left, and the group starts
    /// empty.
    pub from: Option<(u64, u64)>,
    /// The number of replicas that were found.
    pub found: usize,
    /// The number of replicas that the group had.
    pub replicas: usize,
    /// The unreachable nodes that were removed from the cluster permanently.
    pub removed: Vec<NodeId>,
}

/// Why a group was not continued.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum RecoverGroupError {
    /// The cluster has no group with this number, or a state machine has not begun in it yet.
    #[error("the cluster has no {group:?}; `Node::placements` lists its groups")]
    NoSuchGroup {
        /// The group.
        group: GroupId,
    },
    /// The group has a leader, or a majority of its replicas is reachable and elects one.
    #[error("{group:?} needs no recovery: a majority of its replicas is reachable, and elects a leader by itself")]
    NotLost {
        /// The group.
        group: GroupId,
    },
    /// The meta group has no leader, and it has to decide first.
    #[error(
        "the meta group, which decides about the other groups, has no leader: recover it first if its nodes do not return"
    )]
    NoMeta,
    /// A node is connected, but has not described its replica.
    #[error("the node `{node}` does not answer: wait for it, or stop it; it must run this release of casty", node = label(.node))]
    Silent {
        /// The node.
        node: NodeId,
    },
    /// No reachable node can have a replica of the group, or one that has a replica has not started its state machine.
    #[error(
        "no reachable node can continue {group:?}: start its state machine on all nodes that had it; for another group, start a node that is \
         no observer, or restore a backup"
    )]
    NoReplica {
        /// The group.
        group: GroupId,
    },
    /// The cluster changed at the same time, or the node with the most recent replica failed.
    #[error("{group:?} does not continue yet: {why}; try again", why = line(.why))]
    Interrupted {
        /// The group.
        group: GroupId,
        /// The reason.
        why: String,
    },
    /// The client may only call the cluster.
    #[error("this client may only call the cluster: connect with the secret or the certificate of a node")]
    OnlyClient,
}

/// The replica of a group on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReplicaReport {
    /// Whether the node has opened the group, with a machine that fits its log.
    pub(crate) open: bool,
    /// The term and index of the last entry.
    pub(crate) last: Option<(u64, u64)>,
    /// The voters according to the log. There are two sets while they change. One more set is empty if the machine of the node has stopped
    /// before its latest writes were synced, so that the node does not vote.
    pub(crate) voters: Vec<BTreeSet<NodeKey>>,
}

impl ReplicaReport {
    /// Returns whether the replica has a log and votes.
    pub(super) fn votes(&self) -> bool {
        self.last.is_some() && !self.voters.iter().any(BTreeSet::is_empty)
    }
}

/// An answer of another node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RecoveryAnswer {
    /// The node has this replica.
    Replica(ReplicaReport),
    /// The node leads the group now, or this is why it does not.
    TookOver(Result<(), String>),
}

impl fmt::Display for GroupRecovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { group, node, from, found, replicas, removed } = self;
        match from {
            None => {
                write!(f, "group {group}: no replica found; it starts empty on {}, and ITS STATE IS LOST", label(node))?
            }
            Some((term, index)) => write!(
                f,
                "group {group}: continues on {} up to entry {index} of term {term}; {found} of {replicas} replicas found; THE LAST \
                 ACKNOWLEDGED CHANGES MAY BE LOST",
                label(node)
            )?,
        }
        for node in removed {
            write!(f, "; removed {}", label(node))?;
        }
        Ok(())
    }
}
