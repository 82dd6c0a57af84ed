//! The requests to one group: its leader, the requests in flight, and what happens to them when the leader changes.

mod backlog;
mod ends;
mod frames;
mod idle;
mod renewal;

use std::task::Waker;
use std::time::Duration;

use tokio::time::Instant;

use self::backlog::Backlogs;
use self::frames::{reopen, send};
use super::RouterSettings;
use super::arrivals::Arrivals;
use super::calls::{Calls, CountedCall, FailureKind};
use super::request::{Finished, NewRequest, Submit};
use super::sender::{FrameSender, Way};
use super::session::{Pending, Session};
use super::window::Window;
use crate::actor::AskFailure;
use crate::base::{Buckets, EntityId, GroupId, NodeKey, SessionId, StableMap, label};
use crate::entity::protocol::{Leading, NO_REQUEST, Outcome};
use crate::ledger::Refusal;
use crate::raft::{LOST_TWICE, LeaderId, LostLeaders};

/// The requests of this node to one group.
pub(in crate::entity) struct GroupQueue {
    group: GroupId,
    /// The buckets of the group, as far as this node knows its splits.
    buckets: Buckets,
    origin: NodeKey,
    /// The earlier origins under which sessions still wait for answers.
    earlier: Vec<NodeKey>,
    /// The last origin of this router that the group has refused.
    pub(super) expired: Option<NodeKey>,
    /// How long the group may be without a leader before its requests fail.
    pub(super) patience: Duration,
    leader: Option<Leading>,
    /// The order of the newest announcement: its term, its epoch, and whether the region closed. Older announcements
    /// are ignored.
    newest: (u64, u64, bool),
    leaderless_since: Option<Instant>,
    /// Whether a request has come too late to wait for a leader since then.
    has_refused: bool,
    /// How often this node has lost the leader. The same one returns after a broken link.
    pub(super) losses: u64,
    sessions: StableMap<SessionId, Session>,
    /// The first sequence of a new session. It is above those of all sessions that have ended, so no request gets the id of another.
    first_sequence: u64,
    /// Whether the leader may keep sessions of which it has not heard that they have ended.
    must_report: bool,
    /// How far a session may run ahead of its oldest unanswered request. Every replica keeps the answers in between.
    span_max: u64,
    pub(in crate::entity) window: Window,
    arrivals: Arrivals,
    backlogs: Backlogs,
    pub(super) calls: Calls,
}

/// A session may run ahead of its oldest unanswered request by this many windows.
const SPAN_WINDOWS: u64 = 4;

/// The error text of a request whose handler has held threads of two leaders until they gave up.
const BLOCKED_TWICE: &str =
    "its handler held a thread on two nodes until they could no longer serve entities; it is not sent to a third node";

/// The error text of a request to a cluster whose nodes have founded a new one.
pub(super) const STATE_LOST: &str = "the nodes have lost the state of the cluster";

impl GroupQueue {
    /// Creates the queue of a group whose leader is not known.
    pub(super) fn new(group: GroupId, origin: NodeKey, settings: &RouterSettings, now: Instant) -> Self {
        Self {
            group,
            buckets: Buckets::ALL,
            origin,
            earlier: Vec::new(),
            expired: None,
            patience: settings.patience,
            leader: None,
            newest: (0, 0, false),
            leaderless_since: Some(now),
            has_refused: false,
            losses: 0,
            sessions: StableMap::default(),
            first_sequence: 0,
            must_report: false,
            span_max: SPAN_WINDOWS * settings.window as u64,
            window: Window::new(settings.window),
            arrivals: Arrivals::default(),
            backlogs: Backlogs::default(),
            calls: Calls::default(),
        }
    }

    /// Returns the group.
    pub(super) fn group(&self) -> GroupId {
        self.group
    }

    pub(super) fn buckets(&self) -> Buckets {
        self.buckets
    }

    /// Returns the term and the epoch of the newest announcement.
    pub(super) fn newest(&self) -> (u64, u64) {
        (self.newest.0, self.newest.1)
    }

