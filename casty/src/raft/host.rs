//! All groups of one node.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::engine::{Engine, Mesh};
use super::meters::Meters;
use super::{
    Birth, Freezing, Group, Hold, LeaderId, Leadership, Links, Machine, Parent, RaftError, RaftSettings, Retention,
    elections,
};
use crate::base::{GroupId, NodeKey, SharedSort, StableMap, spawn_boxed_on};
use crate::storage::{LogPosition, LogStore, MemoryBudget, Vote, durably};

/// All groups of one node. They share the connections to the peers.
///
/// A host must be [shut down](Host::shutdown). Dropping it leaves its groups running.
pub struct Host {
    me: NodeKey,
    settings: RaftSettings,
    meters: Arc<Meters>,
    links: Arc<dyn Links>,
    mesh: Arc<Mesh>,
    groups: Mutex<StableMap<GroupId, Arc<Group>>>,
    /// What this node has promised as a voter of groups that are now closed. The promises still hold if the node opens
    /// the group again without its old log.
    promises: Mutex<StableMap<GroupId, VoterPromise>>,
    /// The groups that were [given up](Self::give_up) and are not open again yet, with the senders of their leadership.
    given_up: Mutex<StableMap<GroupId, watch::Sender<Leadership>>>,
    /// Held while a group is being opened, so that no group is opened twice. `true` after the shutdown has begun: then
    /// no more groups are opened.
    opening: tokio::sync::Mutex<bool>,
    is_reluctant: AtomicBool,
}

/// The parts from which a group starts. [`Host::open`] explains the first three.
pub(crate) struct Start<'a> {
    pub(crate) log: Arc<dyn LogStore>,
    pub(crate) machine: Box<dyn Machine>,
    pub(crate) voters: &'a [NodeKey],
    pub(crate) parent: Option<Arc<dyn Parent>>,
    /// Set for a child in memory, whose machine has the state of its first snapshot.
    pub(crate) birth: Option<Birth>,
}

impl Host {
    /// Creates a host without groups.
    pub fn new(me: NodeKey, links: Arc<dyn Links>, settings: RaftSettings) -> Arc<Self> {
        Self::of_system(me, links, settings, MemoryBudget::default(), "")
    }

    /// Creates a host without groups, whose metrics have the label `system`.
    pub(crate) fn of_system(
        me: NodeKey,
        links: Arc<dyn Links>,
        settings: RaftSettings,
        budget: MemoryBudget,
        system: &str,
    ) -> Arc<Self> {
        let mesh = Mesh::new(me, links.clone(), settings.clone(), budget);
        Arc::new(Self {
            me,
            settings,
            meters: Arc::new(Meters::new(system)),
            links,
            mesh,
            groups: Mutex::default(),
            promises: Mutex::default(),
            given_up: Mutex::default(),
            opening: Default::default(),
            is_reluctant: AtomicBool::new(false),
        })
    }

