//! What all parts of a node share.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::calls::Calls;
use super::cluster::meta::disks::PublishedDisks;
use super::cluster::meta::{Agreed, Topology};
use super::links::NodeLinks;
use super::readiness::Readiness;
use super::tasks::Tasks;
use crate::actor::{ActorSystem, Env};
use crate::base::{GroupId, NodeId, NodeKey, spawn_blocking_boxed};
use crate::entity::{Leading, Router};
use crate::raft::Host;
use crate::storage::Stores;

/// How often [`Core::wait_until`] checks its condition.
const CHECK_PERIOD: Duration = Duration::from_millis(10);

/// The identity of a node, its lower layers, and what it knows of its cluster. It names no service, and runs no task of its own.
pub(crate) struct Core {
    id: NodeId,
    first_number: u64,
    started: Instant,
    system: ActorSystem,
    links: Arc<NodeLinks>,
    calls: Calls,
    stores: Arc<dyn Stores>,
    host: Arc<Host>,
    router: Arc<Router>,
    tasks: Tasks,
    readiness: Readiness,
    agreed: Arc<Agreed>,
    disks: PublishedDisks,
    /// The last announcement of this node's leadership of the meta group.
    meta_leading: Mutex<Option<Leading>>,
    /// The highest level for which a leader has asked this process to prepare.
    expected_level: AtomicU16,
}

impl Core {
    pub(super) fn new(
        id: NodeId,
        first_number: u64,
        system: ActorSystem,
        links: Arc<NodeLinks>,
        stores: Arc<dyn Stores>,
        host: Arc<Host>,
        router: Arc<Router>,
    ) -> Arc<Self> {
        Arc::new(Self {
            id,
            first_number,
            started: Instant::now(),
            system,
            links,
            calls: Calls::counting_from(first_number),
            stores,
            host,
            router,
            tasks: Tasks::default(),
            readiness: Readiness::default(),
            agreed: Arc::default(),
            disks: PublishedDisks::default(),
            meta_leading: Mutex::default(),
            expected_level: AtomicU16::default(),
        })
    }

    /// Returns the key of this incarnation of the node.
    pub(super) fn me(&self) -> NodeKey {
        self.links.me
    }

    pub(super) fn id(&self) -> &NodeId {
        &self.id
    }

    /// Returns the first number of this run. It is above all numbers of earlier runs of the incarnation, and zero for the first run.
    pub(super) fn first_number(&self) -> u64 {
        self.first_number
    }

    /// Returns whether this node has applied all that the meta group had decided before this process started.
    pub(super) fn has_caught_up(&self) -> bool {
        self.host().group(GroupId::META).is_some_and(|meta| meta.has_caught_up())
    }

    /// Returns when this run of the node began.
    pub(super) fn started(&self) -> Instant {
        self.started
    }

    pub(super) fn system(&self) -> &ActorSystem {
        &self.system
    }

    pub(super) fn env(&self) -> &Arc<Env> {
        self.system.env()
    }

    pub(super) fn links(&self) -> &Arc<NodeLinks> {
        &self.links
    }

    pub(super) fn calls(&self) -> &Calls {
        &self.calls
    }

    pub(super) fn stores(&self) -> &Arc<dyn Stores> {
        &self.stores
    }

    /// Returns whether the disk hangs, is very slow, or has known damage. The replicas on it then do not count as current.
    pub(super) fn has_bad_disk(&self) -> bool {
        self.stores.trouble().is_some() || self.stores.damage().is_some()
    }

    /// Returns the free space of the node's disk, if it has one.
    pub(super) fn free_bytes(&self) -> Option<u64> {
        self.stores.vitals()?.space.map(|(used, total)| total - used)
    }

    pub(super) fn host(&self) -> &Arc<Host> {
        &self.host
    }

    pub(super) fn router(&self) -> &Arc<Router> {
        &self.router
    }

    pub(super) fn tasks(&self) -> &Tasks {
        &self.tasks
    }

    pub(super) fn readiness(&self) -> &Readiness {
        &self.readiness
    }

    /// Returns the sender with which the meta group publishes its decisions on this node.
    pub(super) fn agreed(&self) -> &Arc<Agreed> {
        &self.agreed
    }

    /// Returns the sender with which the meta group publishes the marks and the repairs of nodes.
    pub(super) fn disks(&self) -> &PublishedDisks {
        &self.disks
    }

