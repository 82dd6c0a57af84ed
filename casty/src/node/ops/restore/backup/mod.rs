//! Backs up all groups as they were at one moment.
//!
//! The [coordinator] lets the [leaders](leader) of all groups stop their proposals and freeze their states. It lets them continue when all
//! of them have stopped. Then it reads the frozen states into one file, and writes the manifest.
//!
//! The [archive](super::archive) asks the leaders in the same kind of [round].

mod coordinator;
mod entries;
mod error;
#[cfg(feature = "config")]
mod folder;
mod leader;
pub(crate) mod news;
mod output;
pub(crate) mod protocol;
pub(super) mod round;
#[cfg(test)]
mod tests;

use std::fmt;
use std::future::IntoFuture;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

pub use self::error::ClusterBackupError;
#[cfg(feature = "config")]
pub use self::folder::BackupFolder;
use self::leader::Sessions;
use self::news::BackupNews;
use self::protocol::{Answer, BackupMessage, Part};
use super::offline::manifest::ClusterBackup;
use crate::base::{NodeId, NodeKey};
use crate::codec::own::encode;
use crate::codec::{DecodeError, decode};
use crate::net::Lane;
use crate::net::wire::Kind;
use crate::node::cluster::admission::Admission;
use crate::node::cluster::replicas::Replicas;
use crate::node::core::Core;
use crate::node::services::polls::Polls;

/// The longest time for which a backup stops a group, in election timeouts.
const HOLD_TIMEOUTS_MAX: u32 = 8;

/// The backups in which a node takes part.
pub(crate) struct Backups {
    core: Arc<Core>,
    replicas: Arc<Replicas>,
    admission: Arc<Admission>,
    polls: Arc<Polls>,
    /// Locked while this node writes a backup.
    running: tokio::sync::Mutex<()>,
    /// The number of attempts that this process has begun.
    attempts: AtomicU64,
    sessions: Sessions,
    news: Mutex<BackupNews>,
}

/// A complete backup of the cluster, and its place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BackupReport {
    /// The node that has written it.
    pub node: NodeId,
    /// The name of its folder.
    pub name: String,
    /// The moment at which the cluster had this state.
    pub time_ms: u64,
    /// The size of its data file.
    pub bytes: u64,
}

/// How far a [backup of the cluster](crate::cluster::Node::backup_cluster) has come. It begins again at zero if the backup has to start over.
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

/// Backs up the cluster when you await it. [`Node::backup_cluster`](crate::cluster::Node::backup_cluster) returns it.
#[must_use = "nothing is backed up until it is awaited"]
pub struct BackupCluster {
    backups: Arc<Backups>,
    folder: PathBuf,
    on_progress: Box<dyn Fn(BackupProgress) + Send + Sync>,
    is_reported: bool,
}

impl BackupCluster {
    pub(crate) fn new(backups: Arc<Backups>, folder: PathBuf) -> Self {
        Self { backups, folder, on_progress: Box::new(|_| {}), is_reported: true }
    }

    /// Calls `report` when the groups are known, and after each part of their state. It must not block.
    pub fn on_progress(mut self, report: impl Fn(BackupProgress) + Send + Sync + 'static) -> Self {
        self.on_progress = Box::new(report);
        self
    }

    /// Keeps the backup out of the [reports](crate::monitor::ClusterReport::last_backup), because its folder is temporary. Call
    /// [`Monitor::note_backup`](crate::monitor::Monitor::note_backup) when a copy is safe.
    pub fn unreported(mut self) -> Self {
        self.is_reported = false;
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

impl Backups {
    pub(crate) fn new(
        core: Arc<Core>,
        replicas: Arc<Replicas>,
        admission: Arc<Admission>,
        polls: Arc<Polls>,
    ) -> Arc<Self> {
        Arc::new(Self {
            core,
            replicas,
            admission,
            polls,
            running: tokio::sync::Mutex::default(),
            attempts: AtomicU64::new(0),
            sessions: Sessions::default(),
            news: Mutex::default(),
        })
    }

    /// Handles a step of a backup.
    pub(crate) fn receive(self: &Arc<Self>, from: NodeKey, body: Bytes) -> Result<(), DecodeError> {
        decode(&body).map(|message| self.handle(from, message))
    }

    pub(super) fn handle(self: &Arc<Self>, from: NodeKey, message: BackupMessage) {
        match message {
            BackupMessage::Ask { attempt, id, step } => self.take_step(from, attempt, id, step),
            BackupMessage::Answer { id, answer, .. } => self.core.calls().answered(from, id, answer),
            BackupMessage::End { attempt } => self.sessions.end(from, attempt),
            BackupMessage::News(news) => self.hear(news),
        }
    }

    /// Sends a message to a node, which may be this one. Returns whether it was queued.
    fn send(self: &Arc<Self>, to: NodeKey, message: &BackupMessage) -> bool {
        if to == self.core.me() {
            self.handle(to, message.clone());
            return true;
        }
        let lane = match message {
            BackupMessage::Answer {
                answer: Answer::Part(Part::Head(_) | Part::Rows(_)) | Answer::Entries(..), ..
            } => Lane::Bulk,
            _ => Lane::Control,
        };
        let Ok(bytes) = encode(message) else { return false };
        self.core.links().send(to, lane, Kind::BACKUP, &mut |out| out.extend_from_slice(&bytes))
    }
}
