//! The consensus of one group, implemented with the library openraft. Only this folder names the library.

mod assemblies;
mod chunk_room;
mod config;
mod core;
mod distance;
mod forgotten;
mod freeze;
mod heartbeats;
mod history;
mod layout;
mod leadership;
mod log;
mod machine;
mod mesh;
mod network;
mod peer;
mod propose;
mod quiet;
mod replay;
mod replica;
mod roster;
mod runtime;
#[cfg(feature = "sim")]
mod samples;
mod saved;
mod serve;
mod session;
mod split;
mod stand_in;
mod take_over;
mod transfers;
mod trim;
mod types;
mod votes;
mod wire;
mod witnesses;

use std::sync::{Arc, Weak};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use openraft::raft::VoteRequest;
use openraft::{LinearizerOption, ReadPolicy};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::retention::Surplus;
use super::{GroupStatus, LeaderId, RaftError, Start};
use crate::base::{GroupId, NodeKey, line, spawn_boxed};
use crate::storage::LogPosition;
use core::Core;
use forgotten::Forgotten;
use history::History;
use quiet::quiet;
use types::{EngineVote, Raft, TypeConfig};
use witnesses::Witnesses;

pub(crate) use freeze::{Freezing, Frozen};
pub(super) use leadership::LeadershipWatch;
pub(crate) use log::{begin, stored_voters, take_over};
pub(super) use mesh::Mesh;
pub(crate) use replay::{Replayed, apply_splits};
#[cfg(feature = "sim")]
pub(crate) use samples::samples;
pub(crate) use split::{Birth, Parent};
#[cfg(test)]
pub(super) use wire::BUNDLED_MAX;
#[cfg(feature = "sim")]
pub(crate) use wire::Envelope;

/// A handle to the consensus of one group.
#[derive(Clone)]
pub(super) struct Engine {
    group: GroupId,
    me: NodeKey,
    heartbeat: Duration,
    core: Core,
    forgotten: Arc<Forgotten>,
    history: Arc<History>,
    starts_over: bool,
    parent: Option<Arc<dyn Parent>>,
    mesh: Weak<Mesh>,
    witnesses: Arc<Witnesses>,
}

impl Engine {
    /// Starts a group from its log, or as a new group with these voters. `forgotten` is the end of the log that this
    /// node had for the group earlier and has dropped. If the group `starts_over`, the machine is not in its initial state.
    pub(super) async fn start(
        mesh: &Arc<Mesh>,
        group: GroupId,
        Start { log, machine, voters, parent, birth }: Start<'_>,
        forgotten: Option<LogPosition>,
        starts_over: bool,
    ) -> Result<Self, RaftError> {
        let (settings, me) = (&mesh.settings, mesh.me());
        if !voters.is_empty() && !voters.contains(&me) {
            return Err(RaftError::NotAVoter { group, node: me });
        }
        let failed = |why: std::io::Error| RaftError::Stopped { group, why: why.to_string() };
        let snapshot_due = Arc::new(Notify::new());
        let replica = replica::Replica::open(machine, parent.clone(), settings, log.snapshots())
            .await
            .map_err(|source| RaftError::Unreadable { group, source })?;
        if let Some(Birth { child, .. }) = birth {
            let mut state = replica.lock().await;
            (state.applied, state.membership) = (child.last_log_id, child.last_membership);
        }
        let applied = replica.lock().await.applied.as_ref().map(types::position);
        let saved = applied.map(|applied| applied.index);
        if let Some(purged) = log.bounds().map_err(failed)?.purged
            && saved < Some(purged.index)
        {
            return Err(RaftError::StateMissing { group, purged: purged.index });
        }
        let vote = log.vote().map_err(failed)?;
        if !voters.is_empty() {
            log::begin(&*log, voters).await.map_err(failed)?;
        }
        let may_elect = log.bounds().map_err(failed)?.last >= forgotten;
        let config = config::config(group, settings, may_elect)?;
        let (compacted, snapshots) = watch::channel(saved);
        let machine = machine::MachineAdapter::new(replica.clone(), settings, snapshot_due.clone(), compacted);
        let log_adapter =
            log::LogAdapter::new(me, group, log.clone(), mesh.unflushed.clone(), replica.transfers.clone());
        let core_of_log = log_adapter.core();
        let votes = log_adapter.votes.clone();
        let network = network::Network { mesh: mesh.clone(), group };
        let raft = quiet(Raft::new(me.0, config, network, log_adapter, machine))
            .await
            .map_err(|why| RaftError::Stopped { group, why: why.to_string() })?;
        // A node that has voted for nobody has granted no lease.
        let votes_from =
            vote.filter(|vote| vote.node != take_over::NOBODY).map(|_| Instant::now() + settings.election_max);
        let core = Core::new(raft, votes);
        core_of_log.get_or_init(|| core.clone());
        let forgotten = Forgotten::new(forgotten);
        let history = Arc::new(History::new(vote.map_or(0, |vote| vote.term), applied));
        let open_group = mesh::OpenGroup {
            core: core.clone(),
            replica,
            log: log.clone(),
            votes_from,
            forgotten: forgotten.clone(),
            history: history.clone(),
            starts_over,
        };
        mesh.add(group, open_group);
        let engine = Self {
            group,
            me,
            heartbeat: settings.heartbeat,
            core,
            forgotten,
            history,
            starts_over,
            parent,
            mesh: Arc::downgrade(mesh),
            witnesses: Arc::default(),
        };
        spawn_boxed(engine.clone().compact_when(snapshot_due));
        let surplus = Surplus::new(group, mesh.retention.clone());
        spawn_boxed(engine.clone().trim_after(snapshots, log.clone(), settings.log_entries_kept, surplus));
        if !may_elect {
            spawn_boxed(engine.clone().recall(mesh.clone(), log));
            spawn_boxed(engine.clone().elect_once_caught_up());
        }
        Ok(engine)
    }

