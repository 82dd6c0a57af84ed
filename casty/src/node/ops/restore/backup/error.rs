//! The error of a backup of the cluster.

use std::io;
use std::path::PathBuf;

use crate::base::{GroupId, NodeId, label, line};

/// Why [`Node::backup_cluster`](crate::cluster::Node::backup_cluster) has failed. It has left no file, and the call can be repeated.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClusterBackupError {
    /// The node is in no cluster yet.
    #[error("cannot back up the cluster: this node has not joined one yet; wait for `Node::ready`")]
    NoCluster,
    /// The node stops, or has stopped.
    #[error("cannot back up the cluster: this node stops; use another node")]
    Stopped,
    /// The node writes one backup at a time.
    #[error("cannot back up the cluster: this node is writing another backup; wait until that has ended")]
    Running,
    /// The folder has another backup, which may be incomplete, or the data of a node.
    #[error(
        "cannot back up the cluster to {}: the folder has a backup or the data of a node; use another folder",
        line(&.folder.display())
    )]
    Occupied {
        /// The folder.
        folder: PathBuf,
    },
    /// The folder cannot be written.
    #[error(
        "cannot back up the cluster to {}: {source}; check the permissions and the free space, or use another folder",
        line(&.folder.display())
    )]
    Write {
        /// The folder.
        folder: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// No leader of a group answers.
    #[error("cannot back up the cluster: group {group} has no leader that this node reaches; start the missing nodes")]
    NoLeader {
        /// The group.
        group: GroupId,
    },
    /// A node that leads a group does not know this kind of backup.
    #[error("cannot back up the cluster: {} runs casty 0.1.0; upgrade it", label(.node))]
    OlderNode {
        /// The node.
        node: NodeId,
    },
    /// All attempts were interrupted, for example by changes of leaders.
    #[error(
        "cannot back up the cluster: all attempts were interrupted, the last one on {}: {}; check that node, and try again",
        label(.node), line(.reason)
    )]
    Interrupted {
        /// The node on which the last attempt has failed.
        node: NodeId,
        /// The cause.
        reason: String,
    },
}
