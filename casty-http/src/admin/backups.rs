//! Makes the backups that operators ask for, in one folder, and removes old ones.

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fs, io};

use casty::admin::ClusterBackup;
use casty::monitor::Monitor;
use casty::text::line;
use parking_lot::Mutex;
use serde::Serialize;
use tokio::task::spawn_blocking;

use crate::meters;
use crate::problem::{Kind, Problem};

/// The file that a backup writes last.
const MANIFEST: &str = "cluster.manifest";

/// A backup without its manifest is no longer being written after this time.
const ABANDONED_AGE: Duration = Duration::from_secs(86_400);

/// The folder of the backups, and the last one that this process was asked for.
pub(super) struct Backups {
    folder: PathBuf,
    keep: Option<NonZeroUsize>,
    last: Mutex<Option<Backup>>,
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

/// Returns the name of the backup that begins at this time. Windows allows no colons in it.
fn name_at(time: SystemTime) -> String {
    humantime::format_rfc3339_seconds(time).to_string().replace(':', "-")
}

fn is_name(name: &str) -> bool {
    name.split_once('T')
        .is_some_and(|(day, time)| humantime::parse_rfc3339(&format!("{day}T{}", time.replace('-', ":"))).is_ok())
}

/// Returns the folders that have the name of a backup, the newest first, with their manifests if they are complete.
fn list(folder: &Path) -> io::Result<Vec<(PathBuf, Option<ClusterBackup>)>> {
    let mut paths = fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| path.file_name().and_then(|name| name.to_str()).is_some_and(is_name));
    paths.sort_unstable_by(|a, b| b.cmp(a));
    Ok(paths.into_iter().map(|path| (path.clone(), ClusterBackup::read(path).ok())).collect())
}

impl Backups {
    /// Reads when the newest backup of this cluster in the folder was made.
    pub(super) fn open(folder: PathBuf, keep: Option<NonZeroUsize>, cluster: &str) -> Self {
        let complete = list(&folder).into_iter().flatten().filter_map(|(_, backup)| backup);
        meters::backed_up(
            complete.filter(|backup| backup.cluster == cluster).map(|backup| backup.time).max().unwrap_or(UNIX_EPOCH),
        );
        Self { folder, keep, last: Mutex::default() }
    }

    pub(super) fn last(&self) -> Option<Backup> {
        self.last.lock().clone()
    }

    /// Begins a backup, and returns its name.
    pub(super) fn begin(self: Arc<Self>, monitor: &Monitor) -> Result<String, Problem> {
        let (now, mut last) = (SystemTime::now(), self.last.lock());
        let name = name_at(now);
        if let Some(last) = last.as_ref().filter(|last| last.state == State::Running || last.name == name) {
            let detail =
                format!("cannot begin a backup: the backup {} runs or has just ended; try again later", last.name);
            return Err(Problem::new(Kind::Refused, detail));
        }
        let (path, watched) = (self.folder.join(&name), self.clone());
        let backup = monitor.backup_cluster(&path)?.on_progress(move |progress| {
            watched.update(|last| {
                (last.groups_done, last.groups, last.bytes) = (progress.groups_done, progress.groups, progress.bytes)
            });
        });
        *last = Some(Backup { name: name.clone(), started_ms: millis(now), ..Backup::default() });
        drop(last);
        tokio::spawn(async move {
            let backup = backup.await.map_err(|error| line(&error).to_string());
            drop(spawn_blocking(move || self.end(&path, backup)).await);
        });
        Ok(name)
    }

    fn end(&self, path: &Path, backup: Result<ClusterBackup, String>) {
        match &backup {
            Ok(backup) => {
                meters::backed_up(backup.time);
                if let Err(error) = self.remove_old(path, backup) {
                    tracing::error!(folder = %line(&self.folder.display()), error = %line(&error), "cannot remove old backups");
                }
            }
            Err(error) => {
                tracing::error!(error = %line(error), "a backup has failed");
                // This removes only an empty folder.
                drop(fs::remove_dir(path));
            }
        }
        self.update(|last| {
            last.ended_ms = Some(millis(SystemTime::now()));
            match backup {
                Ok(backup) => {
                    last.state = State::Done;
                    last.bytes = backup.bytes;
                    last.pause_ms = Some(backup.pause.as_secs_f64() * 1e3);
                    last.machines_left_out = backup.machines_left_out;
                }
                Err(error) => (last.state, last.error) = (State::Failed, Some(error)),
            }
        });
    }

    /// Removes the backups of this cluster that are older than those to keep, and the remains of backups that a crash has cut off. Other
    /// nodes and clusters may share the folder, so all else stays.
    fn remove_old(&self, newest: &Path, backup: &ClusterBackup) -> io::Result<()> {
        let Some(keep) = self.keep else { return Ok(()) };
        let (mut kept, abandoned) = (1, self.folder.join(name_at(backup.time - ABANDONED_AGE)));
        for (path, older) in list(&self.folder)?.into_iter().filter(|(path, _)| **path < *newest) {
            let is_ours = older.is_some_and(|older| older.cluster == backup.cluster);
            kept += usize::from(is_ours);
            if is_ours && kept > keep.get() || path < abandoned && !fs::exists(path.join(MANIFEST))? {
                fs::remove_dir_all(&path)?;
                tracing::info!(folder = %line(&path.display()), "removed an old backup");
            }
        }
        Ok(())
    }

    fn update(&self, change: impl FnOnce(&mut Backup)) {
        self.last.lock().as_mut().map(change);
    }
}