    /// Returns whether a majority confirms within `patience` that this node leads under `leader`, and everything that
    /// was committed before the call is applied.
    pub(super) async fn confirm(&self, leader: LeaderId, patience: Duration) -> bool {
        if leader.node != self.me {
            return false;
        }
        self.core.note_confirmation();
        // This can take two round trips, because the heartbeat waits for the reply to the previous one.
        let read_index = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(patience);
        let linearizer = self.core.unless_closed(self.core.raft.get_read_linearizer(read_index)).await;
        let Some(Ok(linearizer)) = linearizer else { return false };
        if **linearizer.read_log_id().committed_leader_id() != leader.term {
            return false;
        }
        let ready = linearizer.try_await_ready(&self.core.raft, Some(patience));
        matches!(self.core.unless_closed(ready).await, Some(Ok(Ok(_))))
    }

    /// Does the same as [`confirm`](Self::confirm). If the log is quiet, it takes fewer frames, and does not renew the leader's lease.
    pub(super) async fn confirm_read(&self, leader: LeaderId, patience: Duration) -> bool {
        (self.has_applied_its_log() && self.is_witnessed(leader).await) || self.confirm(leader, patience).await
    }

    /// Returns whether a majority still follows `leader`, without waiting for the entries that are under way.
    pub(super) async fn confirm_votes(&self, leader: LeaderId, patience: Duration) -> bool {
        self.is_witnessed(leader).await || self.confirm(leader, patience).await
    }

    /// Stands for election, after a pre-vote. Does nothing while the log lacks entries that this node had earlier.
    /// Returns `false` if the group has stopped.
    pub(super) async fn elect(&self) -> bool {
        if self.lacks_forgotten_entries() {
            return !self.is_closed();
        }
        matches!(self.core.unless_closed(self.core.raft.trigger().elect(true)).await, Some(Ok(())))
    }

    /// Returns whether the log lacks entries that this node had in an earlier log and has dropped. Such a log may name
    /// members that left the group long ago, so the node must not stand for election.
    pub(super) fn lacks_forgotten_entries(&self) -> bool {
        self.core.raft.data_metrics().borrow_watched().last_log.as_ref().map(types::position) < self.forgotten.end()
    }

    /// Turns elections on as soon as the log has all forgotten entries again.
    async fn elect_once_caught_up(self) {
        let (mut metrics, mut forgotten) = (self.core.raft.data_metrics(), self.forgotten.watch());
        while self.lacks_forgotten_entries() {
            // This node holds the sender of `forgotten`.
            let group_ended = tokio::select! {
                changed = metrics.changed() => changed.is_err(),
                _ = forgotten.changed() => false,
            };
            if group_ended {
                return;
            }
        }
        self.core.raft.runtime_config().elect(true);
    }

    /// Waits until the machine has applied an entry of this term or a later one. Returns `false` if the group stops first.
    pub(super) async fn applies_term(&self, term: u64) -> bool {
        self.core.applies(|applied| types::position(applied).term >= term).await
    }

    /// Waits until the machine has applied this entry. Returns `false` if the group stops first.
    pub(super) async fn applies(&self, index: u64) -> bool {
        self.core.applies(|applied| applied.index >= index).await
    }

    /// Returns the end of the log after all proposals that are queued. It waits for no disk.
    pub(super) async fn last_proposed(&self) -> Option<LogPosition> {
        let last = self.core.raft.with_raft_state(|state| state.log_ids.last().map(types::position));
        self.core.unless_closed(last).await?.ok()?
    }

