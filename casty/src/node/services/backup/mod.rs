//! Backs up all groups as they were at one moment.
//!
//! The [coordinator] lets the [leaders](leader) of all groups stop their proposals and freeze their states. It lets them continue when all
//! of them have stopped. Then it reads the frozen states into one file, and writes the [manifest].

mod coordinator;
mod error;
mod leader;
mod manifest;
mod output;
pub(crate) mod protocol;

use std::fmt;
use std::future::IntoFuture;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

pub use self::error::ClusterBackupError;
use self::leader::Sessions;
pub use self::manifest::ClusterBackup;
use self::protocol::{Answer, BackupMessage, Part};
use crate::base::NodeKey;
use crate::codec::{DecodeError, decode, encode};
use crate::net::Lane;
use crate::net::wire::Kind;
use crate::node::Node;
use crate::node::inner::Inner;
pub use crate::node::offline::recovery::recover_as;

/// The longest time for which a backup stops a group, in election timeouts.
const HOLD_TIMEOUTS_MAX: u32 = 8;

/// The backups in which a node takes part.
#[derive(Default)]
pub(crate) struct Backups {
    /// Locked while this node writes a backup.
    running: tokio::sync::Mutex<()>,
    /// The number of attempts that this process has begun.
    attempts: AtomicU64,
    sessions: Sessions,
}

/// How far a [backup of the cluster](Node::backup_cluster) has come. It begins again at zero if the backup has to start over.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupProgress {
    /// The number of groups that are in the file.
    pub groups_done: usize,
    /// The number of groups, including the meta group and state machines.
    pub groups: usize,
    /// The size of the state that has arrived, in bytes.
    pub bytes: u64,
}

/// Backs up the cluster when you await it. [`Node::backup_cluster`] returns it.
#[must_use = "nothing is backed up until it is awaited"]
pub struct BackupCluster {
    inner: Arc<Inner>,
    folder: PathBuf,
    on_progress: Box<dyn Fn(BackupProgress) + Send + Sync>,
}

impl Node {
    /// Returns a builder that stores all entities, reminders, posts and state machines in a folder of this node, as they were at one
    /// moment. The backup has every write that was answered before the call, and no effect without its cause.
    /// [`recover`](crate::admin::recover) builds a cluster from the folder.
    ///
    /// Calls wait while the groups agree on the moment, usually for some milliseconds, and continue while the state is copied. The
    /// nodes need no `data_dir`, and a minority of them may be down. Entities in a database are not in the backup.
    ///
    /// ```no_run
    /// # async fn example(node: casty::cluster::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// let backup = node.backup_cluster("/var/backups/shop/monday").await?;
    /// println!("{} bytes; calls have waited for {:?}", backup.bytes, backup.pause);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// Fails if the folder is in use or cannot be written, if a group has no leader, or if a leader runs casty 0.1.0. If a leader
    /// changes or fails meanwhile, the backup starts over, and fails after five attempts.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future ends the backup, and removes its unfinished file a moment later.
    pub fn backup_cluster(&self, folder: impl Into<PathBuf>) -> BackupCluster {
        BackupCluster::new(self.inner.clone(), folder.into())
    }
}

impl BackupCluster {
    pub(crate) fn new(inner: Arc<Inner>, folder: PathBuf) -> Self {
        Self { inner, folder, on_progress: Box::new(|_| {}) }
    }

    /// Calls `report` when the groups are known, and after each part of their state. It must not block.
    pub fn on_progress(mut self, report: impl Fn(BackupProgress) + Send + Sync + 'static) -> Self {
        self.on_progress = Box::new(report);
        self
    }
}

impl IntoFuture for BackupCluster {
    type Output = Result<ClusterBackup, ClusterBackupError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        async move { self.run().await }.boxed()
    }
}

impl fmt::Debug for BackupCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BackupCluster").field("folder", &self.folder).finish_non_exhaustive()
    }
}

impl Inner {
    /// Handles a step of a backup.
    pub(crate) fn backup_frame(self: &Arc<Self>, from: NodeKey, body: Bytes) -> Result<(), DecodeError> {
        decode(&body).map(|message| self.backup_message(from, message))
    }

    fn backup_message(self: &Arc<Self>, from: NodeKey, message: BackupMessage) {
        match message {
            BackupMessage::Ask { attempt, id, step } => self.backup_step(from, attempt, id, step),
            BackupMessage::Answer { id, answer, .. } => self.core.calls().answered(from, id, answer),
            BackupMessage::End { attempt } => self.backups.sessions.end(from, attempt),
        }
    }

    /// Sends a message to a node, which may be this one. Returns whether it was queued.
    fn send_backup_message(self: &Arc<Self>, to: NodeKey, message: &BackupMessage) -> bool {
        if to == self.core.me() {
            self.backup_message(to, message.clone());
            return true;
        }
        let lane = match message {
            BackupMessage::Answer { answer: Answer::Part(Part::Head(_) | Part::Rows(_)), .. } => Lane::Bulk,
            _ => Lane::Control,
        };
        let Ok(bytes) = encode(message) else { return false };
        self.core.links().send(to, lane, Kind::BACKUP, &mut |out| out.extend_from_slice(&bytes))
    }
}
