//! Keeps the archive of a cluster. `docs/internals/archive.md` describes the whole.
//!
//! The leader of the meta group is the [archiver]. It makes a [cut], [uploads](upload) the entries up to it as a [point], and writes a
//! [base] and [reviews](review) the store from time to time. Each node keeps the entries that are not archived, and knows the [status].

mod archiver;
mod base;
mod cut;
mod fault;
mod handle;
mod meters;
pub(crate) mod orders;
mod point;
mod review;
pub(crate) mod status;
#[cfg(test)]
mod tests;
mod upload;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

pub use self::handle::{ClusterArchive, UnpackedPoint};
use self::orders::{Order, Reply};
use self::status::ArchiverState;
use super::backup::Backups;
use super::offline::archive::Scratch;
use crate::base::Level;
use crate::ledger::millis;
use crate::node::NodeConfig;
use crate::node::cluster::admission::Admission;
use crate::node::cluster::meta::archive::{Archived, Published};
use crate::node::cluster::proposals::Proposals;
use crate::node::core::Core;
use crate::raft::Demand;
use crate::storage::archive::name::{Place, folder_of};
use crate::storage::archive::{Archive, TimelineId};

/// How often a node with an archive measures it.
const PERIOD: Duration = Duration::from_secs(1);

/// How long an orderly stop waits for a point.
const LAST_POINT_WAIT: Duration = Duration::from_secs(2);

/// The part of a node in the archive.
pub(crate) struct Archiving {
    core: Arc<Core>,
    backups: Arc<Backups>,
    admission: Arc<Admission>,
    proposals: Arc<Proposals>,
    settings: Option<Archive>,
    state: Published,
    /// When this node has learned of the newest point that can be restored. A wrong clock then hides no silent archiver.
    progressed: Mutex<Instant>,
    /// The queue of the archiver, if this node is or was one.
    orders: Mutex<Option<mpsc::Sender<(Order, Reply)>>>,
    troubles: Mutex<ArchiverState>,
    /// Whether the archiver is in a cut, or rests after a failed one. An order that times out names this cause.
    awaits_leaders: AtomicBool,
    data_dir: Option<PathBuf>,
    /// Locked while a point is unpacked for an operator.
    unpacking: Arc<tokio::sync::Mutex<()>>,
}

impl Archiving {
    pub(crate) fn new(
        core: Arc<Core>,
        backups: Arc<Backups>,
        admission: Arc<Admission>,
        proposals: Arc<Proposals>,
        config: &NodeConfig,
    ) -> Arc<Self> {
        let archiving = Self {
            core,
            backups,
            admission,
            proposals,
            settings: config.archive.clone(),
            state: Published::default(),
            progressed: Mutex::new(Instant::now()),
            orders: Mutex::default(),
            troubles: Mutex::default(),
            awaits_leaders: AtomicBool::new(false),
            data_dir: config.data_dir.clone(),
            unpacking: Arc::default(),
        };
        // A group trims its log when it opens, and the meta group may open later.
        archiving.keep_entries();
        Arc::new(archiving)
    }

    /// Returns the sender with which the meta group publishes the state on this node.
    pub(crate) fn published(&self) -> Published {
        self.state.clone()
    }

    pub(crate) fn state(&self) -> Option<Arc<Archived>> {
        self.state.borrow().clone()
    }

    fn now_ms(&self) -> u64 {
        millis(self.core.env().now())
    }

    fn place(&self) -> Place {
        let timeline = TimelineId(self.core.links().cluster_id().unwrap_or_default());
        Place { folder: folder_of(self.core.system().name()), timeline }
    }

    /// Follows the state of the archive until the node stops.
    pub(crate) async fn run(self: Arc<Self>) {
        if let Some(folder) = self.data_dir.clone() {
            let _unused = self.unpacking.lock().await;
            // A killed process may have left a copy of all data. If it cannot be removed, the next repair says why.
            let _ = self.core.on_disk(move || Scratch::clear(&folder)).await;
        }
        tokio::join!(self.follow(), self.hurry());
    }

    async fn follow(&self) {
        let mut state = self.state.subscribe();
        // A cluster without an archive has no timer and no metric for it. This node holds the sender.
        let _ = state.wait_for(|state| state.is_some() || self.settings.is_some()).await;
        let mut known = None;
        loop {
            let restorable = state.borrow_and_update().as_ref().and_then(|state| state.progress.restorable);
            if std::mem::replace(&mut known, restorable) != restorable || self.core.level() < Level::ARCHIVE {
                *self.progressed.lock() = Instant::now();
            }
            self.keep_entries();
            self.measure();
            let _ = timeout(PERIOD, state.changed()).await;
        }
    }

    /// Waits until the archive has all committed entries, if there is one and it works.
    pub(crate) async fn catch_up(&self) {
        if self.settings.is_some() || self.state().is_some() {
            // The archiver reports its failures itself.
            let _ = self.order(Order::Point).await;
        }
    }

    /// Makes a last point. The whole cluster may be stopping, or the other replicas may have begun with a later snapshot.
    pub(crate) async fn before_stop(&self) {
        // A new or restored cluster has no state before its first point, and a new one still has to reach its level.
        let may_begin = self.settings.is_some()
            && self.admission.charter().is_some()
            && self.core.links().levels().max >= Level::ARCHIVE;
        if self.core.readiness().stops() || (self.state().is_none() && !may_begin) {
            return;
        }

        if let Ok(Ok(_)) = timeout(LAST_POINT_WAIT, self.order(Order::Point)).await {
            return;
        }
        if self.state().is_some_and(|state| state.progress.restorable.is_some()) {
            tracing::info!(
                target: "casty::node::ops::restore::archive",
                "this node stops before the archive has its last writes"
            );
        } else {
            tracing::warn!(
                target: "casty::node::ops::restore::archive",
                "this node stops before the archive has a point that restores this cluster"
            );
        }
    }

    /// Asks for a point whenever a move waits for one, or the logs have used half of their room.
    async fn hurry(&self) {
        let retention = self.core.host().retention();
        while self.settings.is_some() {
            let is_wanted = timeout(PERIOD, retention.point_wanted()).await.is_ok();
            if is_wanted || retention.bytes() > self.room() / 2 {
                self.catch_up().await;
            }
        }
    }

    /// Returns how many bytes of entries the logs of this node may keep for the archive.
    fn room(&self) -> u64 {
        let Some(settings) = &self.settings else { return 0 };
        settings.pace.log_bytes.min(self.core.free_bytes().map_or(u64::MAX, |free| free / 4))
    }

    fn keep_entries(&self) {
        let archived = self.state().map(|state| state.progress.positions.clone()).unwrap_or_default();
        self.core.host().retention().set(Demand { archived, bytes_max: self.room() });
    }
}
