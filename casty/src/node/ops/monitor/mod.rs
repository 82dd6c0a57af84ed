//! Shows a cluster to its operators. It only reads, and leaves each change to the [repairs](super::repairs).
//!
//! [`report`] asks the nodes with a [`query`], [`survey`] derives the state of each group, and [`health`] judges by the [`findings`]. While nobody
//! asks, the nodes send only the samples of the [`charts`].

mod archive;
pub(crate) mod audit;
pub(crate) mod calls;
pub(crate) mod canary;
pub(crate) mod charts;
mod concerns;
mod controls;
mod deploys;
pub(crate) mod entities;
mod failures;
mod faults;
mod findings;
pub(crate) mod flows;
mod health;
mod history;
mod left_out;
mod look_ups;
mod meters;
mod mirrors;
pub(crate) mod outcomes;
mod past;
mod process;
mod program;
pub(crate) mod query;
mod recount;
mod report;
mod retention;
pub(crate) mod runs;
mod secrets;
mod slow_links;
pub(crate) mod stuck;
mod survey;
pub(crate) mod top;
mod traffic;
mod troubles;
mod variants;
pub(crate) mod view;

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, SystemTime};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use self::charts::Charts;
use self::concerns::Setup;
use self::entities::EntityReport;
use self::flows::FlowList;
use self::history::History;
use self::program::Counts;
use self::stuck::LastListing;
use self::top::Census;
use self::traffic::Traffic;
use self::variants::VariantCounts;
use self::view::{ClusterReport, Health, Stop};
use super::mirror::{Mirror, Mirroring};
use super::repairs::Repairs;
use super::report::{MonitorError, Status, unknown_node};
use super::restore::archive::{Archiving, ClusterArchive};
use super::restore::backup::{BackupCluster, Backups};
use super::restore::offline::manifest::ClusterBackup;
use crate::base::{EntityId, NodeId, label, line};
use crate::entity::{EntityTypes, Ids};
use crate::ledger::millis;
use crate::node::NodeConfig;
use crate::node::cluster::meta::audit::Published;
use crate::node::cluster::placement::Reconciler;
use crate::node::cluster::ready::ReadyCheck;
use crate::node::cluster::replicas::Replicas;
use crate::node::core::Core;

/// How long callers share one report.
const REPORT_LIFETIME: Duration = Duration::from_millis(500);

/// The part of a node that its monitors share.
pub(crate) struct Monitoring {
    core: Arc<Core>,
    entity_types: EntityTypes,
    replicas: Arc<Replicas>,
    reconciler: Arc<Reconciler>,
    ready: Arc<ReadyCheck>,
    backups: Arc<Backups>,
    archiving: Arc<Archiving>,
    mirroring: Arc<Mirroring>,
    setup: Setup,
    start_fault: Mutex<Option<String>>,
    retired_types: Vec<String>,
    /// The certificates that the program serves, by port.
    https_chains: Mutex<BTreeMap<u16, Vec<Vec<u8>>>>,
    /// Reports that have begun before this time are not shared.
    outdated: Mutex<Option<Instant>>,
    /// The last report, with its begin and its end. It is locked while the next one is made.
    last: tokio::sync::Mutex<Option<(Arc<ClusterReport>, Instant, Instant)>>,
    history: Mutex<History>,
    /// Notified when the program first asks for a monitor.
    past_is_wanted: Notify,
    past_file: Option<PathBuf>,
    audit_record: Published,
    audit_keep: Duration,
    listing: Mutex<LastListing>,
    counts: Counts,
    variant_counts: VariantCounts,
    traffic: Mutex<Traffic>,
    charts: Mutex<Charts>,
    census: watch::Sender<Census>,
    /// Its receivers wait for a request to leave.
    leave: watch::Sender<()>,
    started_ms: OnceLock<u64>,
    will_stop: AtomicBool,
    will_leave: AtomicBool,
}

