//! The failures of a leader's part in a backup.

use std::io;
use std::time::Duration;

use super::COORDINATORS_MAX;
use crate::base::{BoxError, GroupId};
use crate::node::ops::restore::backup::protocol::Answer;

/// Why a leader ends its part in an attempt. The coordinator gets the sentence.
#[derive(Debug, thiserror::Error)]
pub(super) enum StepError {
    #[error("it takes part in {COORDINATORS_MAX} other backups")]
    Busy,
    #[error("it has continued by itself, because the backup took too long")]
    Continued,
    #[error("the coordinator has given up")]
    GivenUp,
    #[error("it no longer leads group {0}")]
    Deposed(GroupId),
    #[error("group {0} is splitting")]
    Splitting(GroupId),
    #[error("the groups have not stopped together within {0:?}")]
    NotTogether(Duration),
    #[error("the log of group {0} has grown meanwhile")]
    LogGrown(GroupId),
    #[error("it has lost a quarter of its free disk space since the base began")]
    DiskFills,
    #[error("cannot take a snapshot of group {0}: {1}")]
    Snapshot(GroupId, BoxError),
    #[error("cannot read group {0}: {1}")]
    Read(GroupId, io::Error),
}

impl From<StepError> for Answer {
    fn from(error: StepError) -> Self {
        Self::Failed(error.to_string())
    }
}
