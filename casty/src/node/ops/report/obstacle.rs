//! The reasons why a damaged node does not repair itself.

use crate::base::{GroupId, NodeId, label};

/// Why a damaged node does not repair itself now. Each sentence also says what an operator can do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RepairObstacle {
    #[error("its setting `self_repair` is off; replace the node")]
    TurnedOff,
    #[error("its disk has no space for a second copy of its data; enlarge the disk, or replace the node")]
    NoRoom,
    #[error("the upgrade to casty 0.1.5 is not finalized; replace the node")]
    BeforeUpgrade,
    #[error(
        "its directory names no cluster with other nodes, as before the upgrade to casty 0.1.5 is finalized; replace the node, \
         or restore a backup if it is the only one"
    )]
    NoMember,
    #[error("no node of its cluster has answered; start the other nodes, and check the seeds")]
    NoAnswer,
    #[error("group {0} has fewer than three replicas; add nodes, or restore a backup")]
    TooFewReplicas(GroupId),
    #[error("no program starts the state machine of group {0}; start it again, or run `casty remove-machine`")]
    UnusedMachine(GroupId),
    #[error("group {0} has no current majority without it; start the other nodes, and let them catch up")]
    NoMajority(GroupId),
    #[error(
        "group {0} has no other leader without known damage; if that lasts, keep all data directories, and restore a backup"
    )]
    NoSoundLeader(GroupId),
    #[error("group {0} is changing its voters or splitting; wait")]
    GroupChanges(GroupId),
    #[error("{} is repairing itself; wait, and start that node if it has stopped", label(.0))]
    OtherRepair(NodeId),
    #[error("it has already repaired itself twice this week; replace its disk")]
    TooOften,
    #[error("the meta group has not permitted it yet; wait")]
    Undecided,
}

impl RepairObstacle {
    /// Returns the obstacle that a node knows without asking another one.
    pub(crate) fn on_own_node(is_turned_on: bool, has_room: bool) -> Option<Self> {
        match (is_turned_on, has_room) {
            (false, _) => Some(Self::TurnedOff),
            (true, false) => Some(Self::NoRoom),
            (true, true) => None,
        }
    }
}
