//! The task that runs a region.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, MissedTickBehavior};

use super::batch::Batch;
use super::expiry::Expiry;
use super::open::OpenRegion;
use super::release::Releaser;
use super::search::LeaderSearch;
use super::unsent::shorten;
use super::{Events, Outbox, ProposalResult, Region, RegionParts};
use crate::base::{NodeKey, label, line, spawn_boxed};
use crate::entity::Router;
use crate::entity::protocol::{
    Announcement, Leading, RegionMessage, RouterMessage, WORDS_BYTES_MAX, append, encode_to_router,
};
use crate::entity::table::encode_expire;
use crate::net::wire::Kind;
use crate::raft::{LeaderId, Leadership, ProposeError, Proposed, Refusal};

/// How many times the region yields to other tasks before it proposes a batch, so that changes which are almost
/// finished share the log entry.
const LINGER_YIELDS: usize = 3;

/// How often a leader looks for sessions whose origins are gone.
const EXPIRY_PERIOD: Duration = Duration::from_secs(10);

/// How often a leader looks for idle entities, and for handlers that hold their thread.
const PASSIVATION_PERIOD: Duration = Duration::from_secs(1);

/// The task of a region.
pub(super) struct Task {
    region: Arc<Region>,
    router: Arc<Router>,
    parts: RegionParts,
    releaser: Releaser,
    /// A leadership that has ended, and in which the region must not reopen. The next leader may still commit the lost
    /// proposal, so this node could not tell whether a repeated request was applied.
    ended_leader: Option<LeaderId>,
    /// How many times the region has opened.
    epoch: u64,
    open: Option<OpenRegion>,
    /// The batch that is being committed. It stays here when the region closes, because the region must not reopen
    /// before the result is known.
    proposed: Option<Batch>,
    /// Whether the group has temporarily refused the batch.
    refused: bool,
    /// Messages that did not fit into the queue of a connected peer. They are [limited](shorten) for each peer.
    unsent: Outbox,
    /// The search for another leader, as the region left it when it closed.
    search: LeaderSearch,
}

impl Task {
    /// Creates the task of a closed region.
    pub(super) fn new(region: Arc<Region>, router: Arc<Router>, parts: RegionParts) -> Self {
        Self {
            region,
            router,
            releaser: Releaser::start(&parts.system),
            parts,
            ended_leader: None,
            epoch: 0,
            open: None,
            proposed: None,
            refused: false,
            unsent: Outbox::default(),
            search: LeaderSearch::default(),
        }
    }

    /// Runs the region until its group stops.
    pub(super) async fn run(mut self) {
        let mut leadership = self.parts.group.leadership();
        let mut expiry_ticks = tokio::time::interval(EXPIRY_PERIOD);
        let mut passivation_ticks = tokio::time::interval(PASSIVATION_PERIOD);
        passivation_ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut expiry = Expiry::default();
        let mut learned = self.parts.entity_types.learned();
        loop {
            self.follow(*leadership.borrow_and_update());
            tokio::select! {
                _ = learned.changed() => self.start_singletons(),
                () = self.region.notify.notified() => {}
                changed = leadership.changed() => if changed.is_err() { break },
                now = passivation_ticks.tick(), if self.has_entities() => {
                    self.open.iter_mut().for_each(|open| open.passivate(now));
                    self.parts.system.env().report_held_threads();
                }
                _ = expiry_ticks.tick() => {
                    self.expire(&mut expiry);
                    // Singletons that have ended are restarted.
                    self.start_singletons();
                }
            }
            if self.proposed.is_none() && self.open.is_some() {
                for _ in 0..LINGER_YIELDS {
                    tokio::task::yield_now().await;
                }
            }
            let events = self.region.take();
            // A hand-over ends with the order to start entities again. The new leadership is visible by then, and is looked at
            // after the orders were taken, so only a node that still leads carries them out.
            self.follow(*leadership.borrow());
            self.step(events);
        }
        self.close();
    }

    fn has_entities(&self) -> bool {
        self.open.as_ref().is_some_and(|open| open.cells.len() > 0)
    }

    /// Opens or closes the region when this node starts or stops leading the group.
    fn follow(&mut self, leadership: Leadership) {
        if self.open.as_ref().is_some_and(|open| Some(open.leader) != leadership.ours) {
            self.close();
        }
        if let (Some(leader), None, None) = (leadership.ours, &self.open, &self.proposed)
            && self.ended_leader != Some(leader)
        {
            self.open(leader);
        }
    }

    fn open(&mut self, leader: LeaderId) {
        self.epoch += 1;
        let epoch = self.epoch;
        tracing::debug!(group = %self.region.group, term = leader.term, epoch, "region opened");
        let (parts, region, router) = (self.parts.clone(), self.region.clone(), self.router.clone());
        self.open = Some(OpenRegion::new(leader, epoch, parts, region, router, self.search));
        self.announce(Leading { group: self.region.group, leader, epoch, open: true });
        self.start_singletons();
    }

