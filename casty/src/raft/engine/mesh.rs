//! Sends and receives the messages of all groups of a host.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::WatchReceiver;
use parking_lot::RwLock;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, oneshot};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};

use super::assemblies::Assemblies;
use super::chunk_room::ExtraChunks;
use super::core::Core;
use super::forgotten::Forgotten;
use super::heartbeats::run_rounds;
use super::history::History;
use super::log::Unflushed;
use super::peer::Peer;
use super::replica::Replica;
use super::types::{AppendRequest, LogId, position, stored_vote};
use super::wire::{Envelope, Frame, Request, Response};
use crate::base::{GroupId, NodeKey, StableMap, label, line, spawn_boxed, stable_hash_parts};
use crate::raft::{DataSent, LeaderId, Links, RaftSettings, Retention};
use crate::storage::{LogStore, MemoryBudget};

/// The largest number of peer requests that are served at the same time, over all groups. Further requests are refused,
/// and the peer tries again.
const REQUESTS_MAX: usize = 1_024;

/// The interval in which a request that waits for space looks for it.
const SPACE_PERIOD: Duration = Duration::from_millis(250);

/// The connection of a host's groups to all peers.
pub(in crate::raft) struct Mesh {
    me: NodeKey,
    links: Arc<dyn Links>,
    pub(super) settings: RaftSettings,
    groups: RwLock<StableMap<GroupId, OpenGroup>>,
    /// One entry for each peer that has exchanged messages with this host since the connection was made.
    peers: RwLock<StableMap<NodeKey, Arc<Peer>>>,
    pub(super) assemblies: Arc<Assemblies>,
    next_id: AtomicU64,
    pub(super) requests: Arc<Semaphore>,
    pub(in crate::raft) retention: Arc<Retention>,
    pub(super) unflushed: Unflushed,
    pub(super) extra_chunks: ExtraChunks,
    runtime: OnceLock<Handle>,
    /// The task that starts the heartbeats of all groups.
    rounds: OnceLock<AbortHandle>,
}

/// An open group.
#[derive(Clone)]
pub(super) struct OpenGroup {
    pub(super) core: Core,
    pub(super) replica: Replica,
    pub(super) log: Arc<dyn LogStore>,
    /// A voter that restarts does not know which lease it has granted to the leader, so it does not vote before this
    /// time.
    pub(super) votes_from: Option<Instant>,
    /// The last entry of a log that this node has acknowledged and then dropped. A candidate without this entry may not
    /// know that the voters of the group have changed since.
    pub(super) forgotten: Arc<Forgotten>,
    pub(super) history: Arc<History>,
    /// Whether the machine had another history when the group was opened. Only a snapshot replaces that.
    pub(super) starts_over: bool,
}

impl OpenGroup {
    /// Returns whether this node may vote for a candidate whose log ends at `last`.
    pub(super) fn may_vote(&self, last: Option<&LogId>) -> bool {
        self.votes_from.is_none_or(|from| Instant::now() >= from)
            && last.map(position) >= self.forgotten.end()
            && !self.log.has_no_space()
    }

    /// Returns whether this node supports a new election: it has space for its vote, and the last election is over.
    pub(super) fn may_elect(&self) -> bool {
        !self.log.has_no_space() && !self.core.votes.settles()
    }

    /// Returns whether this node takes a message of a leader.
    pub(super) fn takes(&self, from: NodeKey, request: &AppendRequest) -> bool {
        !self.forgotten.refuses(from, request) && self.admits(request)
    }

    /// Returns whether the log has no space for what this heartbeat changes: the vote, if it comes from a new leader.
    pub(super) fn lacks_space_for(&self, heartbeat: &AppendRequest) -> bool {
        let sender = stored_vote(&heartbeat.vote);
        let is_known = || matches!(self.log.vote(), Ok(Some(vote)) if vote.is_for_same(sender));
        self.log.has_no_space() && !is_known()
    }

