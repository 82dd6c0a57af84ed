//! The control messages between the nodes of a cluster.

use std::collections::BTreeSet;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::cluster::admission::Expected;
use super::cluster::bootstrap::Charter;
use super::cluster::meta::{Command, Verdict};
use super::ops::mirror::orders as mirror;
use super::ops::repairs::compaction::{Indexes, Purged};
use super::ops::repairs::erasure;
use super::ops::restore::archive::orders::{Order, Outcome};
use super::services::group_recovery::RecoveryAnswer;
use super::services::polls::Poll;
use crate::base::{GroupId, Level, NodeKey};
use crate::codec::{DecodeError, decode};
use crate::entity::{AnnouncedBuild, AnnouncedProgram, TypeNeeds};

/// The content of a control frame.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ControlMessage {
    /// The sender promises itself to this charter.
    Promise(Charter),
    /// The sender refuses the charter of this cluster forever. An earlier promise to it is withdrawn.
    Refused { cluster_id: u64 },
    /// The sender belongs to the cluster of this charter.
    Founded(Charter),
    /// This cluster is abandoned: it can never commit anything.
    Abandoned { cluster_id: u64 },
    /// Asks the leader of the meta group to decide on a command.
    Propose { id: u64, command: Command },
    /// The verdict on a [`Propose`](Self::Propose).
    Decided { id: u64, verdict: Verdict },
    /// The cluster has removed this incarnation of the receiver. Below level 5, it may also have [replaced](Self::Replaced) it.
    Over { incarnation: u64 },
    /// The leader of the meta group asks the receiver to close its files to releases that cannot read this level. Only nodes
    /// that can read it get this message.
    Prepare(Level),
    /// The sender has closed its files to releases that cannot read this level.
    Prepared { level: u16 },
    /// The sender has returned without the state that it had of this cluster, or is new, and is not admitted yet.
    Returned { cluster_id: u64 },
    /// The sender has had the state of this cluster, and knows that it is lost.
    StateLost { cluster_id: u64 },
    /// Asks for the receiver's replica of a group. This and the next two are about [the recovery of a group](super::services::group_recovery).
    DescribeReplica { id: u64, group: GroupId },
    /// Asks the receiver to become the only voter of a group, if the group still has the placement of this epoch. The cluster has
    /// given up the nodes that are `gone`.
    TakeOver { id: u64, group: GroupId, epoch: u64, gone: BTreeSet<NodeKey> },
    /// The answer to one of the two.
    RecoveryAnswer { id: u64, answer: RecoveryAnswer },
    /// The sender waits for a cluster, and expects this of the nodes that found one with it.
    Expects(Expected),
    /// The leader of a group tells its nodes that its state is being copied to new replicas.
    Copying { group: GroupId },
    /// Measures the round trip. `sent` is the time since the start of the sender, in microseconds.
    Ping { sent: u64 },
    /// The answer to a [`Ping`](Self::Ping), with its time.
    Pong { sent: u64 },
    /// The sender has started entity types with these needs. An empty list of values replaces the needs of an earlier program.
    Needs(Vec<TypeNeeds>),
    /// Asks the receiver to [purge](super::ops::repairs::compaction) its logs up to these indexes. Only nodes that can read level 1 get this message.
    Purge { id: u64, through: Indexes },
    /// The answer to a [`Purge`](Self::Purge).
    Purged { id: u64, purged: Purged },
    /// The sender's [clock](super::services::clock), in microseconds since 1970. Only nodes that can read level 1 get this message.
    Clock { time: u64 },
    /// How many entities of each type the sender has in memory. Only voters of the meta group that can read level 1 get this message.
    Live(Vec<(u32, u64)>),
    /// Asks the leader of a group to give the buckets from `first` on to a new group. Level 1.
    Split { group: GroupId, first: u8 },
    /// The origins of the chains of posts for which the sender has too many follow-ups. Level 2.
    Crowded(Vec<u64>),
    /// Asks what the receiver knows. Only nodes that can read level 2 get this message.
    Poll { id: u64, poll: Poll },
    /// The answer to a [`Poll`](Self::Poll).
    Polled { id: u64, answer: u64 },
    /// The outline of the sender's program. It holds until the link ends. Only nodes that can read level 2 get this message.
    Program(AnnouncedProgram),
    /// An order for the archiver. Level 3.
    Archive { id: u64, order: Order },
    /// The answer to an [`Archive`](Self::Archive).
    Archived { id: u64, outcome: Outcome },
    /// A question about a mirror. Level 3.
    Mirror { id: u64, mirror: String, question: mirror::Question },
    /// The answer to a [`Mirror`](Self::Mirror).
    Mirrored { id: u64, outcome: mirror::Outcome },
    /// A part of an erasure. Level 3.
    Erasure { id: u64, task: erasure::Task },
    /// The answer to an [`Erasure`](Self::Erasure).
    ErasureDone { id: u64, outcome: erasure::Outcome },
    /// The build of the sender, with its copy of the controls. Level 3.
    Build(AnnouncedBuild),
    /// Tells the leader of a group that the group may have [lost](super::services::losses) committed entries up to this term. Level 5.
    Loss { group: GroupId, term: u64 },
    /// The highest [mark](super::cluster::marks) that this cluster has had of the receiver. Level 5.
    KnownMark { cluster_id: u64, mark: u64 },
    /// The cluster has admitted the later incarnation `by` of the receiver, although its groups may have needed this one. Level 5.
    Replaced { incarnation: u64, by: u64 },
}

/// The largest body of a control frame or an announcement, in bytes. The largest charter takes a third of it. A decoded frame
/// can take about twenty times its encoded size in memory, because its items are short.
pub(crate) const WORD_BYTES_MAX: usize = 1 << 20;

/// Decodes a control frame or an announcement.
pub(crate) fn decode_control<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    if bytes.len() > WORD_BYTES_MAX {
        let why = format!("it has more than {WORD_BYTES_MAX} bytes");
        return Err(DecodeError::Malformed { of: std::any::type_name::<T>(), bytes: bytes.len(), why });
    }
    decode(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::encode;

    #[test]
    fn a_message_above_the_limit_is_refused_before_it_is_decoded() {
        let decoded =
            |bytes: usize| decode_control::<Vec<u8>>(&encode(&vec![7_u8; bytes]).unwrap()).map(|decoded| decoded.len());
        assert_eq!(decoded(WORD_BYTES_MAX - 5), Ok(WORD_BYTES_MAX - 5));
        assert!(decoded(WORD_BYTES_MAX).is_err());
    }
}