    /// Starts the singletons of the group that do not run.
    fn start_singletons(&mut self) {
        let Some(open) = &mut self.open else { return };
        open.start_singletons();
        if open.hand_over_to.is_some() {
            // `step` hands the group over. It has to run now, even if no request arrives.
            self.region.notify.notify_one();
        }
    }

    fn close(&mut self) {
        let Some(mut open) = self.open.take() else { return };
        self.search = open.search;
        open.release_all_sends(&self.releaser);
        self.region.callers.clear();
        self.region.given_up.clear();
        tracing::debug!(group = %self.region.group, term = open.leader.term, epoch = open.epoch, "region closed");
        self.announce(Leading { group: self.region.group, leader: open.leader, epoch: open.epoch, open: false });
    }

    /// Announces to all connected nodes whether the region is open. Other nodes get the announcement when their link
    /// comes up.
    fn announce(&self, leading: Leading) {
        self.region.leading.send_replace(Some(leading));
        self.router.learn(&[leading]);
        let (cluster_id, leading) = (Some(self.parts.cluster_id), vec![leading]);
        let announcement = Announcement { cluster_id, leading, ..Announcement::default() };
        self.parts.post.broadcast(Kind::ROUTE, &mut |out| append(&announcement, out));
    }

    /// Handles new events, and proposes the next batch.
    fn step(&mut self, events: Events) {
        let mut outbox = Outbox::default();
        for peer in events.room {
            outbox.extend(self.unsent.remove(&peer).map(|messages| (peer, messages)));
        }
        if events.retry {
            self.propose_again();
            self.open.iter_mut().for_each(OpenRegion::retry_reads);
        }
        for proposal in events.proposals {
            self.settle(proposal, &mut outbox);
        }
        match &mut self.open {
            None => self.reject_frames(events.frames, &mut outbox),
            Some(open) => {
                events.lost.into_iter().for_each(|peer| open.peer_lost(peer));
                for order in events.orders {
                    open.obey(order, &mut outbox);
                }
                for confirmed in events.read_indexes {
                    open.confirmed(confirmed, &mut outbox, &self.releaser);
                }
                for (epoch, result) in events.stores {
                    open.store_answered(epoch, result, &mut outbox, &self.releaser);
                }
                for (source, event) in events.cells {
                    open.cell_event(source, event, &mut outbox, &self.releaser);
                }
                open.resend_postponed(&mut outbox);
                for (from, frame) in events.frames {
                    open.frame(from, frame, &mut outbox);
                }
                if !open.waiting_requests.is_empty() {
                    open.admit_waiting(&mut outbox);
                }
                open.save(&mut outbox, &self.releaser);
                open.confirm_reads();
            }
        }
        self.propose();
        self.flush(outbox);
        if self.open.as_ref().is_some_and(|open| open.must_close) {
            self.close();
        }
        if let Some(to) = self.open.as_mut().and_then(|open| open.hand_over_to.take()) {
            self.hand_over(to);
        }
    }

    /// Hands the leadership to another node, because this node cannot run an entity of the group.
    fn hand_over(&self, to: NodeKey) {
        let (region, group) = (self.region.clone(), self.parts.group.clone());
        spawn_boxed(async move {
            tracing::warn!(group = %group.id(), to = %label(&to), "handing the leadership over, because this node cannot run an entity");
            if let Err(error) = region.hand_over(&group, to).await {
                tracing::warn!(group = %group.id(), error = %line(&error), "cannot hand the leadership over");
            }
        });
    }

    /// Proposes the next batch, unless one is being committed.
    fn propose(&mut self) {
        let Some(open) = self.open.as_mut().filter(|_| self.proposed.is_none()) else { return };
        let Some(mut batch) = open.next_batch() else { return };
        let (command, leader, epoch) = (batch.command(), open.leader, open.epoch);
        self.proposed = Some(batch);
        self.submit(command, leader, epoch);
    }

    /// Proposes a batch again that the group has temporarily refused.
    fn propose_again(&mut self) {
        if !std::mem::take(&mut self.refused) {
            return;
        }
        match (&self.open, &mut self.proposed) {
            (Some(open), Some(batch)) => {
                let (command, leader, epoch) = (batch.command(), open.leader, open.epoch);
                self.submit(command, leader, epoch);
            }
            // The region has closed since. The batch never reached the log, so it can be dropped.
            _ => self.proposed = None,
        }
    }

    fn submit(&self, command: Bytes, leader: LeaderId, epoch: u64) {
        let region = self.region.clone();
        let done = Box::new(move |result: Result<Proposed, ProposeError>| {
            let result = result.map(|proposed| proposed.output);
            region.push(|events| events.proposals.push(ProposalResult { leader, epoch, result }));
        });
        self.parts.group.propose(leader, command, done);
    }