    /// Returns an empty queue for a group that has the upper buckets of this one.
    pub(super) fn sibling(&self, group: GroupId) -> Self {
        let (buckets, leaderless_since) = (group.until(self.buckets.end), Some(Instant::now()));
        let (leader, newest, sessions, arrivals) = Default::default();
        Self {
            group,
            buckets,
            leader,
            newest,
            leaderless_since,
            has_refused: false,
            sessions,
            earlier: self.earlier.clone(),
            window: self.window.sibling(),
            arrivals,
            backlogs: Backlogs::default(),
            calls: Calls::default(),
            ..*self
        }
    }

    /// Moves the requests of the upper buckets to the queue of their new group.
    ///
    /// That group has the recorded answers of this one. So it gets a copy of every session, also of an idle one: with lower sequences,
    /// new requests would get the answers of old ones.
    pub(super) fn split_off(&mut self, group: GroupId) -> Self {
        let mut child = self.sibling(group);
        let buckets = child.buckets;
        let moves = |entity_type, entity: &str| buckets.has_entity(entity_type, entity);
        for (id, session) in &mut self.sessions {
            child.sessions.insert(*id, session.split_off(|pending| moves(id.entity_type, pending.entity.as_str())));
        }
        self.window.move_to(&mut child.window, &moves);
        self.buckets.end = group.first();
        child
    }

    /// Takes the buckets of the next queue, which has no requests.
    pub(super) fn take_buckets_of(&mut self, next: &mut Self) {
        self.buckets.end = std::mem::replace(&mut next.buckets.end, next.buckets.first);
    }

    /// Returns the leader, if its region is open.
    pub(super) fn leader(&self) -> Option<Leading> {
        self.leader
    }

    /// Returns how long this node has known no leader of the group, or zero if it knows one.
    pub(super) fn time_without_leader(&self, now: Instant) -> Duration {
        self.leaderless_since.map_or(Duration::ZERO, |since| now.duration_since(since))
    }

    /// Returns whether requests are in flight or waiting.
    pub(super) fn is_busy(&self) -> bool {
        self.window.is_busy() || !self.arrivals.is_empty()
    }

    /// Returns whether the group has had no leader for this long, and a request has needed one since.
    pub(super) fn has_missed_leader_for(&self, time: Duration) -> bool {
        self.leaderless_since.is_some_and(|since| since.elapsed() >= time) && (self.has_refused || self.is_busy())
    }

    /// Accepts a request. If the window is full, the request waits if it has a waker.
    pub(super) fn submit(&mut self, request: NewRequest, waker: Option<&Waker>, sender: &FrameSender) -> Submit {
        // The request has not waited, so this is when its caller began to wait.
        let now = request.deadline - request.timeout;
        if let Some(reason) = self.leader_timeout(now) {
            self.has_refused = true;
            sender.transport.reconnect();
            // The sender of a message without a reply would not learn of a later failure.
            if request.reply.is_none() || !self.awaits_leader(sender) {
                self.calls.refuse(&request, now, FailureKind::Unavailable);
                return Submit::Unavailable(request, reason);
            }
        }
        let id = self.session_id(request.entity_type, request.shard);
        if self.sessions.get(&id).is_some_and(|session| session.span() >= self.span_max) {
            self.calls.refuse(&request, now, FailureKind::Overloaded);
            return Submit::Full(request);
        }
        if self.window.enter(&request) {
            self.start(request, now, sender);
            return Submit::Taken;
        }
        match waker {
            Some(waker) if !request.nested => Submit::Waiting(self.window.wait(request, waker.clone())),
            _ => {
                self.calls.refuse(&request, now, FailureKind::Overloaded);
                Submit::Full(request)
            }
        }
    }

    /// Removes a request that waits for the window. Returns `true` if it will never be sent.
    pub(super) fn cancel(&mut self, ticket: u64, entity: &EntityId) -> bool {
        let Some(waiter) = self.window.cancel(ticket) else { return false };
        self.calls.record(waiter.call, entity, Instant::now(), Some(FailureKind::Overloaded));
        true
    }

