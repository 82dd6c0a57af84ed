//! One group on one node.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};
use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::engine::Engine;
use super::gate::{Gate, Hold, Pass};
use super::meters::Meters;
use super::{LeaderId, Leadership, NotLeader, ProposeError, RaftError, RaftSettings, Refusal, Roster, RosterChange};
use crate::base::{GroupId, NodeKey, spawn_boxed};
use crate::storage::{LogPosition, LogStore};

/// How many times the designated first leader of a new group stands for election before it leaves the election to the
/// timers.
const CAMPAIGN_TRIES: u32 = 10;
/// The pause between these attempts is a heartbeat divided by this: the other voters may not have opened the group yet.
const CAMPAIGNS_PER_HEARTBEAT: u32 = 5;

/// How long the only voter of a group may take to lead it.
const TAKE_OVER_MAX: Duration = Duration::from_secs(10);

/// How often a leader checks whether all members have its log, while callers wait.
const STORED_PERIOD: Duration = Duration::from_millis(1);

/// The number of heartbeats within which a voter must answer.
const ANSWER_HEARTBEATS: u32 = 5;

/// A command that was committed and applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposed {
    /// The index of the command in the log.
    pub index: u64,
    /// The output of the machine.
    pub output: Bytes,
}

/// Called exactly once with the result of a proposal. The apply loop calls it directly, so it must be quick and must
/// not block.
pub type ProposalDone = Box<dyn FnOnce(Result<Proposed, ProposeError>) + Send>;

/// The progress of a group on this node. An index is `None` if there is no such entry yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupStatus {
    /// The last entry of the log.
    pub last_index: Option<u64>,
    /// The last entry known to be committed.
    pub committed: Option<u64>,
    /// The last entry that the machine has applied.
    pub applied: Option<u64>,
    /// The last entry that was purged from the log.
    pub purged: Option<u64>,
    /// The last entry that a snapshot covers.
    pub snapshot_index: Option<u64>,
    /// The newest term that this node has seen.
    pub term: u64,
    /// The leader, as far as this node knows.
    pub leader: Option<LeaderId>,
}

/// One group on one node. It runs until its host closes it.
pub struct Group {
    id: GroupId,
    settings: RaftSettings,
    meters: Arc<Meters>,
    gate: Arc<Gate>,
    engine: Engine,
    log: Arc<dyn LogStore>,
    leadership: watch::Receiver<Leadership>,
    /// The sender of `leadership` until the group stops, for a successor that [starts over](super::Host::give_up).
    sender: Arc<Mutex<Option<watch::Sender<Leadership>>>>,
    publisher: AbortHandle,
    /// Whether an early election is running. Only one runs at a time, however often a connection breaks.
    electing: AtomicBool,
}

impl Group {
    /// Creates the group of an engine that was just started, and begins to publish its leadership.
    pub(super) fn new(
        id: GroupId,
        engine: Engine,
        log: Arc<dyn LogStore>,
        settings: RaftSettings,
        meters: Arc<Meters>,
        sender: watch::Sender<Leadership>,
    ) -> Self {
        let leadership = sender.subscribe();
        let publish = super::leadership::publish(engine.clone(), settings.clone(), sender.clone(), meters.clone());
        let sender = Arc::new(Mutex::new(Some(sender)));
        let ending = sender.clone();
        let publisher = spawn_boxed(publish.map(move |()| drop(ending.lock().take()))).abort_handle();
        let (gate, electing) = Default::default();
        Self { id, settings, meters, gate, engine, log, leadership, sender, publisher, electing }
    }

    /// Returns the id of the group in the cluster.
    pub fn id(&self) -> GroupId {
        self.id
    }

    /// Stands for election at once, and tries again until the group has a leader or the attempts are used up. The
    /// designated first leader of a new group calls this. The other voters wait for their election timers.
    pub async fn campaign(&self) {
        let mut leadership = self.leadership.clone();
        for _ in 0..CAMPAIGN_TRIES {
            let led = leadership.wait_for(|now| now.leader.is_some());
            if !self.engine.elect().await || tokio::time::timeout(self.campaign_pause(), led).await.is_ok() {
                return;
            }
        }
    }