    /// Returns whether the log has space for new work within `patience`.
    pub(super) async fn gets_space_within(&self, patience: Duration) -> bool {
        let deadline = Instant::now() + patience;
        while self.log.is_full() {
            if Instant::now() >= deadline {
                return false;
            }
            sleep(SPACE_PERIOD).await;
        }
        true
    }
}

impl Mesh {
    pub(in crate::raft) fn new(
        me: NodeKey,
        links: Arc<dyn Links>,
        settings: RaftSettings,
        budget: MemoryBudget,
    ) -> Arc<Self> {
        // Ids need not be secret. They only must not repeat the ids of the host's previous run.
        let first_id = stable_hash_parts(&[&me.0.to_le_bytes(), &settings.seed.to_le_bytes()]) >> 16;
        Arc::new(Self {
            me,
            links,
            extra_chunks: ExtraChunks::new(&settings, budget),
            settings,
            groups: RwLock::default(),
            peers: RwLock::default(),
            assemblies: Arc::default(),
            next_id: AtomicU64::new(first_id),
            requests: Arc::new(Semaphore::new(REQUESTS_MAX)),
            retention: Arc::default(),
            unflushed: Unflushed::new(budget.logs),
            runtime: OnceLock::new(),
            rounds: OnceLock::new(),
        })
    }

    pub(super) fn me(&self) -> NodeKey {
        self.me
    }

    pub(super) fn links(&self) -> &dyn Links {
        &*self.links
    }

    /// Adds an open group. Must be called on the runtime that runs the groups.
    pub(super) fn add(self: &Arc<Self>, group: GroupId, open_group: OpenGroup) {
        self.runtime.get_or_init(Handle::current);
        self.rounds
            .get_or_init(|| spawn_boxed(run_rounds(Arc::downgrade(self), self.settings.heartbeat)).abort_handle());
        self.groups.write().insert(group, open_group);
    }

    /// Returns the groups that this node leads, as far as their cores know.
    pub(super) fn led_groups(&self) -> Vec<(GroupId, Core)> {
        let mut led = Vec::new();
        for (group, OpenGroup { core, .. }) in self.groups.read().iter() {
            if core.raft.server_metrics().borrow_watched().state.is_leader() {
                led.push((*group, core.clone()));
            }
        }
        led
    }

    /// Returns how many snapshots this host is sending.
    pub(in crate::raft) fn transfers(&self) -> usize {
        self.groups.read().values().map(|open_group| open_group.replica.transfers.running()).sum()
    }

    /// Returns how many chunks of its state this host has sent to followers of a group.
    pub(in crate::raft) fn chunks_sent(&self, group: GroupId) -> u64 {
        self.groups.read().get(&group).map_or(0, |open_group| open_group.replica.transfers.confirmed())
    }

    /// Removes a group.
    pub(in crate::raft) fn remove(&self, group: GroupId) {
        let open_group = self.groups.write().remove(&group);
        // Drop the snapshots that are being sent to followers, and the state that is held for them.
        open_group.iter().for_each(|open_group| open_group.replica.transfers.clear());
        self.assemblies.remove(group);
    }

    /// Ends the heartbeats for good, and closes everything that is open with the peers.
    pub(in crate::raft) fn clear(&self) {
        if let Some(rounds) = self.rounds.get() {
            rounds.abort();
        }
        let peers = std::mem::take(&mut *self.peers.write());
        for peer in peers.into_values() {
            peer.close();
        }
    }

    /// Returns the runtime of the groups, or `None` before the first group was added.
    pub(in crate::raft) fn runtime(&self) -> Option<&Handle> {
        self.runtime.get()
    }

    pub(super) fn open_group(&self, group: GroupId) -> Option<OpenGroup> {
        self.groups.read().get(&group).cloned()
    }

    /// Returns whether this node has a replica of a group, and its latest vote is for `leader`.
    pub(in crate::raft) fn follows(&self, group: GroupId, leader: LeaderId) -> bool {
        self.groups.read().get(&group).is_some_and(|open_group| open_group.follows(leader))
    }

