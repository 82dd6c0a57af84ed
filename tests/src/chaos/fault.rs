//! A fault or a repair.

use std::fmt;

use crate::processes::{Partition, Quality};

/// A fault or a repair. Nodes are numbered from 0.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Fault {
    Kill(usize),
    /// Kills all processes at once.
    KillAll,
    Restart(usize),
    /// Stops a node, and starts it with the program that is being rolled out.
    Deploy(usize),
    Leave(usize),
    Pause(usize),
    Resume(usize),
    /// The partition and its description.
    Part(Partition, String),
    Heal,
    /// Has a node ask for a split. The number chooses the group and the bucket.
    Split(usize, u16),
    Slow(Quality),
    Quicken,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kill(node) => write!(f, "kill node-{}", node + 1),
            Self::KillAll => f.write_str("kill-all"),
            Self::Restart(node) => write!(f, "restart node-{}", node + 1),
            Self::Deploy(node) => write!(f, "deploy to node-{}", node + 1),
            Self::Leave(node) => write!(f, "leave node-{}", node + 1),
            Self::Pause(node) => write!(f, "pause node-{}", node + 1),
            Self::Resume(node) => write!(f, "resume node-{}", node + 1),
            Self::Part(_, words) => write!(f, "part: {words}"),
            Self::Split(node, choice) => write!(f, "split {choice} through node-{}", node + 1),
            Self::Heal => f.write_str("heal"),
            Self::Slow(Quality { delay, jitter, loss }) => {
                write!(f, "wires delay by {delay:?} and up to {jitter:?} more, and lose {:.1} %", loss * 100.0)
            }
            Self::Quicken => f.write_str("wires are good"),
        }
    }
}