    /// Proposes a command under a leadership of this node. The command enters the log in this term or not at all.
    /// Success means that this exact entry was committed, perhaps by a later leader that has the entry.
    ///
    /// Commands enter the log in the order in which they are proposed. While a backup stops the group, they are refused
    /// with [`Refusal::Busy`].
    pub fn propose(&self, leader: LeaderId, command: Bytes, done: ProposalDone) {
        match self.gate.try_pass() {
            Some(pass) => self.propose_with(pass, leader, command, done),
            None => done(Err(ProposeError::NotProposed { group: self.id, why: Refusal::Busy })),
        }
    }

    fn propose_with(&self, pass: Pass, leader: LeaderId, command: Bytes, done: ProposalDone) {
        let (meters, begun) = (self.meters.clone(), Instant::now());
        meters.proposed();
        let done = move |result: Result<Proposed, ProposeError>| {
            drop(pass);
            meters.ended(result.is_ok(), begun.elapsed());
            done(result);
        };
        self.engine.propose(leader, command, Box::new(done));
    }

    /// Proposes a command if this node leads, and waits for the output of the machine. Fails when this node can no
    /// longer be sure that it leads. After [`ProposeError::NotProposed`], the caller can send the command to the new leader.
    /// After [`ProposeError::Lost`], the command may still be committed.
    pub async fn write(&self, command: Bytes) -> Result<Bytes, ProposeError> {
        let pass = self.gate.pass().await;
        let mut leadership = self.leadership.clone();
        let Leadership { leader, ours } = *leadership.borrow_and_update();
        let Some(ours) = ours else {
            return Err(ProposeError::NotProposed { group: self.id, why: Refusal::NotLeader { leader } });
        };
        let (sender, result) = oneshot::channel();
        self.propose_with(pass, ours, command, Box::new(move |result| drop(sender.send(result))));
        let lost = ProposeError::Lost { group: self.id };
        tokio::select! {
            biased;
            result = result => Ok(result.map_err(|_| lost)??.output),
            _ = leadership.wait_for(|now| now.ours != Some(ours)) => Err(lost),
        }
    }

    /// Confirms with a majority that this node leads under `leader`, and waits until everything that was committed
    /// before the call is applied here. A read after this call is linearizable. Nothing is appended to the log.
    pub async fn confirm(&self, leader: LeaderId) -> Result<(), NotLeader> {
        if self.engine.confirm_read(leader, self.settings.quorum_patience()).await {
            return Ok(());
        }
        Err(NotLeader { group: self.id, leader: self.engine.watch_leadership().view().leader })
    }

    /// Returns whether a majority still follows `leader`, so that no later leader was elected before the call. Unlike
    /// [`confirm`](Self::confirm), it doesn't wait until committed entries are applied.
    pub(crate) async fn still_leads(&self, leader: LeaderId) -> bool {
        self.engine.confirm_votes(leader, self.settings.quorum_patience()).await
    }

    /// Returns the voters of which any one can confirm this node's leadership alone: if it [follows](super::Host::follows)
    /// `leader` after this call, no later leader was elected before the call.
    pub(crate) fn sole_witnesses(&self, leader: LeaderId) -> Vec<NodeKey> {
        self.engine.sole_witnesses(leader)
    }

    /// Returns a receiver with the current leadership, which is notified of each change. Its sender is closed when the
    /// group stops.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    /// Transfers the leadership to another voter, and waits until this node sees the new leader. Proposals are refused
    /// meanwhile. Returns `Ok` if `to` leads already. If the transfer fails, the group holds an election.
    pub async fn transfer(&self, to: NodeKey) -> Result<(), RaftError> {
        let failed = |why: String| RaftError::NotTransferred { group: self.id, to, why };
        let mut leadership = self.leadership.clone();
        if leadership.borrow().leader.is_some_and(|leader| leader.node == to) {
            return Ok(());
        }
        let before = self.status().leader;
        self.engine.transfer(to).await?;
        let transferred = leadership.wait_for(|now| now.leader.is_some_and(|leader| leader.node == to));
        if let Ok(seen) = tokio::time::timeout(self.settings.quorum_patience(), transferred).await {
            return seen.map(drop).map_err(|_| self.engine.stopped());
        }
        if let Some(leader) = before {
            self.engine.step_down(leader).await;
            // The caller would otherwise begin new work under a leadership that is about to end.
            let ended = leadership.wait_for(|now| now.ours != Some(leader));
            _ = tokio::time::timeout(self.settings.heartbeat, ended).await;
        }
        Err(failed("the target did not win an election in time; is it connected and caught up?".into()))
    }

    /// Returns the members of the group, as far as this node knows.
    pub fn roster(&self) -> Roster {
        self.engine.roster()
    }

