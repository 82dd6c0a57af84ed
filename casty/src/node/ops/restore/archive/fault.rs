//! Why a point, a base or a review has failed.

use crate::base::{label, line};
use crate::node::cluster::meta::archive::GapCause;
use crate::node::ops::restore::backup::ClusterBackupError;
use crate::storage::archive::ArchiveError;

#[derive(Debug, thiserror::Error)]
pub(super) enum Fault {
    #[error(transparent)]
    Store(#[from] ArchiveError),
    #[error("{}", cause_of(.0))]
    Cluster(#[from] ClusterBackupError),
    #[error("a group is splitting")]
    Splitting,
    #[error("the next point does not continue the base")]
    Unrelated,
    #[error("{0}")]
    Gap(GapCause),
    #[error("the meta group has not taken the point of this node")]
    Replaced,
}

fn cause_of(error: &ClusterBackupError) -> String {
    match error {
        ClusterBackupError::NoLeader { group } => format!("group {group} has no leader; start the missing nodes"),
        ClusterBackupError::Interrupted { node, reason } => {
            format!("on {}: {}; check that node", label(node), line(reason))
        }
        _ => "the node starts or stops".to_owned(),
    }
}
