//! Tools for backups, for the data folders of stopped nodes, and for groups that have lost most of their nodes.
//!
//! [`inspect`] lists the contents of a data folder. [`recover`] builds a new cluster from backups or from the data folders that
//! are left. [`recover_group`] continues a group of a running cluster after the majority of its replicas was lost.

pub use crate::client::recover_group;
pub use crate::node::{
    CompactError, GroupRecovery, InspectedEntity, InspectedGroup, Inspection, RecoverError, RecoverGroupError,
    RecoveredGroup, Recovery, inspect, recover,
};
