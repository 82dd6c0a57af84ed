//! Shows a cluster to its operators. It only reads, and leaves each change to the [repairs](super::repairs).
//!
//! [`report`] asks the nodes with a [`query`], [`survey`] derives the state of each group, and [`health`] judges by the [`findings`]. While nobody
//! asks, the nodes send only the samples of the [`charts`].

pub(crate) mod gather;
mod health;
pub(crate) mod inspect;
mod own;
pub(crate) mod protocol;
mod queries;
mod setup;
pub(crate) mod view;
pub(super) mod watch;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::watch::Sender;
use tokio::time::Instant;

use self::inspect::stuck::LastListing;
use self::inspect::top::Census;
use self::setup::Setup;
use self::view::ClusterReport;
use self::watch::charts::Charts;
use self::watch::history::History;
use self::watch::traffic::Traffic;
use self::watch::variants::VariantCounts;
use self::watch::versions::Counts;
use super::handle::Monitor;
use super::mirror::Mirroring;
use super::repairs::Repairs;
use super::restore::archive::Archiving;
use super::restore::backup::Backups;
use crate::entity::EntityTypes;
use crate::node::NodeConfig;
use crate::node::cluster::meta::audit::Published;
use crate::node::cluster::placement::Reconciler;
use crate::node::cluster::ready::ReadyCheck;
use crate::node::cluster::replicas::Replicas;
use crate::node::core::Core;

/// How long callers share one report.
pub(super) const REPORT_LIFETIME: Duration = Duration::from_millis(500);

/// The part of a node that its monitors share.
pub(crate) struct Monitoring {
    pub(super) core: Arc<Core>,
    pub(super) entity_types: EntityTypes,
    replicas: Arc<Replicas>,
    reconciler: Arc<Reconciler>,
    pub(super) ready: Arc<ReadyCheck>,
    pub(super) backups: Arc<Backups>,
    pub(super) archiving: Arc<Archiving>,
    pub(super) mirroring: Arc<Mirroring>,
    setup: Setup,
    pub(super) start_fault: Mutex<Option<String>>,
    retired_types: Vec<String>,
    /// The certificates that the program serves, by port.
    pub(super) https_chains: Mutex<BTreeMap<u16, Vec<Vec<u8>>>>,
    /// Reports that have begun before this time are not shared.
    pub(super) outdated: Mutex<Option<Instant>>,
    /// The last report, with its begin and its end. It is locked while the next one is made.
    pub(super) last: tokio::sync::Mutex<Option<(Arc<ClusterReport>, Instant, Instant)>>,
    history: Mutex<History>,
    /// Notified when the program first asks for a monitor.
    past_is_wanted: Notify,
    past_file: Option<PathBuf>,
    pub(super) audit_record: Published,
    audit_keep: Duration,
    listing: Mutex<LastListing>,
    counts: Counts,
    variant_counts: VariantCounts,
    traffic: Mutex<Traffic>,
    pub(super) charts: Mutex<Charts>,
    census: Sender<Census>,
    /// Its receivers wait for a request to leave.
    pub(super) leave: Sender<()>,
    started_ms: OnceLock<u64>,
    pub(super) will_stop: AtomicBool,
    will_leave: AtomicBool,
}

impl Monitoring {
    #[expect(clippy::too_many_arguments, reason = "the monitor reads many parts of its node")]
    pub(crate) fn new(
        core: Arc<Core>,
        replicas: Arc<Replicas>,
        reconciler: Arc<Reconciler>,
        ready: Arc<ReadyCheck>,
        backups: Arc<Backups>,
        archiving: Arc<Archiving>,
        mirroring: Arc<Mirroring>,
        config: &NodeConfig,
    ) -> Arc<Self> {
        Arc::new(Self {
            core,
            entity_types: replicas.entity_types().clone(),
            replicas,
            reconciler,
            ready,
            backups,
            archiving,
            mirroring,
            setup: Setup::of(config),
            start_fault: Mutex::default(),
            retired_types: config.retired_types.clone(),
            https_chains: Mutex::default(),
            outdated: Mutex::default(),
            last: tokio::sync::Mutex::default(),
            history: Mutex::default(),
            past_is_wanted: Notify::new(),
            past_file: config.data_dir.as_ref().map(|folder| folder.join(gather::past::FILE)),
            audit_record: Published::default(),
            audit_keep: config.audit_keep,
            listing: Mutex::default(),
            counts: Counts::default(),
            variant_counts: VariantCounts::default(),
            traffic: Mutex::default(),
            charts: Mutex::default(),
            census: Sender::default(),
            leave: Sender::default(),
            started_ms: OnceLock::new(),
            will_stop: AtomicBool::new(false),
            will_leave: AtomicBool::new(false),
        })
    }

    /// Returns a handle for the program. From now on, the history has the dead letters.
    pub(crate) fn monitor(self: &Arc<Self>, repairs: Weak<Repairs>) -> Monitor {
        self.history.lock().subscription.get_or_insert_with(|| {
            self.want_past();
            self.core.env().dead_letters().subscribe()
        });
        Monitor {
            monitoring: Arc::downgrade(self),
            repairs,
            cluster: self.core.system().name().into(),
            id: self.core.id().clone(),
        }
    }

    pub(super) fn entity_types(&self) -> &EntityTypes {
        &self.entity_types
    }

    /// Ends the sharing of the last report. It may show a node as ready that has restarted since, or something that was removed.
    pub(crate) fn outdate_report(&self) {
        *self.outdated.lock() = Some(Instant::now());
    }

    /// Returns whether the program has asked for a monitor.
    pub(crate) fn has_monitor(&self) -> bool {
        self.history.lock().subscription.is_some()
    }
}
