//! The messages between the coordinator of a backup and the leaders. Only nodes that can read level 1 receive them.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::base::{GroupId, stable_hash_parts};

/// The body of a frame of the kind `BACKUP`. The coordinator numbers its attempts and its questions.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum BackupMessage {
    Ask {
        attempt: u64,
        id: u64,
        step: Step,
    },
    Answer {
        attempt: u64,
        id: u64,
        answer: Answer,
    },
    /// The attempt is over. The leader continues, and drops its frozen states.
    End {
        attempt: u64,
    },
}

/// The steps that the coordinator asks of a node, in this order.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Step {
    /// Name the groups that you lead.
    Survey,
    /// Stop these groups, for so many election timeouts at most, and freeze their states.
    Hold { groups: Vec<GroupId>, timeouts: u32 },
    /// Let the groups continue, and confirm that you have led them since the hold.
    Continue,
    /// Send the next part of a frozen state.
    Read(GroupId),
}

/// The answer to each [`Step`], in the same order.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Answer {
    Leads(Vec<GroupId>),
    Held,
    Continued {
        held_micros: u64,
    },
    Part(Part),
    /// The node has ended its part in the attempt for this reason.
    Failed(String),
}

/// A part of a group's state.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Part {
    Head(Bytes),
    Rows(Bytes),
    /// The position and the metadata of the snapshot, and the [hash](Self::hash_after) of the parts before this one.
    End {
        term: u64,
        index: u64,
        meta: Bytes,
        hash: u64,
    },
}

impl Part {
    /// Returns the bytes of the state in this part.
    pub(super) fn bytes(&self) -> &[u8] {
        match self {
            Self::Head(bytes) | Self::Rows(bytes) => bytes,
            Self::End { .. } => &[],
        }
    }

    /// Returns the hash of the parts up to this one, from that of the earlier parts.
    pub(super) fn hash_after(&self, earlier: u64) -> u64 {
        stable_hash_parts(&[&earlier.to_le_bytes(), self.bytes()])
    }
}
