//! The backup of a simulated cluster, and the disk that is recovered from it.
//!
//! Backups and recoveries only work on real files, so they use a temporary folder.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use std::{fs, io};

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use super::clock::SimClock;
use super::host::{CLUSTER, Host, Name};
use super::trace::Trace;
use crate::base::BoxError;
use crate::node::ops::restore::backup::BackupProgress;
use crate::node::ops::restore::offline::recovery::recover_as;
use crate::storage::SimulatedDisk;

/// The time from a failed attempt to the next one.
const ATTEMPT_PAUSE: Duration = Duration::from_millis(200);

/// Attempts to back the cluster up, from a random time on, until one is complete.
pub(super) struct Backup {
    folder: PathBuf,
    clock: Arc<SimClock>,
    trace: Arc<Trace>,
    rng: StdRng,
    /// The time of the next attempt.
    due: Duration,
    attempt: Option<Attempt>,
}

struct Attempt {
    /// The node that writes the backup.
    node: Name,
    folder: PathBuf,
    freeze: Arc<Mutex<Freeze>>,
    is_complete: bool,
    /// Closed if the attempt has failed, or its process has ended.
    end: oneshot::Receiver<()>,
}

/// The time in which a backup has frozen the groups. The checks must take each request in it as one of unknown outcome, and could not
/// search through those of a whole backup that has started over.
#[derive(Default)]
struct Freeze {
    began: Duration,
    /// The time at which the first part of the state has arrived.
    ended: Option<Duration>,
}

impl Freeze {
    fn note(&mut self, progress: BackupProgress, now: Duration) {
        if progress.bytes == 0 && progress.groups_done == 0 {
            *self = Self { began: now, ended: None };
        } else {
            self.ended.get_or_insert(now);
        }
    }
}

/// The result of a recovery.
pub(super) struct Recovered {
    /// The only node of the recovered cluster.
    pub(super) node: Name,
    pub(super) disk: SimulatedDisk,
    /// The backup has the state of one moment in this time.
    pub(super) moment: Range<Duration>,
}

impl Backup {
    /// Plans a backup that begins within `lasting` from now.
    pub(super) fn plan(clock: Arc<SimClock>, trace: Arc<Trace>, lasting: Duration, seed: u64) -> io::Result<Self> {
        let mut rng = StdRng::seed_from_u64(seed);
        let due = clock.now() + lasting.mul_f64(rng.random());
        let folder = create_folder()?;
        trace.hide(folder.display().to_string());
        Ok(Self { folder, clock, trace, rng, due, attempt: None })
    }

    pub(super) fn is_complete(&self) -> bool {
        self.attempt.as_ref().is_some_and(|attempt| attempt.is_complete)
    }

    /// Notices the end of an attempt, or begins the next one on one of these machines.
    pub(super) fn step(&mut self, hosts: &[Host]) {
        let now = self.clock.now();
        match &mut self.attempt {
            Some(Attempt { is_complete: true, .. }) => {}
            Some(attempt) => match attempt.end.try_recv() {
                Ok(()) => attempt.is_complete = true,
                Err(TryRecvError::Empty) => {}
                Err(TryRecvError::Closed) => {
                    self.attempt = None;
                    self.due = now + ATTEMPT_PAUSE;
                }
            },
            None if now >= self.due => self.attempt = self.begin(hosts),
            None => {}
        }
    }

    fn begin(&mut self, hosts: &[Host]) -> Option<Attempt> {
        let host = hosts.choose(&mut self.rng)?;
        let incarnation = host.incarnation().filter(|incarnation| incarnation.process.is_ready())?;
        let node = incarnation.process.node()?;
        let folder = self.folder.join(format!("backup-{}", self.clock.now().as_millis()));
        self.trace.record(format!("node-{} should back the cluster up", host.number));
        let freeze = Arc::<Mutex<Freeze>>::default();
        let (noted, clock) = (freeze.clone(), self.clock.clone());
        let backup = node.backup_cluster(&folder).on_progress(move |progress| noted.lock().note(progress, clock.now()));
        let (ended, end) = oneshot::channel();
        incarnation.spawn(async move {
            match backup.await {
                Ok(_) => _ = ended.send(()),
                Err(error) => tracing::warn!(target: "casty::testkit::sim::backup", %error, "the backup has failed"),
            }
        });
        Some(Attempt { node: host.name(), folder, freeze, is_complete: false, end })
    }

    /// Does what `casty recover` does with the complete backup.
    pub(super) fn recover(&self) -> Result<Recovered, BoxError> {
        let Some(Attempt { node, folder, freeze, is_complete: true, .. }) = &self.attempt else {
            return Err("no backup is complete".into());
        };
        let Freeze { began, ended: Some(ended) } = *freeze.lock() else {
            return Err("the backup has reported no progress".into());
        };
        let into = self.folder.join("recovered");
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
        runtime.block_on(recover_as([folder.clone()], &into, CLUSTER))?;
        Ok(Recovered { node: *node, disk: SimulatedDisk::copy_of(&into)?, moment: began..ended })
    }
}

impl Drop for Backup {
    fn drop(&mut self) {
        // A folder that stays does not change the result of the run.
        _ = fs::remove_dir_all(&self.folder);
    }
}

/// Creates a temporary folder that no other run uses.
pub(super) fn create_folder() -> io::Result<PathBuf> {
    static FOLDERS: AtomicU64 = AtomicU64::new(0);
    loop {
        let name = format!("casty-sim-{}-{}", std::process::id(), FOLDERS.fetch_add(1, Ordering::Relaxed));
        let folder = std::env::temp_dir().join(name);
        match fs::create_dir(&folder) {
            // An earlier process with the same id was killed.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            created => return created.map(|()| folder),
        }
    }
}
