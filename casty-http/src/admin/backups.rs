//! Makes the backups that operators ask for, in one folder, and removes old ones.
//!
//! A backup counts when it is verified. One for a [download](super::download) waits in a folder of its own until its copy is verified, so
//! that failed copies displace no good backup, also after a restart.

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};
use std::{fs, io};

use casty::admin::{BackupFolder, ClusterBackup, RecoverError};
use casty::monitor::Monitor;
use casty::text::{label, line};
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::json;
use tempfile::TempDir;
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use super::call::{Answer, Call, accepted};
use crate::meters;
use crate::problem::{Kind, Problem};

/// The name of the folder for backups without a verified copy. It keeps only the newest one.
const UNCOPIED: &str = "uncopied";

/// The place in which a backup has to arrive before it counts.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Destination {
    Node,
    Download,
}

/// The folder of the backups, and the last one that this process was asked for.
pub(super) struct Backups {
    folder: BackupFolder,
    keep: Option<NonZeroUsize>,
    last: Mutex<Option<watch::Receiver<Backup>>>,
    /// Removes the folder, if it exists only for one download.
    _temporary: Option<TempDir>,
}

/// A backup that runs or has ended.
pub(super) struct Begun {
    pub(super) name: String,
    pub(super) path: PathBuf,
    pub(super) progress: watch::Receiver<Backup>,
    started: SystemTime,
    of: Arc<Backups>,
}

#[derive(Clone, Default, Serialize)]
pub(super) struct Backup {
    state: State,
    name: String,
    started_ms: u64,
    ended_ms: Option<u64>,
    groups_done: usize,
    groups: usize,
    bytes: u64,
    pause_ms: Option<f64>,
    error: Option<String>,
    machines_left_out: Vec<String>,
}

#[derive(Clone, Copy, Default, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
enum State {
    #[default]
    Running,
    Done,
    Failed,
}

pub(super) async fn start(call: Call) -> Answer {
    // A request never names the folder of a backup.
    call.refuse_arguments()?;
    let Some(backups) = call.config.backups.clone() else {
        let detail = "cannot begin a backup: this node has no folder for it; set `http.backup_dir`, or use `casty backup --into`";
        return Err(Problem::new(Kind::Refused, detail));
    };
    accepted(&json!({ "name": backups.begin(&call.monitor, Destination::Node)?.name }))
}

pub(super) fn millis(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}

impl Backup {
    pub(super) fn has_ended(&self) -> bool {
        self.state != State::Running
    }

    pub(super) fn is_done(&self) -> bool {
        self.state == State::Done
    }

    fn end(&mut self, backup: Result<ClusterBackup, String>) {
        self.ended_ms = Some(millis(SystemTime::now()));
        match backup {
            Ok(backup) => {
                self.state = State::Done;
                self.bytes = backup.bytes;
                self.pause_ms = Some(backup.pause.as_secs_f64() * 1e3);
                self.machines_left_out = backup.machines_left_out;
            }
            Err(error) => {
                self.state = State::Failed;
                self.error = Some(error);
            }
        }
    }
}

impl Begun {
    /// Counts the backup of a download, because its copy is safe. This blocks.
    pub(super) fn note_copy(&self, monitor: &Monitor, backup: &ClusterBackup) {
        // This also removes the remains of downloads that a crash has cut off.
        self.of.log_removal(self.of.uncopied().remove_old(&self.path, NonZeroUsize::MIN));
        let path = self.of.folder.path().join(&self.name);
        if let Err(error) = fs::rename(&self.path, &path) {
            tracing::warn!(
                target: "casty_http::admin::backups",
                folder = %line(&path.display()),
                error = %line(&error),
                "cannot keep a copied backup on this node"
            );
        }
        self.of.count(monitor, &path, backup);
    }

    /// Counts the backup of a download as failed. This blocks.
    pub(super) fn note_failed_copy(&self, monitor: &Monitor, why: &io::Error) {
        let cause =
            format!("the backup {} has no verified copy: {why}; see the output of `casty backup --into`", self.name);
        tracing::error!(target: "casty_http::admin::backups", error = %line(&cause), "a backup has failed");
        self.of.log_removal(self.of.uncopied().remove_old(&self.path, NonZeroUsize::MIN));
        let mut failed = self.progress.borrow().clone();
        failed.end(Err(cause.clone()));
        if let Some(last) = self.of.last.lock().as_mut().filter(|last| last.same_channel(&self.progress)) {
            *last = watch::channel(failed).1;
        }
        // With this time, a late confirmation of the same backup still ends the finding.
        monitor.note_failed_backup(self.started, &cause);
    }
}

impl Backups {
    /// Reads when the newest backup of this cluster in the folder was made.
    pub(super) fn open(folder: PathBuf, keep: Option<NonZeroUsize>, cluster: &str, monitor: &Monitor) -> Self {
        let folder = BackupFolder::new(folder);
        let newest = folder.newest(cluster);
        meters::backed_up(newest.as_ref().map_or(UNIX_EPOCH, |(_, backup)| backup.time));
        if let Some((path, backup)) = newest {
            monitor.note_backup(&path, &backup);
        }
        let backups = Self { folder, keep, last: Mutex::default(), _temporary: None };
        if let Some((path, backup)) = backups.uncopied().newest(cluster) {
            monitor.note_failed_backup(backup.time, &format!("the backup in {} has no verified copy", path.display()));
        }
        backups
    }