    /// Handles the result of a proposal. On success the region releases the answers and sends of the batch. On failure
    /// it closes, and drops all uncommitted state.
    fn settle(&mut self, proposal: ProposalResult, outbox: &mut Outbox) {
        let Some(batch) = self.proposed.take() else { return };
        if proposal.result.as_ref().is_err_and(ends_leadership) {
            self.ended_leader = Some(proposal.leader);
        }
        let open = self.open.as_mut().filter(|open| open.epoch == proposal.epoch);
        match (proposal.result, open) {
            (Ok(output), Some(open)) if output.is_empty() => open.committed(batch, outbox, &self.releaser),
            (Ok(output), open) => {
                let group = self.region.group;
                if !output.is_empty() && open.is_some() {
                    tracing::warn!(%group, "the table refused records of a batch; the region reopens");
                    self.close();
                }
                // Routers repeat their requests and get the recorded answers. The messages that the handlers sent have to
                // leave now, because no handler runs again to send them.
                for held_sends in batch.sends_of_applied(&output) {
                    self.releaser.release(held_sends, None);
                }
            }
            (Err(ProposeError::NotProposed { why, .. }), Some(_)) if is_temporary(&why) => {
                self.proposed = Some(batch);
                self.refused = true;
                self.region.retry_soon();
            }
            (Err(error), Some(_)) => {
                tracing::debug!(group = %self.region.group, error = %line(&error), "a batch was not committed; the region closes");
                self.close();
            }
            (Err(_), None) => {}
        }
    }

    /// Tells routers that no region is open here.
    fn reject_frames(&self, frames: Vec<(NodeKey, RegionMessage)>, outbox: &mut Outbox) {
        let message = RouterMessage::Closed { epoch: self.epoch };
        for from in frames.into_iter().map(|(from, _)| from).collect::<BTreeSet<_>>() {
            outbox.entry(from).or_default().push(message.clone());
        }
    }

    /// Sends messages to their nodes. Messages that do not fit into the queue of a connected peer wait, up to a limit.
    /// If the link is down, the messages are dropped: the router opens its sessions again when the link is back.
    fn flush(&mut self, outbox: Outbox) {
        let mut lost = Vec::new();
        for (to, mut messages) in outbox {
            if to == self.parts.me {
                self.router.receive(to, self.region.group, messages);
                continue;
            }
            self.post(to, &mut messages);
            if messages.is_empty() {
                continue;
            }
            if !self.parts.post.is_linked(to) {
                lost.append(&mut messages);
                continue;
            }
            let unsent = self.unsent.entry(to).or_default();
            if unsent.is_empty() {
                self.region.send_after(self.parts.post.room(to), to);
            }
            unsent.append(&mut messages);
            lost.extend(shorten(unsent));
        }
        if let Some(open) = &mut self.open {
            open.messages_dropped(&lost);
        }
    }

    /// Sends as many messages as the peer's queue has room for, and removes them from `messages`.
    fn post(&self, to: NodeKey, messages: &mut Vec<RouterMessage>) {
        while !messages.is_empty() {
            let mut bytes = 0;
            let mut fits = |message: &RouterMessage| {
                bytes += message.bytes();
                bytes <= WORDS_BYTES_MAX && !matches!(message, RouterMessage::HoldsThread { .. })
            };
            let count = messages.iter().take_while(|message| fits(message)).count().max(1);
            let (frame, group) = (&messages[..count], self.region.group);
            if !self.parts.post.post(to, Kind::REPLY, &mut |out| encode_to_router(group, frame, out)) {
                return;
            }
            messages.drain(..count);
        }
    }

    /// Has the group drop the sessions of origins that have been gone for too long.
    fn expire(&mut self, expiry: &mut Expiry) {
        let Some(open) = &mut self.open else {
            expiry.clear();
            return;
        };
        let mut held = self.parts.state.lock().sessions().origins();
        held.extend(open.external_origins());
        for origin in expiry.overdue(&held, &self.parts.origins.live(), Instant::now()) {
            if let Ok(command) = encode_expire(origin) {
                tracing::info!(group = %self.region.group, origin = %label(&origin), "dropping the sessions of a node that is gone");
                open.expire(origin);
                self.parts.group.propose(open.leader, command.into(), Box::new(|_| {}));
            }
        }
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.region.stop_accepting();
    }
}

/// Returns whether the error means that the leadership has ended.
fn ends_leadership(error: &ProposeError) -> bool {
    match error {
        ProposeError::Lost { .. } => true,
        ProposeError::NotProposed { why, .. } => matches!(why, Refusal::NotLeader { .. } | Refusal::Stopped),
    }
}

/// Returns whether the refusal is temporary, so that the leadership goes on.
fn is_temporary(why: &Refusal) -> bool {
    matches!(why, Refusal::NoQuorum | Refusal::Transferring | Refusal::Busy)
}