    pub(super) fn peer(&self, key: NodeKey) -> Arc<Peer> {
        if let Some(peer) = self.peers.read().get(&key) {
            return peer.clone();
        }
        self.peers.write().entry(key).or_default().clone()
    }

    pub(super) fn next_id(&self) -> u64 {
        self.next_id.fetch_add(1, Ordering::Relaxed)
    }

    pub(super) fn is_up(&self, peer: NodeKey) -> bool {
        self.links.is_up(peer)
    }

    /// Queues a frame. Returns `false` if it was not sent.
    pub(super) fn send(&self, to: NodeKey, group: GroupId, frame: Frame) -> bool {
        let envelope = Envelope { group, frame };
        self.links.send(to, &mut |out| envelope.encode(out))
    }

    /// Queues a frame of a session with entries, or a chunk of a snapshot.
    pub(super) fn send_data(&self, to: NodeKey, group: GroupId, frame: Frame) -> DataSent {
        let envelope = Envelope { group, frame };
        self.links.send_data(to, group, &mut |out| envelope.encode(out))
    }

    /// Sends a request to a peer and waits for the response, at most for `timeout`.
    pub(super) async fn ask(
        &self,
        to: NodeKey,
        group: GroupId,
        request: Request,
        timeout: Duration,
    ) -> Result<Response, &'static str> {
        self.begin_ask(to, group, request)?.response(timeout).await
    }

    /// Queues a request to a peer.
    pub(super) fn begin_ask(&self, to: NodeKey, group: GroupId, request: Request) -> Result<OpenAsk, &'static str> {
        let (sender, response) = oneshot::channel();
        let ask = OpenAsk { peer: self.peer(to), id: self.next_id(), response };
        ask.peer.lock().asks.insert(ask.id, sender);

        let is_data = matches!(request, Request::Chunk(_));
        let frame = Frame::Ask { id: ask.id, request };
        let is_sent =
            if is_data { self.send_data(to, group, frame) != DataSent::No } else { self.send(to, group, frame) };
        if is_sent { Ok(ask) } else { Err("the peer is not connected, or its lane is full") }
    }

    /// Handles a frame from a peer, without waiting.
    pub(in crate::raft) fn receive(self: &Arc<Self>, from: NodeKey, body: Bytes) {
        match Envelope::decode(&body) {
            Ok(envelope) => self.serve(from, envelope),
            Err(why) => {
                tracing::warn!(
                    target: "casty::raft::engine::mesh",
                    from = %label(&from),
                    bytes = body.len(),
                    why = %line(&why),
                    "dropped a malformed consensus frame"
                )
            }
        }
    }

    /// Closes everything that is open with a peer.
    pub(in crate::raft) fn link_down(&self, peer: NodeKey) {
        let Some(closed) = self.peers.write().remove(&peer) else { return };
        for (session, group) in closed.close() {
            // The peer may be connected again and may send the rest of the session over the new connection.
            self.send(peer, group, Frame::Gone { session });
        }
    }
}

/// A request that was sent. It is removed when its caller no longer waits for the response.
pub(super) struct OpenAsk {
    peer: Arc<Peer>,
    id: u64,
    response: oneshot::Receiver<Response>,
}

impl OpenAsk {
    pub(super) async fn response(mut self, timeout: Duration) -> Result<Response, &'static str> {
        match tokio::time::timeout(timeout, &mut self.response).await {
            Ok(Ok(Response::Refused)) => Err("the peer does not serve the group"),
            Ok(Ok(response)) => Ok(response),
            Ok(Err(_)) => Err("the connection to the peer broke"),
            Err(_) => Err("the peer did not answer in time"),
        }
    }
}

impl Drop for OpenAsk {
    fn drop(&mut self) {
        self.peer.lock().asks.remove(&self.id);
    }
}
