//! Tools for backups, for the data folders of stopped nodes, and for groups that have lost most of their nodes.
//!
//! [`Node::backup_cluster`](crate::cluster::Node::backup_cluster) writes a [`ClusterBackup`].
//! [`inspect`] lists the contents of a data folder. [`recover`] builds a new cluster from backups or from the data folders that
//! are left. [`recover_lost_groups`] continues the groups of a running cluster that have lost the majority of their replicas.

pub use crate::client::{recover_group, recover_lost_groups};
#[cfg(feature = "config")]
pub use crate::node::ops::restore::backup::BackupFolder;
pub use crate::node::ops::restore::backup::{BackupCluster, BackupProgress, ClusterBackupError};
pub use crate::node::ops::restore::offline::manifest::ClusterBackup;
pub use crate::node::ops::restore::offline::recovery::recover_as;
pub use crate::node::{
    CompactError, GroupRecovery, InspectedEntity, InspectedGroup, Inspection, Recover, RecoverError, RecoverGroupError,
    RecoveredCluster, RecoveredGroup, Recovery, inspect, recover,
};