    /// Starts a group from its log, and from the snapshot that precedes the log if the store has one. The machine must
    /// be in its initial state.
    ///
    /// If the log is empty, the group starts with `voters`, which must be the same on every voter. If `voters` is empty
    /// as well, the group waits until a leader appends to its log. The tasks of the group run on the caller's runtime.
    pub fn open<'a>(
        &'a self,
        id: GroupId,
        log: Arc<dyn LogStore>,
        machine: Box<dyn Machine>,
        voters: &'a [NodeKey],
    ) -> BoxFuture<'a, Result<Arc<Group>, RaftError>> {
        self.start(id, Start { log, machine, voters, parent: None, birth: None })
    }

    /// Starts a group like [`open`](Self::open).
    pub(crate) fn start<'a>(&'a self, id: GroupId, start: Start<'a>) -> BoxFuture<'a, Result<Arc<Group>, RaftError>> {
        async move {
            let log = start.log.clone();
            let shutting_down = self.opening.lock().await;
            if *shutting_down {
                return Err(RaftError::Stopped { group: id, why: "its node is shutting down".to_owned() });
            }
            if self.group(id).is_some() {
                return Err(RaftError::AlreadyOpen { group: id });
            }
            let forgotten =
                self.restore_vote(id, &*log).await.map_err(|source| RaftError::Store { group: id, source })?;
            let sender = self.given_up.lock().remove(&id);
            let engine = Engine::start(&self.mesh, id, start, forgotten, sender.is_some()).await?;
            let (settings, meters) = (self.settings.clone(), self.meters.clone());
            let group = Arc::new(Group::new(id, engine, log, settings, meters, sender.unwrap_or_default()));
            self.groups.lock().insert(id, group.clone());
            Ok(group)
        }
        .boxed()
    }

    /// Returns the key of this node.
    pub fn me(&self) -> NodeKey {
        self.me
    }

    /// Returns an open group.
    pub fn group(&self, id: GroupId) -> Option<Arc<Group>> {
        self.groups.lock().get(&id).cloned()
    }

    /// Returns whether this node has an intact replica of a group, and its latest vote is for `leader`.
    pub(crate) fn follows(&self, id: GroupId, leader: LeaderId) -> bool {
        self.mesh.follows(id, leader)
    }

    /// Returns whether a group is open, or has been since this host was created.
    pub(crate) fn has_had(&self, id: GroupId) -> bool {
        self.group(id).is_some() || self.promises.lock().contains_key(&id)
    }

    /// Returns all open groups, sorted by id.
    pub fn groups(&self) -> Vec<Arc<Group>> {
        let mut groups: Vec<_> = self.groups.lock().values().cloned().collect();
        groups.shared_sort_by_key(|group| group.id());
        groups
    }

    /// Returns how many snapshots this host is sending.
    pub(crate) fn transfers(&self) -> usize {
        self.mesh.transfers()
    }

    /// Returns how many chunks of its state this host has sent to new followers of a group.
    pub(crate) fn chunks_sent(&self, id: GroupId) -> u64 {
        self.mesh.chunks_sent(id)
    }

    /// Handles a frame that another host's [`Links::send`] encoded. Returns at once. Drops and logs a frame that it
    /// cannot decode.
    pub fn receive(&self, from: NodeKey, body: Bytes) {
        self.mesh.receive(from, body);
    }

    /// Sets whether other voters stand for election first when the connection to a leader breaks.
    pub(crate) fn set_reluctant(&self, is_reluctant: bool) {
        self.is_reluctant.store(is_reluctant, Ordering::Relaxed);
    }

    /// Handles a broken connection to a peer. Requests that wait for this peer fail now. Groups that the peer led elect
    /// another leader as soon as the peer's lease has expired.
    pub fn link_down(&self, peer: NodeKey) {
        self.mesh.link_down(peer);
        let Some(runtime) = self.mesh.runtime() else { return };
        for group in self.groups() {
            let led = group.engine().watch_leadership().view().leader.is_some_and(|leader| leader.node == peer);
            if !led || !group.begin_early_election() {
                continue;
            }
            let (settings, links) = (self.settings.clone(), self.links.clone());
            let seed = self.settings.seed ^ self.me.0 ^ u64::from(group.id().0);
            let is_reluctant = self.is_reluctant.load(Ordering::Relaxed);
            spawn_boxed_on(runtime, async move {
                elections::replace_leader(group.engine().clone(), peer, settings, links.as_ref(), seed, is_reluctant)
                    .await;
                group.end_early_election();
            });
        }
    }

    /// Stops one group and removes it from the host. Proposals that are not applied yet are lost.
    pub fn close(&self, id: GroupId) -> BoxFuture<'_, ()> {
        async move {
            let _guard = self.opening.lock().await;
            let Some(group) = self.groups.lock().remove(&id) else { return };
            self.mesh.remove(id);
            group.stop().await;
            if let Ok(VoterPromise { vote, last }) = VoterPromise::of(group.log()) {
                let mut promises = self.promises.lock();
                // The group may have been opened with an empty log after its old log was lost, so keep the later
                // position.
                let previous = promises.get(&id).and_then(|promise| promise.last);
                promises.insert(id, VoterPromise { vote, last: last.max(previous) });
            }
        }
        .boxed()
    }

    /// Closes a group that [has diverged](Group::has_diverged), so that it can start over: open it again with an empty log.
    ///
    /// If it `keeps_machine`, only a snapshot of the leader may replace the state, and the receivers of the leadership continue.
    pub(crate) async fn give_up(&self, group: &Group, keeps_machine: bool) -> io::Result<()> {
        let Some(term) = group.engine().contradicted_in() else { return Ok(()) };
        // With an unknown end, the next log tells the leader that it is shorter, also after a restart.
        let end = LogPosition::unknown(term);
        durably(|done| group.log().set_forgotten(end, done)).await?;
        if keeps_machine {
            self.given_up.lock().insert(group.id(), group.take_sender().unwrap_or_default());
        }
        self.close(group.id()).await;
        self.promises.lock().entry(group.id()).and_modify(|promise| promise.last = Some(end));
        Ok(())
    }

    /// Returns whether a follower applies what this leader has committed within a moment. It can then lead without a delay.
    pub(crate) async fn is_applied_on(&self, group: &Group, node: NodeKey) -> bool {
        group.engine().is_applied_on(&self.mesh, node).await
    }

    /// Has all voters of a group save their states. Returns whether all of them have done so, and can split.
    pub(crate) async fn prepare_split(&self, group: &Group) -> bool {
        group.engine().prepare_split(&self.mesh).await
    }

    /// Stops the proposals of a group on this node, waits for the results of the earlier ones, and freezes the state after them.
    /// Returns `None` if the group is closed.
    pub(crate) async fn freeze(&self, group: &Group) -> Option<(Hold, Freezing)> {
        let hold = group.gate().hold().await;
        Some((hold, self.mesh.freeze(group.id()).await?))
    }

    /// Freezes the state that a group has applied, while its proposals continue. Returns `None` if the group is closed.
    pub(crate) async fn freeze_running(&self, group: GroupId) -> Option<Freezing> {
        self.mesh.freeze(group).await
    }

    pub(crate) fn retention(&self) -> &Retention {
        &self.mesh.retention
    }

    /// Returns how long the proposals of this node took to commit, as the counts of a [`Tally`](crate::base::Tally).
    pub(crate) fn commit_times(&self) -> Vec<u64> {
        self.meters.commit_times.counts()
    }

    /// Returns the settings of all groups.
    pub(crate) fn settings(&self) -> &RaftSettings {
        &self.settings
    }

    /// Stops all groups. No group can be opened afterwards.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        async move {
            *self.opening.lock().await = true;
            for group in self.groups() {
                self.close(group.id()).await;
            }
            self.given_up.lock().clear();
            self.mesh.clear();
        }
        .boxed()
    }

    /// Restores the vote that this node gave before the group was closed, if the new log has no vote. Returns where the
    /// old log ended, if that log is gone.
    async fn restore_vote(&self, id: GroupId, log: &dyn LogStore) -> io::Result<Option<LogPosition>> {
        let known = self.promises.lock().get(&id).copied();
        let forgotten = log.forgotten()?;
        let Some(VoterPromise { vote: Some(vote), last }) = known.filter(|_| matches!(log.vote(), Ok(None))) else {
            return Ok(forgotten);
        };
        durably(|done| log.save_vote(vote, done)).await?;
        Ok(forgotten.max(last))
    }
}

/// The promises of a voter to the other members of its group.
#[derive(Clone, Copy)]
struct VoterPromise {
    /// The last vote. The node must not vote for another candidate in the same term.
    vote: Option<Vote>,
    /// The last entry that this node has acknowledged. The node must not vote for a candidate whose log ends before
    /// this entry.
    last: Option<LogPosition>,
}

impl VoterPromise {
    fn of(log: &dyn LogStore) -> io::Result<Self> {
        Ok(Self { vote: log.vote()?, last: log.bounds()?.last.max(log.forgotten()?) })
    }
}
