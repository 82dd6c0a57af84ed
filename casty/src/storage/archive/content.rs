//! The content of points and bases. Each object has a list of items.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::base::{GroupId, NodeId};
use crate::storage::{LogEntry, LogPosition};

/// A position in the log of each group.
pub(crate) type Positions = BTreeMap<GroupId, LogPosition>;

/// The items of one group are in their order. In a point, a group comes before those that it splits off.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Item {
    Entries(GroupId, Vec<LogEntry>),
    /// The last item of a point.
    Cut(Cut),
    /// A piece of the state without its rows.
    Head(GroupId, Bytes),
    /// An encoded [`RowBatch`](crate::storage::RowBatch).
    Rows(GroupId, Bytes),
    /// The last item of a group in a base.
    Snapshot {
        group: GroupId,
        through: LogPosition,
        meta: Bytes,
    },
}

/// The end of each log at a point, and the node that has written the point.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cut {
    pub(crate) positions: Positions,
    pub(crate) cluster: String,
    pub(crate) node: NodeId,
    /// The record of that node, with the charter of the cluster.
    pub(crate) record: Bytes,
}

impl Item {
    /// Returns about how many bytes the item has.
    pub(crate) fn bytes(&self) -> u64 {
        match self {
            Self::Entries(_, entries) => entries.iter().map(LogEntry::bytes).sum(),
            Self::Head(_, bytes) | Self::Rows(_, bytes) => bytes.len() as u64,
            Self::Cut(_) | Self::Snapshot { .. } => 0,
        }
    }
}