    /// Returns the decisions of the meta group, as far as this node knows.
    pub(super) fn topology(&self) -> Option<Arc<Topology>> {
        self.agreed.borrow().clone()
    }

    /// Returns these decisions if they include this node.
    pub(super) fn topology_if_admitted(&self) -> Option<Arc<Topology>> {
        self.topology().filter(|topology| topology.nodes().contains_key(&self.me()))
    }

    /// Returns a receiver that is notified when the decisions change.
    pub(super) fn watch_topology(&self) -> watch::Receiver<Option<Arc<Topology>>> {
        self.agreed.subscribe()
    }

    /// Returns the level of the cluster, as far as this node knows.
    pub(super) fn level(&self) -> u16 {
        self.topology().map_or(0, |topology| topology.level().number)
    }

    /// Waits until the cluster has a level. Returns `false` if that takes longer than `wait_max`.
    pub(super) async fn wait_for_level(&self, level: u16, wait_max: Duration) -> bool {
        let mut decisions = self.watch_topology();
        let risen = decisions.wait_for(|topology| topology.as_ref().is_some_and(|it| it.level().number >= level));
        timeout(wait_max, risen).await.is_ok_and(|risen| risen.is_ok())
    }

    /// Notes that the cluster is about to rise to this level.
    pub(super) fn expect_level(&self, level: u16) {
        self.expected_level.fetch_max(level, Ordering::Relaxed);
    }

    /// Returns whether other nodes may already be at a level that this node has not applied.
    pub(super) fn awaits_rise(&self) -> bool {
        self.expected_level.load(Ordering::Relaxed) > self.level()
    }

    /// Returns the name of a node of the cluster.
    pub(super) fn name_of(&self, node: NodeKey) -> Option<NodeId> {
        Some(self.topology()?.nodes().get(&node)?.id.clone())
    }

    /// Returns the name of a node for an error. A node that the cluster has just removed has only its key.
    pub(super) fn shown_name(&self, node: NodeKey) -> NodeId {
        self.name_of(node).unwrap_or_else(|| node.to_string().into())
    }

    /// Returns the nodes of the cluster.
    pub(super) fn nodes(&self) -> Vec<NodeKey> {
        self.topology().map(|topology| topology.nodes().keys().copied().collect()).unwrap_or_default()
    }

    /// Returns the nodes of the cluster that this one [reaches](Self::reaches).
    pub(super) fn reachable_nodes(&self) -> Vec<NodeKey> {
        self.nodes().into_iter().filter(|node| self.reaches(*node)).collect()
    }

    /// Returns whether a node is this one, or a member with an open link.
    pub(super) fn reaches(&self, node: NodeKey) -> bool {
        node == self.me() || self.links.reaches(node)
    }

    /// Returns the leader of a group from its announcement, or from the replica on this node.
    pub(super) fn known_leader(&self, group: GroupId) -> Option<NodeKey> {
        let followed = || self.host.group(group)?.leadership().borrow().leader;
        self.router.leader(group).map(|leading| leading.leader).or_else(followed).map(|leader| leader.node)
    }

    /// Returns the last announcement of this node's leadership of the meta group.
    pub(super) fn meta_leading(&self) -> Option<Leading> {
        *self.meta_leading.lock()
    }

    pub(super) fn set_meta_leading(&self, leading: Leading) {
        *self.meta_leading.lock() = Some(leading);
    }

    /// Returns whether this node leads the meta group and a majority still follows it.
    pub(super) fn leads_meta(&self) -> bool {
        self.meta_leading().is_some_and(|leading| leading.open)
    }

    /// Begins work that reads or writes the store or a file, on a thread that may block.
    pub(super) fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> BoxFuture<'static, io::Result<T>> {
        if self.env().handler_threads().is_some() {
            spawn_blocking_boxed(work).map(|done| done?).boxed()
        } else {
            // A simulation runs everything on one thread.
            std::future::ready(work()).boxed()
        }
    }

    /// Waits for a condition that no event announces. Returns `false` if it does not hold at the deadline.
    pub(super) async fn wait_until(&self, deadline: Instant, mut condition: impl FnMut() -> bool) -> bool {
        while !condition() {
            if Instant::now() >= deadline {
                return false;
            }
            sleep(CHECK_PERIOD).await;
        }
        true
    }
}