    /// Returns whether an unanswered request is a read, whose reply the group doesn't record.
    pub(super) fn is_open_read(&self, id: SessionId, sequence: u64) -> bool {
        self.sessions.get(&id).is_some_and(|session| session.is_open_read(sequence))
    }

    /// Handles the result of a request.
    pub(super) fn answer(
        &mut self,
        id: SessionId,
        counter: u64,
        sequence: u64,
        outcome: Outcome,
        now: Instant,
        finished: &mut Vec<Finished>,
    ) {
        let Some(session) = self.sessions.get_mut(&id) else { return };
        if sequence == NO_REQUEST {
            if session.open == Some(counter) {
                session.opening_refused();
            }
            return self.session_closed(id, counter, now, finished);
        }
        session.answer_received(now);
        if matches!(outcome, Outcome::Refused(Refusal::TooMuchWork)) {
            self.window.too_much_work(now);
        }
        let applied = matches!(outcome, Outcome::Value(_) | Outcome::Failed);
        if !applied && session.open != Some(counter) {
            // An earlier leader refused the request. The leader that has it now may have applied it.
            return;
        }
        let end = match outcome {
            Outcome::Value(bytes) => Ok(bytes),
            Outcome::Failed => Err(AskFailure::Failed),
            Outcome::Full => Err(AskFailure::MailboxFull),
            Outcome::Refused(why) => Err(why.into()),
            Outcome::Unknown(reason) => Err(AskFailure::Unknown { reason }),
            // The router passes these to `reject_reply`.
            Outcome::Unconfirmed { .. } => return,
        };
        self.end(id, sequence, end, now, finished);
    }

    /// Drops the reply to a read, because this node no longer votes for the leader that sent it. The next tick repeats the read.
    pub(super) fn reject_reply(&mut self, id: SessionId, sequence: u64, from: LeaderId, is_large: bool) {
        if self.leader.is_some_and(|leading| leading.leader != from) {
            // The read has already left for that leader, and opening its session again would repeat other requests.
            return;
        }

        if is_large {
            // The region ignores a repeated read while it believes that the reply is on its way.
            self.arrivals.add(from.node, id, sequence);
        }
        if let Some(session) = self.sessions.get_mut(&id).filter(|session| session.awaits_reply(sequence)) {
            session.open = None;
        }
    }

    /// Confirms to the region that large replies have reached their callers.
    pub(super) fn confirm_replies(&mut self, from: NodeKey, replies: Vec<(SessionId, u64)>, sender: &FrameSender) {
        replies.into_iter().for_each(|(session, sequence)| self.arrivals.add(from, session, sequence));
        self.arrivals.send_all(self.group, sender);
    }

    /// Marks a session as closed at the leader. The next tick opens it again.
    pub(super) fn session_closed(&mut self, id: SessionId, counter: u64, now: Instant, finished: &mut Vec<Finished>) {
        if let Some(session) = self.sessions.get_mut(&id)
            && session.open == Some(counter)
        {
            session.open = None;
            if self.expired == Some(id.origin) {
                self.fail_sent(id, now, finished);
            }
        }
    }

    /// Handles a message that the region on `from` is closed. That region has opened `epoch` times.
    pub(super) fn closed(&mut self, from: NodeKey, epoch: u64, now: Instant) {
        if self.leader.is_some_and(|leader| leader.leader.node == from && leader.epoch <= epoch) {
            self.lose_leader(now);
        }
    }

    /// Removes the leader of the group.
    pub(super) fn clear_leader(&mut self, now: Instant) {
        if self.leader.is_some() {
            self.lose_leader(now);
        }
    }

    /// Accepts any next announcement, also one with a lower term.
    pub(super) fn forget_announcements(&mut self) {
        self.newest = (0, 0, false);
    }