    /// Returns the members that have answered this leader within two leases, and the leader itself.
    pub(crate) fn answering(&self) -> BTreeSet<NodeKey> {
        let now = Instant::now();
        self.engine.answered_since(now.checked_sub(2 * self.settings.election_max).unwrap_or(now))
    }

    /// Returns whether a majority of `voters` answers messages that this leader sends from now on. Returns `false` if
    /// the answers do not arrive within a few heartbeats.
    ///
    /// Earlier answers do not count. A process that was suspended for an hour would otherwise believe that it received
    /// them a moment ago.
    pub async fn reaches_majority_of(&self, voters: &BTreeSet<NodeKey>) -> bool {
        let (since, heartbeat) = (Instant::now(), self.engine.heartbeat());
        let reached = || {
            let answered = self.engine.answered_since(since);
            voters.intersection(&answered).count() * 2 > voters.len()
        };
        for _ in 0..2 * ANSWER_HEARTBEATS {
            if reached() {
                return true;
            }
            tokio::time::sleep(heartbeat / 2).await;
        }
        reached()
    }

    /// Changes the members of the group and waits until the change is committed. Only the leader can do this. If the
    /// future is dropped or returns an error, the change may or may not have been committed.
    pub async fn change(&self, change: RosterChange) -> Result<(), RaftError> {
        self.engine.change(change).await
    }

    /// Makes this node the only voter of the group, appends commands, and waits until this node leads. Everything in its log is then
    /// committed. For a group that has lost the majority of its voters for good: if they still run, there are two groups.
    ///
    /// The group continues in a term above `seen`, which is passed to `commands`.
    pub(crate) async fn take_over(&self, seen: u64, commands: impl FnOnce(u64) -> Vec<Bytes>) -> Result<(), RaftError> {
        self.engine.take_over(seen, commands).await?;
        let mut leadership = self.leadership.clone();
        let deadline = Instant::now() + TAKE_OVER_MAX;
        while Instant::now() < deadline && self.engine.elect().await {
            let led = leadership.wait_for(|now| now.ours.is_some());
            match tokio::time::timeout(self.campaign_pause(), led).await {
                Ok(Ok(_)) => return Ok(()),
                Ok(Err(_)) => break,
                Err(_) => {}
            }
        }
        Err(self.failure().unwrap_or_else(|| RaftError::NotReconfigured {
            group: self.id,
            why: "this node did not become the leader in time".to_owned(),
        }))
    }

    /// Returns the voters according to the log of this node: one set, or two while they change. Decisions need a majority of each.
    pub(crate) fn voter_sets(&self) -> Vec<BTreeSet<NodeKey>> {
        self.engine.voter_sets()
    }

    /// Returns whether this node may refuse its vote to all candidates, because its log lacks entries that it has acknowledged. If it
    /// knows which entries these are, a leader that it `reaches` sends them in a moment.
    pub(crate) fn abstains(&self, reaches: impl Fn(NodeKey) -> bool) -> bool {
        let is_led = self.status().leader.is_some_and(|leader| reaches(leader.node));
        self.engine.has_doubts() || self.engine.lacks_forgotten_entries() && !is_led
    }

    /// Returns whether the leader lacks entries that this node has committed. The group then has to [start over](super::Host::give_up).
    pub(crate) fn has_diverged(&self) -> bool {
        self.engine.contradicted_in().is_some()
    }

    /// Returns the last term of which the group may have lost committed entries, if this replica has noticed such a loss. The
    /// group does not split until the owner of its machine has cleared this.
    pub(crate) fn unrecorded_loss(&self) -> Option<u64> {
        self.engine.unrecorded_loss()
    }

    pub(crate) fn set_unrecorded_loss(&self, term: Option<u64>) {
        self.engine.set_unrecorded_loss(term);
    }

    /// Returns whether the machine has applied all that the group had decided before this replica opened.
    pub(crate) fn has_caught_up(&self) -> bool {
        self.leadership.borrow().ours.is_some() || self.engine.has_caught_up()
    }

    /// Returns whether this replica has started over, and its machine still has the state of the other history.
    pub(crate) fn awaits_snapshot(&self) -> bool {
        self.engine.starts_over() && self.last().is_none()
    }

    /// Waits until the machine has applied an entry of this term or a later one. Its state is then from the history of the term's leader.
    /// Returns `false` if the group stops first.
    pub(crate) async fn applies_term(&self, term: u64) -> bool {
        self.engine.applies_term(term).await
    }

