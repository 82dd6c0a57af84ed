//! Makes the backups that operators ask for, in one folder, and removes old ones.

use std::fs;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use casty::admin::{BackupFolder, ClusterBackup};
use casty::monitor::Monitor;
use casty::text::{label, line};
use parking_lot::Mutex;
use serde::Serialize;
use tempfile::TempDir;
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use crate::meters;
use crate::problem::{Kind, Problem};

/// The folder of the backups, and the last one that this process was asked for.
pub(super) struct Backups {
    folder: BackupFolder,
    keep: Option<NonZeroUsize>,
    last: Mutex<Option<watch::Receiver<Backup>>>,
    /// Removes the folder, if it exists only for one download.
    temporary: Option<TempDir>,
}

/// A backup that runs or has ended.
pub(super) struct Begun {
    pub(super) name: String,
    pub(super) path: PathBuf,
    pub(super) progress: watch::Receiver<Backup>,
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

fn millis(time: SystemTime) -> u64 {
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
    /// Counts a temporary backup as made, because its files were sent.
    pub(super) fn note_copy(&self, monitor: &Monitor) {
        if self.of.temporary.is_some()
            && let Ok(backup) = ClusterBackup::read(&self.path)
        {
            meters::backed_up(backup.time);
            monitor.note_backup(&self.path, &backup);
        }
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
        Self { folder, keep, last: Mutex::default(), temporary: None }
    }

    /// Creates the folder for one download from a node that keeps no backups.
    pub(super) fn temporary() -> Result<Self, Problem> {
        let folder = TempDir::with_prefix("casty-backup-").map_err(|error| {
            let detail =
                format!("cannot begin a backup: this node has no temporary folder: {error}; set `http.backup_dir`");
            Problem::new(Kind::Refused, detail)
        })?;
        Ok(Self {
            folder: BackupFolder::new(folder.path()),
            keep: None,
            last: Mutex::default(),
            temporary: Some(folder),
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

    pub(super) fn begin(self: Arc<Self>, monitor: &Monitor) -> Result<Begun, Problem> {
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
        let path = self.folder.path().join(&name);
        let (state, progress) =
            watch::channel(Backup { name: name.clone(), started_ms: millis(now), ..Backup::default() });
        let running = state.clone();
        let mut backup = monitor.backup_cluster(&path)?.on_progress(move |progress| {
            running.send_modify(|backup| {
                backup.groups_done = progress.groups_done;
                backup.groups = progress.groups;
                backup.bytes = progress.bytes;
            });
        });
        if self.temporary.is_some() {
            backup = backup.unreported();
        }
        *last = Some(progress.clone());
        drop(last);
        let begun = Begun { name, path: path.clone(), progress, of: self.clone() };
        tokio::spawn(async move {
            let backup = backup.await.map_err(|error| line(&error).to_string());
            let end = move || {
                self.tidy(&path, &backup);
                state.send_modify(|state| state.end(backup));
            };
            drop(spawn_blocking(end).await);
        });
        Ok(begun)
    }

    /// Removes the folders that the end of a backup makes needless.
    fn tidy(&self, path: &Path, backup: &Result<ClusterBackup, String>) {
        match backup {
            Ok(_) if self.temporary.is_some() => {}
            Ok(backup) => {
                meters::backed_up(backup.time);
                if let Some(Err(error)) = self.keep.map(|keep| self.folder.remove_old(path, keep)) {
                    tracing::error!(folder = %line(&self.folder.path().display()), error = %line(&error), "cannot remove old backups");
                }
            }
            Err(error) => {
                tracing::error!(error = %line(error), "a backup has failed");
                // This removes only an empty folder.
                drop(fs::remove_dir(path));
            }
        }
    }
}