    fn uncopied(&self) -> BackupFolder {
        BackupFolder::new(self.folder.path().join(UNCOPIED))
    }

    /// Creates the folder for one download from a node that keeps no backups.
    pub(super) fn temporary(monitor: &Monitor) -> Result<Self, Problem> {
        let folder = TempDir::with_prefix("casty-backup-").map_err(|error| {
            let detail =
                format!("cannot begin a backup: this node has no temporary folder: {error}; set `http.backup_dir`");
            monitor.note_failed_backup(SystemTime::now(), &detail);
            Problem::new(Kind::Refused, detail)
        })?;
        Ok(Self {
            folder: BackupFolder::new(folder.path()),
            keep: None,
            last: Mutex::default(),
            _temporary: Some(folder),
        })
    }

    pub(super) fn last(&self) -> Option<Backup> {
        Some(self.last.lock().as_ref()?.borrow().clone())
    }

    /// Returns the folder of the backup with this name.
    pub(super) fn find(backups: Option<&Self>, name: &str) -> Result<PathBuf, Problem> {
        let path = backups.and_then(|backups| backups.folder.path_of(name)).filter(|path| path.is_dir());
        path.ok_or_else(|| {
            let detail = format!(
                "cannot find the backup `{}` in the `http.backup_dir` of this node; ask the node that has written it, or copy it there",
                label(&name)
            );
            Problem::new(Kind::NotFound, detail)
        })
    }

    pub(super) fn begin(self: Arc<Self>, monitor: &Monitor, destination: Destination) -> Result<Begun, Problem> {
        let now = SystemTime::now();
        let name = BackupFolder::name_at(now);
        let mut last = self.last.lock();
        if let Some(last) =
            last.as_ref().map(|last| last.borrow()).filter(|last| !last.has_ended() || last.name == name)
        {
            let detail =
                format!("cannot begin a backup: the backup {} runs or has just ended; try again later", last.name);
            return Err(Problem::new(Kind::Refused, detail));
        }
        let path = match destination {
            Destination::Node => self.folder.path().join(&name),
            Destination::Download => self.uncopied().path().join(&name),
        };
        let (state, progress) =
            watch::channel(Backup { name: name.clone(), started_ms: millis(now), ..Backup::default() });
        let running = state.clone();
        let backup = monitor.backup_cluster(&path)?.unreported().on_progress(move |progress| {
            running.send_modify(|backup| {
                backup.groups_done = progress.groups_done;
                backup.groups = progress.groups;
                backup.bytes = progress.bytes;
            });
        });
        *last = Some(progress.clone());
        drop(last);
        let begun = Begun { name, path: path.clone(), progress, started: now, of: self.clone() };
        let monitor = monitor.clone();
        tokio::spawn(async move {
            let mut backup = backup.await.map_err(|error| line(&error).to_string());
            let end = move || {
                if destination == Destination::Node
                    && backup.is_ok()
                    && let Err(error) = self.verify(&monitor, &path)
                {
                    backup = Err(line(&error).to_string());
                }
                if let Err(error) = &backup {
                    tracing::error!(target: "casty_http::admin::backups", error = %line(error), "a backup has failed");
                    // This removes only an empty folder.
                    drop(fs::remove_dir(&path));
                }
                state.send_modify(|state| state.end(backup));
            };
            drop(spawn_blocking(end).await);
        });
        Ok(begun)
    }

    /// Reads a backup that stays on this node, and counts it if it is intact.
    fn verify(&self, monitor: &Monitor, path: &Path) -> Result<(), RecoverError> {
        let backup = ClusterBackup::verify(path).inspect_err(|error| {
            monitor.note_failed_backup(SystemTime::now(), &error.to_string());
            // After a restart, it would count as the newest backup.
            self.log_removal(fs::remove_dir_all(path));
        })?;
        self.count(monitor, path, &backup);
        Ok(())
    }

    /// Reports a verified backup, and removes the backups that it replaces.
    fn count(&self, monitor: &Monitor, path: &Path, backup: &ClusterBackup) {
        meters::backed_up(backup.time);
        monitor.note_backup(path, backup);
        if let Some(keep) = self.keep {
            self.log_removal(self.folder.remove_old(path, keep));
        }
        self.log_removal(self.remove_uncopied(backup));
    }

    fn remove_uncopied(&self, verified: &ClusterBackup) -> io::Result<()> {
        let uncopied = self.uncopied();
        if let Some((path, _)) = uncopied.newest(&verified.cluster).filter(|(_, backup)| backup.time <= verified.time) {
            uncopied.remove_old(&path, NonZeroUsize::MIN)?;
            fs::remove_dir_all(path)?;
        }
        // This removes only an empty folder.
        drop(fs::remove_dir(uncopied.path()));
        Ok(())
    }

    fn log_removal(&self, removal: io::Result<()>) {
        if let Err(error) = removal {
            tracing::error!(
                target: "casty_http::admin::backups",
                folder = %line(&self.folder.path().display()),
                error = %line(&error),
                "cannot remove old backups"
            );
        }
    }
}