    /// Handles a broken connection to `peer`.
    ///
    /// If `peer` was the leader, one of its requests may have crashed it. So a request that two lost leaders had is
    /// not sent to a third one.
    pub(super) fn peer_lost(&mut self, peer: NodeKey, now: Instant, finished: &mut Vec<Finished>) {
        let Some(leader) = self.leader.filter(|leader| leader.leader.node == peer) else { return };
        self.lose_leader(now);
        let lost: Vec<_> =
            self.sessions.iter_mut().map(|(id, session)| (*id, session.leader_lost(leader.leader))).collect();
        let requests: usize = lost.iter().map(|(_, sequences)| sequences.len()).sum();
        if requests > 0 {
            tracing::warn!(
                target: "casty::entity::router::group_queue",
                group = %self.group,
                node = %label(&peer),
                requests,
                "two nodes were lost while they had the same requests; the requests are not sent again"
            );
        }
        for (id, sequences) in lost {
            for sequence in sequences {
                let reason = LOST_TWICE.to_owned();
                self.end(id, sequence, Err(AskFailure::Unknown { reason }), now, finished);
            }
        }
    }

    /// Closes the sessions that have used the direct connection to `node`. The next tick opens them through the gateway.
    pub(super) fn direct_connection_lost(&mut self, node: NodeKey) {
        if self.leader.is_none_or(|leading| leading.leader.node != node) {
            return;
        }
        self.losses += 1;
        for session in self.sessions.values_mut().filter(|session| session.way == Way::Direct) {
            session.way = Way::Link;
            session.open = None;
        }
    }

    /// Handles the message that a leader gave up its groups, and that the handler of this request was a cause.
    ///
    /// The request runs once more on the next leader. If the same happens there, it is not sent to a third one.
    pub(super) fn held_thread(&mut self, id: SessionId, sequence: u64, leader: LeaderId, finished: &mut Vec<Finished>) {
        if self.sessions.get_mut(&id).is_some_and(|session| session.held_thread(sequence, leader)) {
            let reason = BLOCKED_TWICE.to_owned();
            self.end(id, sequence, Err(AskFailure::Unknown { reason }), Instant::now(), finished);
        }
    }

    /// Handles the announcement of a node that starts or stops leading the group.
    pub(super) fn learn(&mut self, leading: Leading, sender: &FrameSender, now: Instant) {
        let order = (leading.leader.term, leading.epoch, !leading.open);
        if order < self.newest {
            return;
        }
        self.newest = order;
        if !leading.open {
            self.closed(leading.leader.node, leading.epoch, now);
            return;
        }
        if self.leader == Some(leading) {
            return;
        }
        self.leader = Some(leading);
        self.leaderless_since = None;
        self.has_refused = false;
        self.must_report = self.first_sequence > 0;
        let way = sender.way_to(leading.leader.node);
        let ids: Vec<_> = self.sessions.keys().copied().collect();
        for id in ids {
            if let Some(session) = self.sessions.get_mut(&id) {
                session.open = None;
                session.way = way;
                if !session.is_idle() {
                    reopen(self.group, id, session, leading, id.origin == self.origin, sender);
                }
            }
        }
    }

    /// Ends overdue requests, and opens sessions that are closed. Fails all requests if the group has had no leader
    /// for too long.
    pub(super) fn tick(&mut self, now: Instant, sender: &FrameSender, finished: &mut Vec<Finished>) {
        self.backlogs.expire(now);
        if !self.is_busy() {
            return self.window.tick(now);
        }
        if let Some(reason) = self.leader_timeout(now).filter(|_| !self.awaits_leader(sender)) {
            self.fail_all(&reason, finished);
            return;
        }
        self.end_overdue(now, finished);
        self.withdraw_late_asks(now);
        self.leave_earlier_origins();
        self.arrivals.send_all(self.group, sender);
        for (id, session) in &mut self.sessions {
            if session.is_silent(now) {
                session.open = None;
            }
            if let (Some(leader), None, false) = (self.leader, session.open, session.is_idle()) {
                reopen(self.group, *id, session, leader, id.origin == self.origin, sender);
            }
        }
        self.window.tick(now);
        self.admit_waiting(now, sender, finished);
    }

