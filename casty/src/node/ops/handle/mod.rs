//! [`Monitor`], the handle through which a program reaches the code for operators.

pub(crate) mod audit;
#[cfg(feature = "export")]
pub(crate) mod export;
mod orders;
mod reads;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::SystemTime;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::mirror::Mirror;
use super::monitor::Monitoring;
use super::monitor::own::DataCopies;
use super::repairs::Repairs;
use super::report::MonitorError;
use super::restore::archive::ClusterArchive;
use super::restore::backup::news::BackupNews;
use super::restore::backup::{BackupCluster, BackupReport};
use super::restore::offline::manifest::ClusterBackup;
use crate::base::{NodeId, label};
use crate::node::cluster::ready::ReadyCheck;
use crate::node::core::Core;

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
    parts: Weak<Parts>,
    cluster: Arc<str>,
    id: NodeId,
}

/// The parts of a node to which its monitors delegate.
pub(crate) struct Parts {
    pub(crate) core: Arc<Core>,
    pub(crate) ready: Arc<ReadyCheck>,
    pub(crate) copies: DataCopies,
    pub(crate) monitoring: Arc<Monitoring>,
    pub(crate) repairs: Arc<Repairs>,
}

impl Monitor {
    /// Returns a handle for the program. The first one starts the work that a node without operators does not need.
    pub(crate) fn new(parts: &Arc<Parts>) -> Self {
        let Monitoring { watches, past, .. } = &*parts.monitoring;
        watches.signals.note_monitor(|| {
            past.want();
            watches.history.watch_dead_letters();
        });
        Self { parts: Arc::downgrade(parts), cluster: parts.core.system().name().into(), id: parts.core.id().clone() }
    }

    /// Returns whether the node has not [ended](crate::cluster::Node::ended) by itself, and was not dropped. It does
    /// not depend on other nodes.
    pub fn is_alive(&self) -> bool {
        self.parts.upgrade().is_some_and(|parts| parts.core.readiness().why_ended().is_none())
    }

    /// Returns [`Node::is_serving`](crate::cluster::Node::is_serving).
    pub fn is_serving(&self) -> bool {
        self.parts.upgrade().is_some_and(|parts| parts.ready.is_serving())
    }

    /// Returns whether this node has for some seconds reached no majority of the nodes, or none of the leaders of entities that
    /// other nodes reach. A load balancer should then avoid it, but a restart doesn't help.
    ///
    /// The failure of one node cuts off no other. So this is always `false` with fewer than three nodes.
    pub fn is_cut_off(&self) -> bool {
        self.parts.upgrade().is_some_and(|parts| parts.core.readiness().is_cut_off())
    }

    /// Has this node count as stopping in the reports of all nodes. Call it if the program still has work to finish
    /// before [`Node::shutdown`](crate::cluster::Node::shutdown), so that [`can_stop`](Self::can_stop) refuses a second
    /// node meanwhile.
    pub fn announce_stop(&self) {
        if let Some(parts) = self.parts.upgrade() {
            parts.monitoring.watches.signals.announce_stop();
        }
    }

    /// Says whether the program is ready for requests. While it is not, the node counts as starting in the reports of
    /// all nodes, and its state machines are not missed. Default: `true`.
    pub fn set_ready(&self, is_ready: bool) {
        if let Some(parts) = self.parts.upgrade() {
            parts.core.readiness().set_program_ready(is_ready);
        }
    }

    /// Says why the program could not start again, for example because a file that it reads at its start is no longer
    /// valid. The health is then degraded, and [`can_stop`](Self::can_stop) refuses this node. `None` ends that. All
    /// operators see the text.
    pub fn set_start_fault(&self, fault: Option<&str>) {
        if let Some(parts) = self.parts.upgrade() {
            parts.monitoring.watches.signals.set_start_fault(fault);
        }
    }

