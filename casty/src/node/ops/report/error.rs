//! The error of an operator's request.

use crate::base::label;
use crate::entity::ScanError;
use crate::storage::archive::ArchiveError;

/// Why a [`Monitor`](crate::monitor::Monitor) cannot answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MonitorError {
    /// The cluster has no such node, entity type, entity or stuck work.
    #[error("cannot find {0}")]
    NotFound(String),
    /// The request does not fit the state of the cluster.
    #[error("{0}")]
    Refused(String),
    /// A node or a group has not answered. A later attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// A change was not answered, and may be applied or not.
    #[error("{0}")]
    Unknown(String),
}

impl From<ScanError> for MonitorError {
    fn from(error: ScanError) -> Self {
        match error {
            ScanError::InDatabase { .. } | ScanError::Unreadable { .. } | ScanError::Incomplete { .. } => {
                Self::Refused(error.to_string())
            }
            ScanError::Unavailable { .. } | ScanError::Building { .. } => Self::Unavailable(error.to_string()),
        }
    }
}

impl From<ArchiveError> for MonitorError {
    fn from(error: ArchiveError) -> Self {
        match error {
            ArchiveError::Unavailable { .. } => Self::Unavailable(error.to_string()),
            _ => Self::Refused(error.to_string()),
        }
    }
}

pub(crate) fn unknown_node(node: &str) -> MonitorError {
    MonitorError::NotFound(format!("the node `{}`", label(&node)))
}

pub(crate) fn unread(error: ScanError) -> MonitorError {
    match error {
        ScanError::Unavailable { group, reason, .. } => {
            MonitorError::Unavailable(format!("cannot read an entity of group {group}: {reason}"))
        }
        other => other.into(),
    }
}