    /// Forgets the cluster, because its nodes have founded a new one. Requests that were sent fail. The others wait for the new
    /// leader, under this origin.
    pub(super) fn begin_again(&mut self, origin: NodeKey, finished: &mut Vec<Finished>) {
        (self.leader, self.newest, self.leaderless_since) = (None, (0, 0, false), Some(Instant::now()));
        (self.origin, self.arrivals) = (origin, Arrivals::default());
        self.earlier.clear();
        for (id, mut session) in std::mem::take(&mut self.sessions) {
            for pending in session.find(|_| true).into_iter().filter_map(|sequence| session.take(sequence)) {
                if pending.sent_to.is_none() {
                    self.session(SessionId { origin, ..id }).push(pending);
                    continue;
                }
                let Pending { entity, reply, lineage, call, .. } = pending;
                self.window.leave(id.entity_type, &entity);
                self.calls.record(call, &entity, Instant::now(), Some(FailureKind::Unknown));
                let end = Err(AskFailure::Unknown { reason: STATE_LOST.to_owned() });
                finished.push(Finished { entity_type: id.entity_type, entity, reply, lineage, end });
            }
        }
    }

    /// Gives a request that was admitted its sequence, and sends it if the leader is known.
    fn start(&mut self, request: NewRequest, admitted_at: Instant, sender: &FrameSender) {
        let call = CountedCall::of(&request);
        let NewRequest {
            entity_type,
            shard,
            entity,
            tag,
            access,
            body,
            reply,
            open,
            deadline,
            timeout,
            is_suspect,
            lineage,
            ..
        } = request;
        let id = self.session_id(entity_type, shard);
        let group = self.group;
        // A session of an earlier origin sends nothing new, so that it ends soon.
        let leader = self.leader.filter(|_| id.origin == self.origin);
        let session = self.session(id);
        let was_idle = session.is_idle();
        let (sent_to, lost) = (None, if is_suspect { LostLeaders::EARLIER } else { LostLeaders::default() });
        let sequence = session.push(Pending {
            entity,
            tag,
            access,
            body,
            lineage,
            reply,
            open,
            deadline,
            admitted_at,
            timeout,
            sent_to,
            lost,
            call,
            is_withdrawn: false,
        });
        let Some(leader) = leader else { return };
        // A session changes its way only without requests in flight, because opening it again would repeat them.
        if was_idle && session.way == Way::Link && sender.way_to(leader.leader.node) == Way::Direct {
            session.way = Way::Direct;
            session.open = None;
        }
        let Some(counter) = session.open else {
            // If other requests are waiting, the last attempt to open the session failed, and the next tick tries
            // again.
            if was_idle {
                reopen(group, id, session, leader, true, sender);
            }
            return;
        };
        let floor = session.floor();
        let way = session.way;
        let Some(pending) = session.last() else { return };
        if !send(group, id, counter, sequence, floor, pending, leader.leader, way, sender) {
            session.open = None;
        }
    }

    fn lose_leader(&mut self, now: Instant) {
        self.leader = None;
        self.losses += 1;
        self.leaderless_since.get_or_insert(now);
        for session in self.sessions.values_mut() {
            session.open = None;
        }
    }

    fn leader_timeout(&self, now: Instant) -> Option<String> {
        let since = self.leaderless_since?;
        (now.duration_since(since) >= self.patience).then(|| {
            let group = self.group;
            format!("group {group} has had no leader for {:.1?}; check that a majority of its nodes runs", now - since)
        })
    }

    /// Returns whether the group may have found a leader in time, although the news has not arrived yet.
    fn awaits_leader(&self, sender: &FrameSender) -> bool {
        self.leaderless_since.is_some_and(|since| sender.transport.awaits_leaders(since + self.patience))
    }

    fn session(&mut self, id: SessionId) -> &mut Session {
        self.sessions.entry(id).or_insert_with(|| Session::beginning_at(self.first_sequence))
    }
}