    /// Waits until an operator [asks](Self::ask_to_leave) this node to leave. Then call
    /// [`Node::leave`](crate::cluster::Node::leave). The node agrees to such requests from this call until the future
    /// is dropped.
    pub fn asked_to_leave(&self) -> BoxFuture<'static, ()> {
        match self.parts.upgrade() {
            Some(parts) => parts.monitoring.watches.signals.asked_to_leave(),
            None => std::future::pending().boxed(),
        }
    }

    /// Tells the reports of all nodes about a backup that this node has written into `folder`, for example before its
    /// last start.
    pub fn note_backup(&self, folder: &Path, backup: &ClusterBackup) {
        if let Some(parts) = self.parts.upgrade() {
            parts.copies.backups.note_own(folder, backup);
            parts.monitoring.reports.outdate();
        }
    }

    /// Reports that a backup has failed at this time, for example because it could not be copied to another machine.
    /// The health is degraded on all nodes until a backup of a later time succeeds. All operators see the cause.
    /// [`backup_cluster`](Self::backup_cluster) reports its own failures.
    pub fn note_failed_backup(&self, time: SystemTime, cause: &str) {
        if let Some(parts) = self.parts.upgrade() {
            parts.copies.backups.note_own_failure(time, &cause);
            parts.monitoring.reports.outdate();
        }
    }

    /// Works like [`note_backup`](Self::note_backup) for a backup that any node has written, and whose copy is
    /// verified.
    pub fn note_copied_backup(&self, backup: BackupReport) {
        if let Some(parts) = self.parts.upgrade() {
            parts.copies.backups.spread(BackupNews { last: Some(backup), failure: None });
            parts.monitoring.reports.outdate();
        }
    }

    /// Sets the chain of certificates, each in DER, that the program serves on a port. The health is degraded from 14
    /// days before one of them expires, or in the last fifth of its time if that is shorter. An empty chain ends the
    /// watch.
    pub fn set_https_certificate(&self, port: u16, chain: &[Vec<u8>]) {
        if let Some(parts) = self.parts.upgrade() {
            parts.monitoring.watches.signals.set_https_chain(port, chain);
        }
    }

    /// Tells the health that a limit of an HTTP server has turned a caller away.
    #[doc(hidden)]
    pub fn note_http_limit(&self, limit: &str, remedy: &str) {
        if let Some(parts) = self.parts.upgrade() {
            parts.monitoring.watches.signals.note_http_limit(limit, remedy);
        }
    }

    /// Returns the builder of [`Node::backup_cluster`](crate::cluster::Node::backup_cluster).
    pub fn backup_cluster(&self, folder: impl Into<PathBuf>) -> Result<BackupCluster, MonitorError> {
        Ok(BackupCluster::new(self.admitted()?.copies.backups.clone(), folder.into()))
    }

    /// Returns a handle that makes points, reads them for repairs, and drops old ones.
    pub fn archive(&self) -> Result<ClusterArchive, MonitorError> {
        Ok(ClusterArchive(self.admitted()?.copies.archiving.clone()))
    }

    /// Returns the mirror with this name, if the program of any node or any group has it.
    pub fn mirror<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Mirror, MonitorError>> {
        async move { self.admitted()?.monitoring.reports.find_mirror(name).await }.boxed()
    }

    /// Returns the node if it belongs to a cluster.
    fn admitted(&self) -> Result<Arc<Parts>, MonitorError> {
        let parts = self.running()?;
        if parts.core.topology_if_admitted().is_none() {
            let why = format!("cannot answer: {} is in no cluster yet; wait, or ask another node", label(&self.id));
            return Err(MonitorError::Unavailable(why));
        }
        Ok(parts)
    }

    /// Returns the repairs of the node, if it belongs to a cluster.
    fn repairs(&self) -> Result<Arc<Repairs>, MonitorError> {
        Ok(self.admitted()?.repairs.clone())
    }

    fn running(&self) -> Result<Arc<Parts>, MonitorError> {
        let running = self.parts.upgrade().filter(|parts| !parts.core.readiness().stops());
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
