//! The parts of a running node.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::sync::{Notify, OnceCell, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};

use super::NotReady;
use super::bootstrap::{Bootstrap, Charter, Founder, Step};
use super::clock::Clocks;
use super::cluster_backup::Backups;
use super::compaction::Purged;
use super::control::ControlMessage;
use super::copies::Copies;
use super::events::ClusterEvent;
use super::gateway::Gateway;
use super::group_recovery::Recoveries;
use super::level::Levels;
use super::life::{Membership, NodeRecord};
use super::links::NodeLinks;
use super::loss::Returned;
use super::machines::Machines;
use super::meta::Agreed;
use super::monitor::Monitoring;
use super::names::Names;
use super::placement::Reconciler;
use super::proposals::Proposals;
use super::waiting::Expectations;
use crate::actor::{ActorSystem, Topic};
use crate::base::{GroupId, NodeId, NodeKey, Questions, line};
use crate::entity::{Announcement, EntityTypes, Leading, LiveEntities, Origins, Regions, Replies, Router};
use crate::net::wire::Kind;
use crate::net::{Lane, Role};
use crate::raft::{Host, Leadership};
use crate::remote::Hub;
use crate::storage::Stores;

/// How often a node looks for the other founders before the cluster is founded.
const FOUNDING_PERIOD: Duration = Duration::from_millis(100);

/// How often a node repeats which groups it leads. It announces changes at once. The repetition replaces lost announcements.
const ANNOUNCE_PERIOD: Duration = Duration::from_secs(1);

/// The parts of a node.
pub(super) struct Inner {
    pub(super) me: NodeKey,
    pub(super) id: NodeId,
    /// When this run of the node began.
    pub(super) started: Instant,
    pub(super) system: ActorSystem,
    pub(super) links: Arc<NodeLinks>,
    pub(super) host: Arc<Host>,
    pub(super) router: Arc<Router>,
    pub(super) hub: Arc<Hub>,
    /// The clients that are connected to this node.
    pub(super) gateway: Gateway,
    pub(super) entity_types: EntityTypes,
    pub(super) origins: Arc<Origins>,
    pub(super) live: Arc<LiveEntities>,
    pub(super) replies: Arc<Replies>,
    pub(super) stores: Arc<dyn Stores>,
    pub(super) record: NodeRecord,
    /// Locked while data groups are opened or closed.
    pub(super) placing: tokio::sync::Mutex<()>,
    /// Set when the cluster has released the names and machines of the node's earlier runs.
    pub(super) released: OnceCell<()>,
    pub(super) bootstrap: Mutex<Bootstrap>,
    pub(super) regions: Arc<Regions>,
    pub(super) proposals: Proposals,
    /// The cluster's nodes and placements, as the meta group has decided them.
    pub(super) agreed: Arc<Agreed>,
    pub(super) names: Arc<Names>,
    pub(super) reconciler: Reconciler,
    pub(super) machines: Machines,
    /// Publishes changes of the cluster to the actors of this node.
    pub(super) events: Topic<ClusterEvent>,
    /// How long a node may be unreachable before the cluster removes it.
    pub(super) remove_after: Duration,
    pub(super) levels: Levels,
    /// The last announcement of this node's leadership of the meta group.
    pub(super) meta: Mutex<Option<Leading>>,
    pub(super) tasks: Mutex<JoinSet<()>>,
    /// Set when the node has asked to leave the cluster.
    pub(super) leaving: AtomicBool,
    /// How long this node waits for progress when it leaves.
    pub(super) leave_patience: Duration,
    /// The reports on groups whose state is being copied.
    pub(super) copies: Copies,
    /// The settings that other nodes without a cluster expect.
    pub(super) expectations: Expectations,
    /// Set when the node has been ready once.
    pub(super) has_been_ready: AtomicBool,
    /// Set when the node begins to stop. It then takes no leaderships.
    pub(super) stopping: AtomicBool,
    /// Notified when the cluster has removed this node after it asked to leave.
    pub(super) leave_done: Notify,
    /// The nodes that have returned without their state.
    pub(super) returned: Returned,
    /// The questions of group recoveries that wait for answers.
    pub(super) recoveries: Recoveries,
    pub(super) clocks: Clocks,
    pub(super) holds_reminders: bool,
    pub(super) purges: Questions<Purged>,
    pub(super) backups: Backups,
    pub(super) monitoring: Monitoring,
    /// Set when this node knows that the state of the cluster is lost.
    pub(super) state_lost: AtomicBool,
    /// Why the node stopped by itself. `None` while it runs, and after a shutdown.
    pub(super) ended: watch::Sender<Option<NotReady>>,
}