    /// Waits until the machine has applied this entry. Returns `false` if the group stops first.
    pub(crate) async fn applies(&self, index: u64) -> bool {
        self.engine.applies(index).await
    }

    /// Stops the proposals on this node, and returns the end of the log, which need not be committed. A proposal that another thread has
    /// just begun can still follow. Returns `None` if the group has stopped.
    pub(crate) async fn close_gate(&self) -> Option<(Hold, LogPosition)> {
        let hold = self.gate.close();
        Some((hold, self.engine.last_proposed().await?))
    }

    /// Waits until the group takes proposals again after a hold, but at most for this time.
    pub(crate) async fn reopens_within(self: Arc<Self>, time: Duration) {
        // The group may have refused the proposal for another reason.
        let _ = tokio::time::timeout(time, self.gate.reopened()).await;
    }

    /// Stops publishing the leadership, and returns its sender unless the group has stopped.
    pub(super) fn take_sender(&self) -> Option<watch::Sender<Leadership>> {
        self.publisher.abort();
        self.sender.lock().take().inspect(|sender| _ = sender.send_replace(Leadership::default()))
    }

    /// Returns the position of the last entry in the log of this node.
    pub(crate) fn last(&self) -> Option<LogPosition> {
        self.engine.last()
    }

    /// Keeps the machine from applying entries until the result is dropped.
    #[cfg(test)]
    pub(super) async fn hold_machine(&self) -> impl Sized + use<> {
        self.engine.hold_machine().await
    }

    /// Compacts the log now.
    pub fn compact(&self) -> BoxFuture<'_, Result<(), RaftError>> {
        async move { self.engine.compact().await }.boxed()
    }

    /// Removes the entries up to `through` from the log, as soon as this replica has applied them and has a snapshot of them.
    pub(crate) async fn purge(&self, through: u64) -> Result<(), RaftError> {
        loop {
            match self.status() {
                status if status.purged >= Some(through) => return Ok(()),
                status if status.snapshot_index >= Some(through) => self.engine.purge_now(through).await?,
                status if status.applied >= Some(through) => self.engine.compact().await?,
                _ => self.failure().map_or(Ok(()), Err)?,
            }
            tokio::time::sleep(self.settings.heartbeat.min(RaftSettings::default().heartbeat)).await;
        }
    }

    /// Returns the progress of the group on this node.
    pub fn status(&self) -> GroupStatus {
        self.engine.status()
    }

    /// Returns why the group has stopped, or `None` while it runs.
    pub fn failure(&self) -> Option<RaftError> {
        self.engine.is_closed().then(|| self.engine.stopped())
    }

    fn campaign_pause(&self) -> Duration {
        self.settings.heartbeat / CAMPAIGNS_PER_HEARTBEAT
    }

    /// Returns how many entries the slowest replica lacks, if this node leads the group.
    pub(crate) fn replica_lag(&self) -> Option<u64> {
        self.engine.replica_lag()
    }

    /// Waits until all members have stored the whole log of this leader. Returns `false` if there are other members than settled voters.
    pub(crate) async fn is_on_all_voters(&self) -> bool {
        while self.replica_lag() != Some(0) {
            tokio::time::sleep(STORED_PERIOD).await;
        }
        let Roster { learners, joint, committed, .. } = self.roster();
        learners.is_empty() && !joint && committed
    }

    /// Returns whether the log of this node has no room for more entries at the moment.
    pub fn is_full(&self) -> bool {
        self.log.is_full()
    }

    /// Returns whether the replica has no space even for the entries of its leader.
    pub(crate) fn has_no_space(&self) -> bool {
        self.log.has_no_space()
    }

    pub(crate) fn log(&self) -> &dyn LogStore {
        &*self.log
    }

    pub(super) fn gate(&self) -> &Arc<Gate> {
        &self.gate
    }

    pub(super) fn engine(&self) -> &Engine {
        &self.engine
    }

    /// Returns whether an early election may begin. [`Group::end_early_election`] marks its end.
    pub(super) fn begin_early_election(&self) -> bool {
        !self.electing.swap(true, Ordering::AcqRel)
    }

    pub(super) fn end_early_election(&self) {
        self.electing.store(false, Ordering::Release);
    }

    /// Stops the group. Proposals that are not applied yet are lost.
    pub(super) async fn stop(&self) {
        self.engine.shutdown().await;
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        self.publisher.abort();
    }
}
