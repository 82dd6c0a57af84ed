//! The messages between the coordinator of a backup and the leaders. Only nodes that can read level 1 receive them.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::news::BackupNews;
use crate::base::{GroupId, stable_hash_parts};
use crate::storage::{LogEntry, LogPosition, Payload};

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
    /// All that the sender knows about the results of backups. Level 3.
    News(BackupNews),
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
    /// Instead of `Hold`, for a point: stop the proposals of these groups, for this time at most, and note where their logs end. Level 3.
    Close { groups: Vec<GroupId>, limit_micros: u64 },
    /// Instead of `Hold` and `Continue`, for a base: freeze the states of these groups while they run. Level 3.
    Freeze(Vec<GroupId>),
    /// Send the first entries between two positions of a log. Any replica may be asked. Level 3.
    Entries { group: GroupId, after: Option<LogPosition>, through: LogPosition },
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
    /// Answers `Freeze`, and the `Continue` after a `Close`.
    Ends {
        ends: Vec<End>,
        held_micros: u64,
    },
    /// Entries, and their [hash](hash_of).
    Entries(Vec<LogEntry>, u64),
    Lacks(Lack),
}

/// Where a group ends at a point or in a base.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct End {
    pub(crate) group: GroupId,
    pub(crate) position: LogPosition,
    /// The bucket after the last one of its table, at that position or later.
    pub(crate) bucket: Option<u8>,
}

/// Why a replica cannot send entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Lack {
    /// It no longer has the first ones.
    Purged,
    /// It does not have the last one yet.
    Behind,
    /// The history of the last one does not pass through the first position.
    Differs,
}

/// Returns a hash of entries. A link without TLS has only the checksum of TCP.
pub(crate) fn hash_of(entries: &[LogEntry]) -> u64 {
    entries.iter().fold(0, |earlier: u64, LogEntry { at, payload }| {
        let (kind, bytes) = match payload {
            Payload::Blank => (0, &[][..]),
            Payload::Command(bytes) => (1, &**bytes),
            Payload::Membership(bytes) => (2, &**bytes),
        };
        stable_hash_parts(&[[earlier, at.term, at.index, kind].map(u64::to_le_bytes).as_flattened(), bytes])
    })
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
