//! The messages between the copies of a state machine.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::base::{GroupId, NodeKey};

/// A message about the state machine of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MachineMessage {
    /// Asks the leader to apply a command. `entry` has the bytes of a log entry.
    Apply { group: GroupId, id: u64, entry: Bytes },
    /// The result of an [`Apply`](Self::Apply).
    Applied { id: u64, applied: Applied },
    /// Asks the leader which log entry a copy needs for a linearizable read.
    Read { group: GroupId, id: u64 },
    /// The answer to a [`Read`](Self::Read) without a term: from a node that does not lead, or between releases of which one is 0.1.0.
    ReadFrom { id: u64, index: Option<u64> },
    /// The answer to a [`Read`](Self::Read) from the leader of this term.
    ReadInTerm { id: u64, term: u64, index: u64 },
}

/// The result of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Applied {
    /// The command was applied, now or before, and this is its output.
    Value(Bytes),
    /// The machine panicked.
    Failed,
    /// The command was applied, now or before, but its output of this length is not kept.
    Dropped { bytes: u64 },
    /// The leader did not propose the command, because its program cannot decode it.
    Unreadable,
    /// The sender has already confirmed the answer to this command.
    Over,
    /// The cluster has removed this sender.
    Expired(NodeKey),
    /// The command was certainly not proposed. Ask again, here or at another node.
    NotProposed,
    /// The command may have been proposed, and may still be applied.
    Lost,
}