/// Reads the state of a node and its cluster, for operators. It does not keep the node alive.
///
/// ```no_run
/// # async fn example(node: casty::cluster::Node) -> Result<(), casty::BoxError> {
/// let monitor = node.monitor();
/// println!("{}", monitor.cluster().await.health); // All 5 nodes are up. Any 1 node may fail.
/// println!("{}", monitor.can_stop("node-4").await?.reason);
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Monitor {
    monitoring: Weak<Monitoring>,
    repairs: Weak<Repairs>,
    cluster: Arc<str>,
    id: NodeId,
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
            past_file: config.data_dir.as_ref().map(|folder| folder.join(past::FILE)),
            audit_record: Published::default(),
            audit_keep: config.audit_keep,
            listing: Mutex::default(),
            counts: Counts::default(),
            variant_counts: VariantCounts::default(),
            traffic: Mutex::default(),
            charts: Mutex::default(),
            census: watch::Sender::default(),
            leave: watch::Sender::default(),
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

impl Monitor {
    /// Returns whether the node has not [ended](crate::cluster::Node::ended) by itself, and was not dropped. It does not depend on other nodes.
    pub fn is_alive(&self) -> bool {
        self.monitoring.upgrade().is_some_and(|monitoring| monitoring.core.readiness().why_ended().is_none())
    }

    /// Returns [`Node::is_serving`](crate::cluster::Node::is_serving).
    pub fn is_serving(&self) -> bool {
        self.monitoring.upgrade().is_some_and(|monitoring| monitoring.ready.is_serving())
    }

    /// Has this node count as stopping in the reports of all nodes. Call it if the program still has work to finish before
    /// [`Node::shutdown`](crate::cluster::Node::shutdown), so that [`can_stop`](Self::can_stop) refuses a second node meanwhile.
    pub fn announce_stop(&self) {
        if let Some(monitoring) = self.monitoring.upgrade() {
            monitoring.will_stop.store(true, Ordering::Release);
        }
    }

    /// Says whether the program is ready for requests. While it is not, the node counts as starting in the reports of all nodes, and its
    /// state machines are not missed. Default: `true`.
    pub fn set_ready(&self, is_ready: bool) {
        if let Some(monitoring) = self.monitoring.upgrade() {
            monitoring.core.readiness().set_program_ready(is_ready);
        }
    }

    /// Says why the program could not start again, for example because a file that it reads at its start is no longer valid. The health is
    /// then degraded, and [`can_stop`](Self::can_stop) refuses this node. `None` ends that. All operators see the text.
    pub fn set_start_fault(&self, fault: Option<&str>) {
        if let Some(monitoring) = self.monitoring.upgrade() {
            *monitoring.start_fault.lock() = fault.map(|fault| line(&fault).to_string());
        }
    }

    /// Returns the report of the cluster. It waits half a second at most for other nodes, and needs no majority. Callers share a report
    /// for half a second.
    pub fn cluster(&self) -> BoxFuture<'_, Arc<ClusterReport>> {
        self.report(None).boxed()
    }

    /// Returns a report that has begun after `since`, or else a recent one.
    async fn report(&self, since: Option<Instant>) -> Arc<ClusterReport> {
        let Ok(monitoring) = self.running() else {
            let health = Health::unknown(format!("{} has stopped.", label(&self.id)), "Ask another node.");
            return Arc::new(ClusterReport::empty(&self.cluster, &self.id, millis(SystemTime::now()), health));
        };
        let mut last = monitoring.last.lock().await;
        if let Some((report, begun, ended)) = &*last
            && since.map_or_else(|| ended.elapsed() < REPORT_LIFETIME, |since| *begun > since)
            && monitoring.outdated.lock().is_none_or(|outdated| *begun > outdated)
        {
            return report.clone();
        }
        let begun = Instant::now();
        let report = Arc::new(monitoring.report().await);
        *last = Some((report.clone(), begun, Instant::now()));
        report
    }

    /// Returns whether all groups continue if this node is stopped now, and whether it could start again. It asks all nodes again. It reserves nothing, so stop one node at
    /// a time. It fails if this node cannot judge the cluster.
    pub fn can_stop<'a>(&'a self, node: &'a str) -> BoxFuture<'a, Result<Stop, MonitorError>> {
        async move {
            let report = self.report(Some(Instant::now())).await;
            if report.health.status == Status::Unknown {
                return Err(MonitorError::Unavailable(format!(
                    "cannot tell whether a node may stop: {}",
                    report.health
                )));
            }
            report
                .nodes
                .iter()
                .find(|it| it.id.as_str() == node)
                .map(|it| it.stop.clone())
                .ok_or_else(|| unknown_node(node))
        }
        .boxed()
    }

    /// Lists the ids of an entity type that begin with `prefix`, like [`Entities::ids`](crate::cluster::Entities::ids).
    pub fn ids(&self, entity_type: &str, prefix: &str) -> Result<Ids, MonitorError> {
        Ok(self.admitted()?.inspector(entity_type)?.ids(prefix.to_owned()))
    }

    /// Reads the committed state of an entity, including all changes that were committed before the call. It does not start the entity,
    /// and answers while a handler hangs.
    pub fn entity<'a>(
        &'a self,
        entity_type: &'a str,
        id: &'a str,
    ) -> BoxFuture<'a, Result<EntityReport, MonitorError>> {
        async move { self.admitted()?.entity_report(entity_type, EntityId::from(id)).await }.boxed()
    }

    /// Counts the runs of all flows by their open step. It reads every reminder of the cluster, so it is no report to poll.
    pub fn flows(&self) -> BoxFuture<'_, Result<FlowList, MonitorError>> {
        async move { Ok(self.admitted()?.list_flows().await) }.boxed()
    }

    /// Waits until an operator [asks](Self::ask_to_leave) this node to leave. Then call [`Node::leave`](crate::cluster::Node::leave). The node agrees to such requests
    /// from this call until the future is dropped.
    pub fn asked_to_leave(&self) -> BoxFuture<'static, ()> {
        let requests = self.monitoring.upgrade().map(|monitoring| monitoring.leave.subscribe());
        async move {
            let Some(mut requests) = requests else { return std::future::pending().await };
            if requests.changed().await.is_err() {
                std::future::pending().await
            }
        }
        .boxed()
    }

    /// Returns the builder of [`Node::backup_cluster`](crate::cluster::Node::backup_cluster).
    pub fn backup_cluster(&self, folder: impl Into<PathBuf>) -> Result<BackupCluster, MonitorError> {
        Ok(BackupCluster::new(self.admitted()?.backups.clone(), folder.into()))
    }

    /// Returns a handle that makes points, reads them for repairs, and drops old ones.
    pub fn archive(&self) -> Result<ClusterArchive, MonitorError> {
        Ok(ClusterArchive(self.admitted()?.archiving.clone()))
    }

    /// Returns the mirror with this name, if the program of any node or any group has it.
    pub fn mirror<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Mirror, MonitorError>> {
        async move {
            let mirroring = self.admitted()?.mirroring.clone();
            let is_known = mirroring.figures().contains_key(name)
                || self.cluster().await.mirrors.iter().any(|mirror| mirror.name == name);
            if !is_known && self.cluster().await.health.status >= Status::Unavailable {
                let why = format!("cannot look for the mirror `{}`: some groups do not answer", label(&name));
                return Err(MonitorError::Unavailable(why));
            }
            if !is_known {
                return Err(MonitorError::NotFound(format!("the mirror `{}`", label(&name))));
            }
            Ok(Mirror::new(&mirroring, name.to_owned()))
        }
        .boxed()
    }

    /// Tells the reports of all nodes about a backup that this node has written into `folder`, for example before its last start.
    pub fn note_backup(&self, folder: &Path, backup: &ClusterBackup) {
        if let Some(monitoring) = self.monitoring.upgrade() {
            monitoring.backups.note_own(folder, backup);
            monitoring.outdate_report();
        }
    }

    /// Returns the node if it belongs to a cluster.
    fn admitted(&self) -> Result<Arc<Monitoring>, MonitorError> {
        let monitoring = self.running()?;
        if monitoring.core.topology_if_admitted().is_none() {
            let why = format!("cannot answer: {} is in no cluster yet; wait, or ask another node", label(&self.id));
            return Err(MonitorError::Unavailable(why));
        }
        Ok(monitoring)
    }

    /// Returns the repairs of the node, if it belongs to a cluster.
    pub(super) fn repairs(&self) -> Result<Arc<Repairs>, MonitorError> {
        self.admitted()?;
        self.repairs.upgrade().ok_or_else(|| self.stopped())
    }

    fn running(&self) -> Result<Arc<Monitoring>, MonitorError> {
        let running = self.monitoring.upgrade().filter(|monitoring| !monitoring.core.readiness().stops());
        running.ok_or_else(|| self.stopped())
    }

    fn stopped(&self) -> MonitorError {
        MonitorError::Unavailable(format!("cannot answer: {} has stopped; ask another node", label(&self.id)))
    }
}

impl fmt::Debug for Monitor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Monitor").field("node", &self.id).finish_non_exhaustive()
    }
}