    /// Returns whether a follower applies what is committed now within an election timeout. An older node cannot tell.
    pub(super) async fn is_applied_on(&self, mesh: &Mesh, node: NodeKey) -> bool {
        let Some(index) = self.status().committed.filter(|_| mesh.links().knows_catching_up(node)) else { return true };
        // The round trip may take a third of an election timeout.
        mesh.ask(node, self.group, wire::Request::Apply { index }, 2 * mesh.settings.election_max).await.is_ok()
    }

    /// Keeps the machine from applying entries until the result is dropped.
    #[cfg(test)]
    pub(super) async fn hold_machine(&self) -> impl Sized + use<> {
        let open_group = self.mesh.upgrade().and_then(|mesh| mesh.open_group(self.group));
        open_group.expect("the group is open").replica.lock().await
    }

    /// Begins to transfer the leadership.
    pub(super) async fn transfer(&self, to: NodeKey) -> Result<(), RaftError> {
        self.unless_stopped(self.core.raft.trigger().transfer_leader(to.0)).await
    }

    /// Ends this leadership if this node still has it, by voting for nobody in the next term.
    ///
    /// The library cannot cancel a transfer, and sends no heartbeats after it has begun. Without them, a follower that has lost
    /// entries never gets them again, and cannot win an election. After this call, this node stands for election itself.
    pub(super) async fn step_down(&self, leader: LeaderId) {
        if leader.node != self.me || self.status().leader != Some(leader) {
            return;
        }
        let last = self.core.raft.data_metrics().borrow_watched().last_log;
        let mut request = VoteRequest::new(EngineVote::new(leader.term + 1, take_over::NOBODY), last);
        // Followers may have answered lately, and the library refuses any other vote while that lease lasts.
        request.leadership_transfer_from = Some(EngineVote::new_committed(leader.term, self.me.0));
        // This fails only if the group has stopped.
        drop(self.core.unless_closed(self.core.raft.vote(request)).await);
    }

    /// Takes a snapshot and compacts the log up to it.
    pub(super) async fn compact(&self) -> Result<(), RaftError> {
        self.unless_stopped(self.core.raft.trigger().snapshot()).await
    }

    async fn compact_when(self, due: Arc<Notify>) {
        loop {
            due.notified().await;
            // This fails if the group has stopped. The machine sends a last notification when it is dropped.
            if self.compact().await.is_err() {
                return;
            }
        }
    }

    pub(super) fn group(&self) -> GroupId {
        self.group
    }

    pub(super) fn status(&self) -> GroupStatus {
        let metrics = self.core.raft.metrics();
        let metrics = metrics.borrow_watched();
        GroupStatus {
            last_index: metrics.last_log_index,
            committed: metrics.local_committed.map(|id| id.index),
            applied: metrics.last_applied.map(|id| id.index),
            purged: metrics.purged.map(|id| id.index),
            snapshot_index: metrics.snapshot.map(|id| id.index),
            term: metrics.current_term,
            leader: types::leader(&metrics.vote),
        }
    }

    /// Returns how long ago the leader sent the last message that a quorum has acknowledged. Returns `None` if this
    /// node does not lead.
    pub(super) fn quorum_age(&self) -> Option<Duration> {
        use openraft::Instant;
        if self.core.raft.voter_ids().eq([self.me.0]) {
            return Some(Duration::ZERO);
        }
        let metrics = self.core.raft.data_metrics();
        let acked = metrics.borrow_watched().last_quorum_acked;
        acked.map(|acked| acked.elapsed())
    }

    pub(super) fn watch_leadership(&self) -> LeadershipWatch {
        LeadershipWatch::new(self.me, self.core.raft.server_metrics())
    }

    /// Makes all later requests to the group fail.
    pub(super) fn close(&self) {
        self.core.close();
    }

    pub(super) fn is_closed(&self) -> bool {
        self.core.is_closed()
    }

    /// Returns why the group has stopped.
    pub(super) fn stopped(&self) -> RaftError {
        let metrics = self.core.raft.metrics();
        let running = metrics.borrow_watched().running_state.clone();
        match running {
            Ok(()) => RaftError::Stopped { group: self.group, why: "it was closed".into() },
            Err(why) => self.fatal(&why),
        }
    }

    pub(super) async fn shutdown(&self) {
        self.close();
        if let Err(why) = quiet(self.core.raft.shutdown()).await {
            tracing::error!(
                target: "casty::raft::engine",
                group = %self.group,
                why = %line(&why),
                "cannot stop a group cleanly"
            );
        }
    }

    async fn unless_stopped(&self, call: impl Future<Output = Result<(), Fatal<TypeConfig>>>) -> Result<(), RaftError> {
        let done = self.core.unless_closed(call).await.ok_or_else(|| self.stopped())?;
        done.map_err(|why| self.fatal(&why))
    }

    fn fatal(&self, why: &Fatal<TypeConfig>) -> RaftError {
        RaftError::Stopped { group: self.group, why: why.to_string() }
    }
}
