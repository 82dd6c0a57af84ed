//! The place and the settings of an archive.

use std::ffi::OsStr;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::folder::Folder;
use super::objects::{Objects, OnProgress, OnRetry, Store};
use super::{ArchiveError, ArchiveKey, TimelineId};

/// The most bytes of log entries that a node keeps for its archive.
const UNARCHIVED_BYTES_MAX: u64 = 256 << 20;

/// How long the store may take for one object, in one attempt.
const STORE_CALL_MAX: Duration = Duration::from_secs(60);

/// A folder or an S3 address at which a cluster keeps its restore points.
///
/// Give it to [each node](crate::cluster::NodeConfig::archive). Its other methods read the archive, and need no cluster.
///
/// ```no_run
/// use casty::admin::Recover;
/// use casty::archive::Archive;
///
/// # async fn example() -> Result<(), casty::BoxError> {
/// let archive = Archive::new("s3://backups/shop");
/// let recovered = Recover::from_archive(archive, "2026-12-30T14:04Z".parse()?, "/var/lib/shop").await?;
/// println!("{recovered}");
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Archive {
    pub(crate) address: PathBuf,
    pub(crate) keep: Duration,
    pub(crate) every: Duration,
    pub(crate) timeline: Option<TimelineId>,
    /// The folder of the cluster whose timelines are read. It is empty for all clusters.
    pub(crate) folder: String,
    pub(crate) pace: Pace,
    /// In simulations: the store that stands in for the address.
    pub(crate) store: Option<Arc<dyn Store>>,
    pub(crate) keys: Arc<[ArchiveKey]>,
    uses_machine_role: bool,
    on_progress: OnProgress,
    #[cfg_attr(not(feature = "s3"), allow(dead_code))]
    on_retry: OnRetry,
}

/// The times and sizes that only simulations change.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    /// The next cut waits this many times as long as the last one has held the groups.
    pub(crate) rest: u32,
    /// The first pause after a failure.
    pub(crate) retry: Duration,
    pub(crate) base_every: Duration,
    pub(crate) review_every: Duration,
    pub(crate) patience: Duration,
    pub(crate) part_bytes: u64,
    pub(crate) log_bytes: u64,
}

impl Archive {
    /// Names an existing folder that all nodes share, or `s3://BUCKET/FOLDER`.
    ///
    /// S3 needs the feature `s3`. It takes `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, `AWS_SESSION_TOKEN`, `AWS_REGION`,
    /// `AWS_ENDPOINT_URL`, `AWS_CA_BUNDLE` and `AWS_PROFILE` from the environment. A request that is throttled or gets no answer is
    /// repeated for two minutes, with a warning in the log.
    pub fn new(address: impl AsRef<OsStr>) -> Self {
        let pace = Pace {
            rest: 60,
            retry: Duration::from_secs(1),
            base_every: Duration::from_secs(86_400),
            review_every: Duration::from_secs(3_600),
            patience: STORE_CALL_MAX,
            part_bytes: 4 << 20,
            log_bytes: UNARCHIVED_BYTES_MAX,
        };
        Self {
            address: address.as_ref().into(),
            keep: Duration::from_secs(7 * 86_400),
            every: Duration::from_secs(10),
            timeline: None,
            folder: String::new(),
            pace,
            on_progress: Arc::new(|_, _| {}),
            on_retry: Arc::new(|_| {}),
            store: None,
            keys: Arc::default(),
            uses_machine_role: false,
        }
    }

    /// Sets how far back a restore can go. The cluster deletes the objects that only older points need. Default: 7 days.
    pub fn keep(mut self, time: Duration) -> Self {
        self.keep = time;
        self
    }

    /// Sets the time between two points, from 100 ms to one hour. Default: 10 s.
    pub fn every(mut self, time: Duration) -> Self {
        self.every = time;
        self
    }

    /// Encrypts new objects with the first of these keys. All of them decrypt. **Without its key, an object is lost.**
    pub fn keys(mut self, keys: impl IntoIterator<Item = ArchiveKey>) -> Self {
        self.keys = keys.into_iter().collect();
        self
    }

    /// Sets whether casty may ask the metadata service of the machine or the pod for the keys of S3, if the environment has none.
    /// Default: `false`.
    pub fn machine_role(mut self, is_used: bool) -> Self {
        self.uses_machine_role = is_used;
        self
    }

    /// Reads only this timeline. A node always writes its own one.
    pub fn timeline(mut self, timeline: TimelineId) -> Self {
        self.timeline = Some(timeline);
        self
    }

    /// Calls `report` with the number of objects that a restore or a scan has read, and the number that it needs.
    pub fn on_progress(mut self, report: impl Fn(u64, u64) + Send + Sync + 'static) -> Self {
        self.on_progress = Arc::new(report);
        self
    }

    /// Calls `report` with the cause whenever a request to S3 is repeated.
    #[doc(hidden)]
    pub fn on_retry(mut self, report: impl Fn(&ArchiveError) + Send + Sync + 'static) -> Self {
        self.on_retry = Arc::new(report);
        self
    }

    /// Checks the settings. It makes no call to the store.
    pub(crate) fn open(&self) -> Result<Objects, ArchiveError> {
        let store = self.store.clone().map_or_else(|| self.store_at_address(), Ok)?;
        Ok(Objects {
            patience: self.pace.patience + store.trouble_max(),
            store,
            keys: self.keys.clone(),
            on_progress: self.on_progress.clone(),
        })
    }

    fn store_at_address(&self) -> Result<Arc<dyn Store>, ArchiveError> {
        let address = self.address.to_string_lossy();
        if let Some(_bucket) = address.strip_prefix("s3://") {
            #[cfg(feature = "s3")]
            return Ok(Arc::new(super::s3::Bucket::new(
                _bucket,
                self.uses_machine_role,
                self.pace.patience,
                self.on_retry.clone(),
            )?));
            #[cfg(not(feature = "s3"))]
            return Err(ArchiveError::invalid("this program cannot reach S3; build it with the feature `s3` of casty"));
        }
        // One letter is a drive of Windows.
        let has_scheme = address.split_once(":/").is_some_and(|(scheme, _)| scheme.len() > 1 && !scheme.contains('/'));
        if has_scheme || address.is_empty() {
            return Err(ArchiveError::invalid(
                "expected a folder or `s3://BUCKET/FOLDER`; `AWS_ENDPOINT_URL` names another server",
            ));
        }
        Ok(Arc::new(Folder::new(self.address.clone())))
    }
}

impl fmt::Debug for Archive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Archive")
            .field("address", &self.address)
            .field("keep", &self.keep)
            .field("every", &self.every)
            .field("keys", &self.keys)
            .field("machine_role", &self.uses_machine_role)
            .finish_non_exhaustive()
    }
}
