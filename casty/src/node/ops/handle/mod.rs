//! [`Monitor`], the handle through which a program reaches the code for operators.

pub(crate) mod audit;
mod orders;
mod reads;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::SystemTime;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::mirror::Mirror;
use super::monitor::Monitoring;
use super::repairs::Repairs;
use super::report::{MonitorError, Status};
use super::restore::archive::ClusterArchive;
use super::restore::backup::news::BackupNews;
use super::restore::backup::{BackupCluster, BackupReport};
use super::restore::offline::manifest::ClusterBackup;
use crate::base::{NodeId, label, line};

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
    pub(super) monitoring: Weak<Monitoring>,
    pub(super) repairs: Weak<Repairs>,
    pub(super) cluster: Arc<str>,
    pub(super) id: NodeId,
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

    /// Tells the reports of all nodes about a backup that this node has written into `folder`, for example before its last start.
    pub fn note_backup(&self, folder: &Path, backup: &ClusterBackup) {
        if let Some(monitoring) = self.monitoring.upgrade() {
            monitoring.backups.note_own(folder, backup);
            monitoring.outdate_report();
        }
    }

    /// Reports that a backup has failed at this time, for example because it could not be copied to another machine. The health is
    /// degraded on all nodes until a backup of a later time succeeds. All operators see the cause.
    /// [`backup_cluster`](Self::backup_cluster) reports its own failures.
    pub fn note_failed_backup(&self, time: SystemTime, cause: &str) {
        if let Some(monitoring) = self.monitoring.upgrade() {
            monitoring.backups.note_own_failure(time, &cause);
            monitoring.outdate_report();
        }
    }

    /// Works like [`note_backup`](Self::note_backup) for a backup that any node has written, and whose copy is verified.
    pub fn note_copied_backup(&self, backup: BackupReport) {
        if let Some(monitoring) = self.monitoring.upgrade() {
            monitoring.backups.spread(BackupNews { last: Some(backup), failure: None });
            monitoring.outdate_report();
        }
    }

    /// Sets the chain of certificates, each in DER, that the program serves on a port. The health is degraded from 14 days before one of
    /// them expires, or in the last fifth of its time if that is shorter. An empty chain ends the watch.
    pub fn set_https_certificate(&self, port: u16, chain: &[Vec<u8>]) {
        let Some(monitoring) = self.monitoring.upgrade() else { return };
        let mut chains = monitoring.https_chains.lock();
        if chain.is_empty() {
            chains.remove(&port);
        } else {
            chains.insert(port, chain.to_vec());
        }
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

    pub(crate) fn node_id(&self) -> &NodeId {
        &self.id
    }
}

impl fmt::Debug for Monitor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Monitor").field("node", &self.id).finish_non_exhaustive()
    }
}