impl Inner {
    /// Runs `task` until the node is shut down.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut tasks = self.tasks.lock();
        while tasks.try_join_next().is_some() {}
        tasks.spawn(task.boxed());
    }

    /// Looks for the other founders after a delay, until the node has a cluster. At the same time, repeats the announcements and checks
    /// whether the cluster that this node founded can still commit anything.
    pub(super) async fn run(self: Arc<Self>, founding_delay: Duration) {
        let mut founding = tokio::time::interval_at(Instant::now() + founding_delay, FOUNDING_PERIOD);
        let mut announce = tokio::time::interval(ANNOUNCE_PERIOD);
        founding.set_missed_tick_behavior(MissedTickBehavior::Delay);
        announce.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let founded = self.charter().is_some();
            tokio::select! {
                _ = founding.tick(), if !founded => {
                    let step = self.bootstrap.lock().check(self.candidates());
                    self.run_bootstrap_step(step);
                }
                _ = announce.tick() => {
                    self.announce(None);
                    let step = self.bootstrap.lock().check_viability(&self.candidates(), self.is_untouched());
                    self.run_bootstrap_step(step);
                    self.check_loss();
                }
            }
        }
    }

    /// Returns the charter of the cluster, if this node knows one.
    pub(super) fn charter(&self) -> Option<Charter> {
        self.bootstrap.lock().charter().cloned()
    }

    /// Returns the charter of the cluster for nodes that look for one. `None` if the state of the cluster is lost.
    pub(super) fn offered_charter(&self) -> Option<Charter> {
        self.charter().filter(|_| !self.state_lost.load(Ordering::Acquire))
    }

    /// Carries out a step of the bootstrap.
    pub(super) fn run_bootstrap_step(self: &Arc<Self>, step: Option<Step>) {
        match step {
            None => {}
            Some(Step::Promise(charter)) => {
                let promise = ControlMessage::Promise(charter.clone());
                for key in charter.keys().into_iter().filter(|key| *key != self.me) {
                    self.control(key, &promise);
                }
            }
            Some(Step::Join(charter)) => {
                tracing::info!(cluster = format!("{:016x}", charter.cluster_id()), "joining an existing cluster");
                self.follow(Membership { charter, founding: false });
            }
            Some(Step::Withdraw(charter)) => {
                let cluster_id = charter.cluster_id();
                for key in charter.keys().into_iter().filter(|key| *key != self.me) {
                    self.control(key, &ControlMessage::Refused { cluster_id });
                }
            }
            Some(Step::Found(charter)) => self.start_as_founder(charter),
            Some(Step::Abandon(charter)) => self.abandon(&charter),
        }
    }

    /// Stops the node because its cluster can never commit anything. Notifies all other nodes.
    fn abandon(self: &Arc<Self>, charter: &Charter) {
        let cluster_id = charter.cluster_id();
        tracing::error!(
            cluster = format!("{cluster_id:016x}"),
            "this cluster is abandoned, because its other founders withdrew; restart the node, and it founds another with them"
        );
        self.control_all(&ControlMessage::Abandoned { cluster_id });
        self.end(NotReady::Abandoned);
    }

    /// Returns whether the groups of this node have no entry from any leader. Then this node has not helped to commit anything.
    fn is_untouched(&self) -> bool {
        // A node that continues with stored state has taken part before. Index 0 is the entry that every founder writes itself.
        self.record.first_number() == 0
            && self.host.groups().iter().all(|group| group.status().last_index.unwrap_or(0) == 0)
    }

    /// Stops the node's part in the cluster: it takes no more requests, leads no groups, and closes its links. Otherwise the
    /// other nodes would rely on it for as long as its process runs.
    pub(super) fn end(self: &Arc<Self>, why: NotReady) {
        // A group may notice the failure of the store before the store reports it.
        let store_failed = || self.stores.failure().now_or_never().is_some();
        let why = if why == NotReady::GroupFailed && store_failed() { NotReady::StoreFailed } else { why };
        let first = self.ended.send_if_modified(|ended| {
            let first = ended.is_none();
            ended.get_or_insert(why);
            first
        });
        if !first {
            return;
        }
        self.router.close(&why.to_string());
        self.hub.close(&why.to_string());
        let inner = self.clone();
        self.spawn(async move {
            inner.host.shutdown().await;
            inner.record_end().await;
            if let Some(cluster) = inner.links.cluster() {
                cluster.shutdown().await;
            }
        });
    }

    /// Returns whether the node has begun to shut down, or has [ended](Self::end).
    pub(super) fn stops(&self) -> bool {
        self.stopping.load(Ordering::Acquire) || self.ended.borrow().is_some()
    }

    /// Stops the node when its store fails. A group notices the failure only at its next write, and a leader may have no more
    /// writes, because its requests need rows that cannot be read.
    pub(super) async fn end_on_store_failure(self: Arc<Self>) {
        let error = self.stores.failure().await;
        tracing::error!(error = %line(&error), "the store has failed; this node stops its part in the cluster");
        self.end(NotReady::StoreFailed);
    }

    /// Records that the incarnation has ended, if the cluster no longer counts on it. The next start then begins a new one.
    pub(super) async fn record_end(&self) {
        let over = [NotReady::Removed, NotReady::Superseded, NotReady::Abandoned];
        if self.ended.borrow().is_some_and(|why| over.contains(&why))
            && let Err(error) = self.record.end().await
        {
            tracing::error!(error = %line(&error), "cannot store that this incarnation has ended; the next start will find out from the cluster");
        }
    }

    /// Waits for [`end`](Self::end), and returns its reason.
    pub(super) async fn ended(&self) -> NotReady {
        let mut ended = self.ended.subscribe();
        // `self` keeps the sender, so the wait cannot fail.
        let why = ended.wait_for(Option::is_some).await.ok().and_then(|why| *why);
        why.unwrap_or(NotReady::ShutDown)
    }

    /// Starts the groups of a new cluster that this node has founded with others.
    fn start_as_founder(self: &Arc<Self>, charter: Charter) {
        // `greet` notifies nodes whose links come up later.
        self.control_all(&ControlMessage::Founded(charter.clone()));
        tracing::info!(
            cluster = format!("{:016x}", charter.cluster_id()),
            founders = charter.founders.len(),
            groups = charter.groups,
            replicas = charter.replicas,
            "the cluster is founded"
        );
        self.follow(Membership { charter, founding: true });
    }

    /// Announces when this node starts or stops leading the meta group.
    pub(super) async fn watch_meta(self: Arc<Self>, mut leadership: watch::Receiver<Leadership>) {
        let mut epoch = 0;
        loop {
            let Leadership { leader, ours } = *leadership.borrow_and_update();
            if leader.is_some() {
                self.links.close_to_other_clusters();
            }
            let was = *self.meta.lock();
            if ours != was.filter(|leading| leading.open).map(|leading| leading.leader) {
                if let Some(leading) = was.filter(|leading| leading.open) {
                    self.set_meta(Leading { open: false, ..leading });
                }
                if let Some(leader) = ours {
                    epoch += 1;
                    self.set_meta(Leading { group: GroupId::META, leader, epoch, open: true });
                }
            }
            if leadership.changed().await.is_err() {
                return;
            }
        }
    }

    fn set_meta(&self, leading: Leading) {
        *self.meta.lock() = Some(leading);
        self.router.learn(&[leading]);
        self.announce(None);
    }

    /// Returns whether this node leads the meta group and a majority still follows it.
    pub(super) fn leads_meta(&self) -> bool {
        self.meta.lock().is_some_and(|leading| leading.open)
    }

    /// Announces which groups this node leads, to one peer or to all.
    pub(super) fn announce(&self, to: Option<NodeKey>) {
        let mut announcement = self.announcement();
        announcement.leading.extend(*self.meta.lock());
        self.router.learn(&announcement.leading);
        let encoded = crate::codec::encode(&announcement).unwrap_or_default();
        let mut write = |out: &mut Vec<u8>| out.extend_from_slice(&encoded);
        match to {
            Some(peer) => {
                self.links.send(peer, Lane::Bulk, Kind::ROUTE, &mut write);
            }
            None => crate::entity::FrameTransport::broadcast(&*self.links, Kind::ROUTE, &mut write),
        }
    }

    fn announcement(&self) -> Announcement {
        let clients = self.gateway.origins();
        self.origins.announce(self.me, self.router.origin(), clients.clone());
        let leading = self.regions.all().iter().filter_map(|region| region.leading()).collect();
        let unfit = self.entity_types.prefers_other_leader()
            || self.stores.is_full()
            || self.system.env().entities_are_blocked()
            || self.stopping.load(Ordering::Acquire);
        let cluster_id = self.links.cluster_id();
        Announcement { cluster_id, leading, unfit, clients, ..self.router.announcement() }
    }

    /// Returns the reachable nodes that could found a cluster.
    fn candidates(&self) -> Vec<Founder> {
        let members = self.links.cluster().map(|cluster| cluster.members()).unwrap_or_default();
        let may_found = members
            .into_iter()
            .filter(|member| member.role == Role::Replica && !self.expectations.only_joins(member.key));
        may_found.map(|member| Founder { id: member.id, incarnation: member.incarnation }).collect()
    }

    /// Sends a control frame. Returns whether it was queued.
    pub(super) fn control(&self, to: NodeKey, control: &ControlMessage) -> bool {
        let encoded: Bytes = crate::codec::encode(control).unwrap_or_default().into();
        self.links.send(to, Lane::Control, Kind::NODE, &mut |out| out.extend_from_slice(&encoded))
    }

    /// Sends a control frame to every other member.
    fn control_all(&self, control: &ControlMessage) {
        for member in self.links.cluster().map(|cluster| cluster.members()).unwrap_or_default() {
            if member.key != self.me {
                self.control(member.key, control);
            }
        }
    }
}
