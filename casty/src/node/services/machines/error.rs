//! Errors of replicated state machines.

use std::time::Duration;

use super::adapter::{OUTPUT_BYTES_MAX, OUTPUTS_BYTES_MAX};
use crate::base::{debug_as_display, label, line};

/// Why `node.replicate(..)` failed.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReplicateError {
    /// The program already has another state machine with this name, or is starting one.
    #[error(
        "cannot start the state machine `{name}`: this node has another one with the name, or is starting it; choose another \
         name, or wait",
        name = label(.name)
    )]
    Taken {
        /// The name.
        name: String,
    },
    /// The cluster already has the largest number of state machines.
    #[error("cannot start the state machine `{name}`: the cluster has {max} already, which is the limit", name = label(.name))]
    TooMany {
        /// The name.
        name: String,
        /// The largest number.
        max: usize,
    },
    /// Not enough nodes have started the machine, or the cluster does not answer.
    #[error(
        "cannot start the state machine `{name}` within {after:?}: a majority of the nodes that will vote in it must call \
         `replicate`",
        name = label(.name)
    )]
    Unavailable {
        /// The name.
        name: String,
        /// How long the call waited.
        after: Duration,
    },
    /// The consensus group did not start on this node.
    #[error("cannot start the state machine `{name}` on this node: {why}", name = label(.name), why = line(.why))]
    NotStarted {
        /// The name.
        name: String,
        /// The cause.
        why: String,
    },
}

debug_as_display!(ReplicateError);

/// Why a command or a read failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ApplyError {
    /// The machine panicked while it applied the command, on every copy.
    #[error("the state machine `{name}` panicked while it applied the command", name = label(.name))]
    Failed {
        /// The name.
        name: String,
    },
    /// The command was applied, but its output is above the limit.
    #[error(
        "the state machine `{name}` applied the command, but its output is lost: it has {bytes} bytes, and {max} are allowed; \
         return less, and read the rest",
        name = label(.name)
    )]
    OutputTooLarge {
        /// The name.
        name: String,
        /// The length of the output, in bytes.
        bytes: u64,
        /// The limit, in bytes.
        max: usize,
    },
    /// The command was applied, but its output is lost. The command had to be sent again, and the copies keep a limited amount
    /// of outputs that the callers have not confirmed.
    #[error(
        "the state machine `{name}` applied the command, but its output of {bytes} bytes is lost: the copies keep {max} bytes of \
         unconfirmed outputs, and newer ones have replaced it; read what the command changed",
        name = label(.name)
    )]
    OutputLost {
        /// The name.
        name: String,
        /// The length of the output, in bytes.
        bytes: u64,
        /// How many bytes of outputs the copies keep.
        max: usize,
    },
    /// The command was not applied, because no leader accepted it.
    #[error("cannot reach the leader of the state machine `{name}` within {after:?}; nothing was applied", name = label(.name))]
    Unavailable {
        /// The name.
        name: String,
        /// How long the call tried.
        after: Duration,
    },
    /// A leader may have accepted the command, but its answer did not arrive. The command is applied once or never.
    #[error(
        "no answer from the state machine `{name}` within {after:?}; the command may have been applied",
        name = label(.name)
    )]
    Unknown {
        /// The name.
        name: String,
        /// How long the call waited.
        after: Duration,
    },
    /// The command or its output cannot be encoded or decoded.
    #[error("cannot encode or decode a command of the state machine `{name}` or its output: {why}", name = label(.name), why = line(.why))]
    Codec {
        /// The name.
        name: String,
        /// The cause.
        why: String,
    },
    /// The node has stopped.
    #[error("the state machine `{name}` has stopped on this node", name = label(.name))]
    Stopped {
        /// The name.
        name: String,
    },
    /// Two nodes failed while they led the group of the machine and had the command. The command may be the cause, so it is not
    /// sent to a third node. It may have been applied.
    #[error(
        "the state machine `{name}` lost two leaders that had the command; the command may be the cause, and may have been \
         applied; read the state before you repeat it",
        name = label(.name)
    )]
    LeadersLost {
        /// The name.
        name: String,
    },
    /// The command is larger than the limit. It was not applied.
    #[error(
        "cannot apply a command to the state machine `{name}`: it takes {bytes} bytes, and {max} are allowed; split it up",
        name = label(.name)
    )]
    TooLarge {
        /// The name.
        name: String,
        /// The length of the command, in bytes.
        bytes: usize,
        /// The limit, in bytes.
        max: usize,
    },
}

impl ApplyError {
    /// Returns the error for a command that was applied, but whose output of this length is not kept.
    pub(super) fn without_output(name: &str, bytes: u64) -> Self {
        let name = name.to_owned();
        match bytes > OUTPUT_BYTES_MAX as u64 {
            true => Self::OutputTooLarge { name, bytes, max: OUTPUT_BYTES_MAX },
            false => Self::OutputLost { name, bytes, max: OUTPUTS_BYTES_MAX },
        }
    }
}
