//! The errors of a node's file.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use crate::base::NodeId;

/// The store of a node could not be opened, or has failed. Everything that was acknowledged before is in the file.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// Another process has opened the folder. Nothing was changed.
    #[error(
        "cannot open {}: it is in use by {}; stop that process, or give this node its own folder",
        .folder.display(), process(.holder)
    )]
    Locked {
        /// The folder.
        folder: PathBuf,
        /// The process that has opened the folder, if its number could be read.
        holder: Option<u32>,
    },
    /// The file belongs to another node. Nothing was changed.
    #[error(
        "cannot open {}: it belongs to the node {stored}, and this node is {given}; give each node its own folder, or \
             change the name of this node back",
        .file.display()
    )]
    OtherNode {
        /// The file.
        file: PathBuf,
        /// The node that wrote it.
        stored: NodeId,
        /// The node that opened it.
        given: NodeId,
    },
    /// The file belongs to a node of another cluster. Nothing was changed.
    #[error(
        "cannot open {}: it belongs to the cluster {stored:?}, and this node belongs to {given:?}; give this node its \
             own folder, or change the name of the cluster back",
        .file.display()
    )]
    OtherCluster {
        /// The file.
        file: PathBuf,
        /// The name of the cluster in the file.
        stored: String,
        /// The name of the cluster to which this node belongs.
        given: String,
    },
    /// Another release of casty wrote the file in a format that this release cannot read. Nothing was changed.
    #[error(
        "cannot open {}: it has the format {stored}, and this release reads {known}; open it with the release that wrote it",
        .file.display()
    )]
    Format {
        /// The file.
        file: PathBuf,
        /// The format of the file.
        stored: u32,
        /// The format of this release.
        known: u32,
    },
    /// The file is damaged, or is not a file of casty.
    #[error("cannot use {}: it is damaged: {why}; {}", .file.display(), remedy_for_damage(.file))]
    Corrupted {
        /// The file.
        file: PathBuf,
        /// A description of the damage.
        why: String,
    },
    /// There is no file to inspect or to recover from. Nothing was changed.
    #[error("cannot find the file of a node in {}; pass the `data_dir` of a node, or a backup of one", .path.display())]
    Missing {
        /// The folder without such a file, or the path of the missing file.
        path: PathBuf,
    },
    /// The file could not be read or written. After a failed write, nothing more is written until the store is opened again.
    #[error("cannot use {}: {why}; {}", .file.display(), advice(.why))]
    Io {
        /// The file or folder.
        file: PathBuf,
        /// The error of the operating system.
        #[source]
        why: Arc<io::Error>,
    },
    /// Another program wrote the file. Nothing was changed.
    #[error("cannot open {}: it is not a file of casty; pass the `data_dir` of a node, or a backup of one", .file.display())]
    Foreign {
        /// The file.
        file: PathBuf,
    },
    /// A later release of casty has written to the folder. Nothing was changed.
    #[error(
        "cannot open {}: it is at level {level}, which only casty {release} and later releases can read; start the node \
             with one of them",
        .folder.display()
    )]
    Later {
        /// The folder.
        folder: PathBuf,
        /// The level of the stored data.
        level: u16,
        /// The first release that can read this level.
        release: String,
    },
    /// The folder for a backup or a recovered node is already in use. Nothing was changed.
    #[error("cannot write to {}: the folder already has {found}; use another folder", .folder.display())]
    Occupied {
        /// The folder.
        folder: PathBuf,
        /// The content of the folder.
        found: String,
    },
    /// A restore into this folder was interrupted, or still runs.
    #[error("cannot open {}: a restore into it has not ended; run `casty recover` again, or delete `casty-unpacked-*` in it", .folder.display())]
    Unrestored {
        /// The folder.
        folder: PathBuf,
    },
}

impl StoreError {
    /// Returns whether the call failed only because an earlier read or write has failed.
    pub(super) fn has_earlier_cause(&self) -> bool {
        matches!(self, Self::Io { why, .. } if why.kind() == io::ErrorKind::ResourceBusy)
    }
}

impl From<StoreError> for io::Error {
    fn from(error: StoreError) -> Self {
        Self::other(error)
    }
}

/// Returns what the user can do about an error of the operating system.
fn advice(why: &io::Error) -> &'static str {
    match why.kind() {
        io::ErrorKind::AlreadyExists => "use another folder",
        io::ErrorKind::PermissionDenied => "give this process access to it, then start the node again",
        _ => "repair the disk or free some space on it, then start the node again",
    }
}

fn process(holder: &Option<u32>) -> String {
    match *holder {
        Some(pid) if pid == std::process::id() => format!("this process, {pid}"),
        Some(pid) => format!("process {pid}"),
        None => "another process".to_owned(),
    }
}

fn remedy_for_damage(file: &std::path::Path) -> &'static str {
    if file.ends_with(super::ClusterFile::NAME) {
        return "use another backup, or another copy of this one";
    }
    "the node repairs itself at its next start if the other nodes can do without it; otherwise, if they have all data, move its \
     folder away and start it as a new node, or else restore a backup; to recover the cluster from its folders, leave this one out"
}
