//! The errors of groups.

use crate::base::{BoxError, GroupId, NodeKey, label, line};

use super::LeaderId;

/// The error of opening or changing a group, or of transferring its leadership.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RaftError {
    /// The settings contradict each other. Nothing was started.
    #[error("cannot open {group:?} with these settings: {why}", why = line(.why))]
    Settings {
        /// The group.
        group: GroupId,
        /// What is wrong.
        why: String,
    },
    /// The group is already open on this host. The open group is not affected.
    #[error("{group:?} is already open on this node; use it, or close it first")]
    AlreadyOpen {
        /// The group.
        group: GroupId,
    },
    /// The log was compacted, and the saved state that replaces its first entries is missing. Nothing was started.
    #[error(
        "cannot open {group:?}: its log begins after entry {purged}, and the saved state up to this entry is missing; \
             let this node join the group again with a new key"
    )]
    StateMissing {
        /// The group.
        group: GroupId,
        /// The last entry that the log lacks.
        purged: u64,
    },
    /// The saved state could not be read, or the machine rejected it. Nothing was started.
    #[error("cannot restore the saved state of {group:?}: {source}")]
    Unreadable {
        /// The group.
        group: GroupId,
        /// The error of the store or of the machine.
        source: BoxError,
    },
    /// A node can only start a new group in which it is a voter. Nothing was started.
    #[error("cannot start {group:?} on {node}: the node is not one of the voters of the group", node = label(.node))]
    NotAVoter {
        /// The group.
        group: GroupId,
        /// The node that tried.
        node: NodeKey,
    },
    /// The leadership was not transferred in time. It may still move later.
    #[error("cannot transfer the leadership of {group:?} to {to}: {why}", why = line(.why))]
    NotTransferred {
        /// The group.
        group: GroupId,
        /// The node that should lead.
        to: NodeKey,
        /// What happened instead.
        why: String,
    },
    /// The members could not be changed, or it is unknown whether the change was committed.
    #[error("cannot change the voters of {group:?}: {why}", why = line(.why))]
    NotReconfigured {
        /// The group.
        group: GroupId,
        /// What happened instead.
        why: String,
    },
    /// The store of a group could not be opened. Nothing was started.
    #[error("cannot open the store of {group:?}: {source}")]
    Store {
        /// The group.
        group: GroupId,
        /// The error of the store.
        source: std::io::Error,
    },
    /// The group has stopped because it was closed, or because its log or its machine failed. It does not start again
    /// by itself.
    #[error("{group:?} has stopped on this node: {why}", why = line(.why))]
    Stopped {
        /// The group.
        group: GroupId,
        /// Why.
        why: String,
    },
}

/// The error of a command that was not committed, as far as this node knows.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProposeError {
    /// The command did not enter the log and never will. The caller can propose it again.
    #[error("cannot propose a command to {group:?}: {why}", why = line(.why))]
    NotProposed {
        /// The group.
        group: GroupId,
        /// Why.
        why: Refusal,
    },
    /// The command was proposed, and this node cannot learn the result. The command may still be committed.
    #[error(
        "this node lost the leadership of {group:?} after it proposed the command; the command may still be committed"
    )]
    Lost {
        /// The group.
        group: GroupId,
    },
}

/// Why a command did not enter the log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// This node does not lead under the leader id that the command was proposed under.
    #[error("this node does not lead; known leader: {known}", known = or_none(.leader))]
    NotLeader {
        /// The leader, if one is known.
        leader: Option<LeaderId>,
    },
    /// This node leads, but no quorum has answered within the last lease.
    #[error("the leader cannot reach a majority of the voters; try again in a moment")]
    NoQuorum,
    /// The leadership is being transferred to another node.
    #[error("the leadership is being transferred to another node; try again in a moment")]
    Transferring,
    /// The proposal queue is full, or a backup has stopped the group for a moment.
    #[error("the proposal queue is full; propose fewer commands at once")]
    Busy,
    /// The command is larger than [`COMMAND_BYTES_MAX`](super::COMMAND_BYTES_MAX).
    #[error("the command has {bytes} bytes, and the limit is 8 MiB; split it")]
    TooLarge {
        /// The size of the command.
        bytes: usize,
    },
    /// The group has stopped on this node.
    #[error("the group has stopped on this node")]
    Stopped,
}

/// The error of a node that could not confirm that it leads.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "cannot confirm that this node leads {group:?}: another node leads, or no majority answered; known leader: {known}",
    known = or_none(.leader)
)]
#[non_exhaustive]
pub struct NotLeader {
    /// The group.
    pub group: GroupId,
    /// The leader, if one is known.
    pub leader: Option<LeaderId>,
}

/// Returns the leader as text, for an error message.
fn or_none(leader: &Option<LeaderId>) -> String {
    leader.map_or_else(|| "none".to_owned(), |leader| leader.to_string())
}
