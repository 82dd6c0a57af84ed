//! The sessions of routers, and one entry for each open request.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;
use tracing::Span;

use super::in_use::InUse;
use super::intake::{Intake, Verdict};
use super::pauses::SessionPauses;
use super::shares::{SESSIONS_MAX, SessionRoom, SessionUsage};
use super::{Accepted, Answer, CellKey, Opening, Outbox, Place};
use crate::actor::Access;
use crate::base::{Buckets, CollectTree, GroupId, Level, NodeKey, RequestId, SessionId, StableMap};
use crate::entity::EntityTypes;
use crate::entity::protocol::{
    ARRIVED, Call, LARGE_REPLY_BYTES, NO_REQUEST, Outcome, RECEIVED, RegionMessage, RouterMessage,
};
use crate::entity::region::replies::{Charge, Replies};
use crate::entity::region::requests::LARGE_REQUEST_BYTES;
use crate::entity::table::{SessionTable, SharedState};
use crate::ledger::Refusal;
use crate::raft::LeaderId;

/// How often a region looks for sessions that have ended.
const SWEEP_PERIOD: Duration = Duration::from_millis(250);

/// How long new sessions wait while the group is full and no session ends. Routers end theirs within two seconds.
const SESSION_WAIT_MAX: Duration = Duration::from_secs(3);

/// The sessions of an open region.
pub(super) struct Sessions {
    group: GroupId,
    buckets: Buckets,
    leader: LeaderId,
    epoch: u64,
    table: SharedState,
    intakes: StableMap<SessionId, Intake>,
    replies: Arc<Replies>,
    has_room: Weak<Notify>,
    /// The requests that wait because their origin has not received earlier large replies. An origin keeps an empty queue while large
    /// replies to it are on their way.
    behind: StableMap<NodeKey, VecDeque<Accepted>>,
    /// The origins whose routers confirm when a large reply has arrived.
    confirming: BTreeSet<NodeKey>,
    pauses: SessionPauses,
    in_use: InUse,
    /// The origins whose expiry is proposed and not yet applied. They are already refused, because their replies may vanish at any moment.
    expiring: BTreeSet<NodeKey>,
    /// The origins that had at least an equal share of the full group at the last sweep.
    heavy: BTreeSet<NodeKey>,
    /// The bytes by which they alone exceeded the room then, because sessions that exist can grow.
    heavy_excess: usize,
    /// The large replies that have arrived in this turn, or whose records are not committed yet.
    received: BTreeSet<RequestId>,
    next_sweep: Option<Instant>,
    /// Whether the next sweep drops the ended sessions even if they are few.
    is_sweep_ordered: bool,
    /// Since when the group is full, and no session has ended.
    full_since: Option<Instant>,
    /// Whether that has lasted so long that new sessions no longer wait.
    stays_full: bool,
}

/// The effect of a frame on the entities.
pub(super) enum Admitted {
    Request(Accepted),
    /// The caller of a cell's delivery has given up.
    GivenUp(CellKey, u64),
}

impl Sessions {
    pub(super) fn new(opening: &Opening) -> Self {
        let Opening { group, buckets, leader, epoch, .. } = *opening;
        let (table, replies, has_room) = (opening.table.clone(), opening.replies.clone(), opening.has_room.clone());
        let (intakes, behind, confirming) = Default::default();
        Self {
            group,
            buckets,
            leader,
            epoch,
            table,
            intakes,
            pauses: SessionPauses::new(replies.clone(), has_room.clone()),
            replies,
            has_room,
            behind,
            confirming,
            in_use: InUse::default(),
            expiring: BTreeSet::new(),
            heavy: BTreeSet::new(),
            heavy_excess: 0,
            received: BTreeSet::new(),
            next_sweep: None,
            is_sweep_ordered: false,
            stays_full: false,
            full_since: None,
        }
    }

    /// Handles a frame of a router.
    pub(super) fn frame(
        &mut self,
        from: NodeKey,
        frame: RegionMessage,
        types: &EntityTypes,
        out: &mut Outbox,
    ) -> Option<Admitted> {
        let RegionMessage { session, counter, mut what, .. } = frame;
        if let Call::Request(request) = &what
            && !self.buckets.has_entity(session.entity_type, request.entity.as_str())
        {
            // Its router learns of the split, and sends it to the child. A refusal would be false if it was applied before the split.
            what = Call::Skip { sequence: request.sequence };
        }
        let (verdict, intake, request) = match (what, self.intakes.get_mut(&session)) {
            (Call::Skip { sequence }, _) if counter == ARRIVED => return self.arrived(RequestId { session, sequence }),
            (Call::Skip { sequence }, _) if counter == RECEIVED => {
                self.received.insert(RequestId { session, sequence });
                return None;
            }
            (Call::Open { leader, epoch, first, fresh }, _) => {
                if (leader, epoch) == (self.leader, self.epoch) {
                    self.open(from, session, (counter, first, fresh), out);
                }
                return None;
            }
            (Call::InUse { leader, epoch, sessions }, _) => {
                // A report to an earlier region says nothing about the requests that were sent since.
                if (leader, epoch) == (self.leader, self.epoch) {
                    self.note_in_use(session.origin, counter, sessions);
                }
                return None;
            }
            (what, None) => {
                out.entry(from).or_default().push(self.not_open(session, counter, &what, types));
                return None;
            }
            (Call::Skip { sequence }, Some(intake)) => (intake.skip(counter, sequence), intake, None),
            (Call::Request(it), Some(intake)) => (intake.request(counter, it.sequence, it.floor), intake, Some(it)),
        };
        if verdict == Verdict::Gap {
            out.entry(from).or_default().push(RouterMessage::Reopen { session, counter: intake.counter() });
        }
        let request = request.filter(|_| matches!(verdict, Verdict::Run | Verdict::Recall))?;
        // A request of this node is in its memory anyway. The ask of a handler must not wait for room that the handler has.
        if request.body.len() >= LARGE_REQUEST_BYTES
            && from != self.leader.node
            && request.lineage.callers().is_empty()
            && !self.pauses.admit(session, intake, request.sequence, request.body.len())
        {
            return None;
        }
        intake.started(request.sequence, request.tag);
        if request.offers_witness {
            intake.entry(request.sequence)?.offers_witness = true;
        }
        if let Some(span) = request.lineage.span() {
            intake.entry(request.sequence)?.spans = Some(Box::new((Span::none(), span.clone())));
        }
        let accepted = Accepted { session, request };
        if self.has_to_wait(&accepted) {
            self.behind.entry(session.origin).or_default().push_back(accepted);
            return None;
        }
        if verdict == Verdict::Recall { self.recall(accepted, types, out) } else { Some(accepted) }
            .map(Admitted::Request)
    }

    fn open(&mut self, from: NodeKey, session: SessionId, (counter, first, fresh): (u64, u64, u64), out: &mut Outbox) {
        if from == self.leader.node {
            self.replies.set_own_origin(session.origin);
        }
        if let Some(intake) = self.intakes.get_mut(&session) {
            intake.reopen(from, counter, first, fresh);
        } else if self.refuses_origin(session.origin) {
            let outcome = Outcome::Refused(Refusal::other(""));
            let refusal = RouterMessage::Answer { session, counter, sequence: NO_REQUEST, outcome };
            out.entry(from).or_default().extend([RouterMessage::Expired { origin: session.origin }, refusal]);
        } else if self.in_use.is_late(session.origin, counter) {
            // The session may be forgotten, so its requests would run again. A router that still has it opens it again.
        } else if self.has_room_for(session) {
            self.intakes.insert(session, Intake::open(from, counter, first, fresh));
        }
    }

    fn note_in_use(&mut self, origin: NodeKey, counter: u64, mut sessions: Vec<(u32, u32)>) {
        let state = self.table.lock();
        // Only the sessions that the group has are kept, so its limit bounds the reports too.
        sessions.retain(|&(entity_type, shard)| {
            let session = SessionId { origin, entity_type, shard };
            self.intakes.contains_key(&session) || state.sessions().has(session)
        });
        self.in_use.report(origin, counter, sessions, SESSIONS_MAX);
    }

    #[inline]
    pub(super) fn has_received_replies(&self) -> bool {
        !self.received.is_empty()
    }

    /// Returns the requests whose replies the table may drop now.
    pub(super) fn take_received(&mut self, types: &EntityTypes) -> Vec<RequestId> {
        // An early answer arrives before its record is committed.
        let (open, mut committed): (Vec<_>, Vec<_>) = self.received.iter().partition(|id| self.is_open(**id));
        self.received = open.into_iter().collect_tree();

        let state = self.table.lock();
        // A few replies are not worth a log entry.
        let is_crowded = self.room().is_crowded(SessionUsage { sessions: 0, bytes: state.sessions().bytes() });
        let may_drop = is_crowded && types.level().load(Ordering::Relaxed) >= Level::DROPPED_REPLIES;
        committed.retain(|id| may_drop && state.sessions().recorded(*id).is_some());
        committed
    }

    pub(super) fn order_sweep(&mut self) {
        self.is_sweep_ordered = true;
    }

    /// Returns whether it is time to [`sweep`](Self::sweep).
    #[inline]
    pub(super) fn is_sweep_due(&self, now: Instant) -> bool {
        self.next_sweep.is_none_or(|at| now >= at)
    }

    /// Drops the sessions that have ended, if there are many. Returns the last recorded request of each that the table has to drop.
    pub(super) fn sweep(&mut self, now: Instant, types: &EntityTypes) -> Vec<RequestId> {
        self.next_sweep = Some(now + SWEEP_PERIOD);
        self.pauses.sweep();

        let state = self.table.lock();
        let table: &SessionTable = state.sessions();
        let open = self.intakes.len();
        let usage = self.usage(table);
        let room = self.room();
        self.expiring.retain(|origin| !table.is_expired(*origin));
        let origins = if room.is_full(usage) { self.usage_by_origin(table) } else { StableMap::default() };
        self.heavy = room.heavy_origins(usage, &origins);
        self.heavy_excess = room.excess(self.heavy.iter().map(|origin| origins[origin].bytes).sum());

        let mut ended = Vec::new();
        let is_ordered = std::mem::take(&mut self.is_sweep_ordered);
        if (room.is_crowded(usage) || is_ordered) && types.level().load(Ordering::Relaxed) >= Level::SESSION_ENDS {
            // A request that its caller has given up may still run, and be recorded.
            self.intakes.retain(|session, intake| {
                !intake.entries().is_empty() || !self.in_use.has_ended(*session, intake.counter())
            });
            let has_ended = |session| !self.intakes.contains_key(&session) && self.in_use.has_ended(session, 0);
            ended.extend(table.last_requests().filter(|id| has_ended(id.session)));
        }

        if room.is_full(usage) && ended.is_empty() && self.intakes.len() == open {
            self.full_since.get_or_insert(now);
        } else {
            self.full_since = None;
        }
        self.stays_full = self.full_since.is_some_and(|since| now >= since + SESSION_WAIT_MAX);
        ended
    }

    fn room(&self) -> SessionRoom {
        SessionRoom::within(self.replies.memory_limit())
    }

    fn usage(&self, table: &SessionTable) -> SessionUsage {
        SessionUsage { sessions: self.intakes.len().max(table.len()), bytes: table.bytes() }
    }

    fn usage_by_origin(&self, table: &SessionTable) -> StableMap<NodeKey, SessionUsage> {
        let mut origins = StableMap::<NodeKey, SessionUsage>::default();
        let only_open = self.intakes.keys().filter(|session| !table.has(**session)).map(|session| (*session, 0));
        for (session, bytes) in table.sizes().chain(only_open) {
            let usage = origins.entry(session.origin).or_default();
            usage.sessions += 1;
            usage.bytes += bytes;
        }
        origins
    }

    /// Returns whether the group keeps so much that it may have to [evict](Self::origins_to_evict) origins.
    pub(super) fn is_crowded(&self) -> bool {
        self.room().is_crowded(self.usage(self.table.lock().sessions()))
    }

    /// Returns the origins that are gone, and keep too much to wait for their usual expiry. `absence` says how long an origin has belonged
    /// to no live node.
    pub(super) fn origins_to_evict(
        &self,
        absence: &dyn Fn(NodeKey) -> Duration,
        is_linked: &dyn Fn(NodeKey) -> bool,
    ) -> Vec<NodeKey> {
        let state = self.table.lock();
        let delay = self.room().eviction_delay(self.usage(state.sessions()));
        let mut gone = self.usage_by_origin(state.sessions());
        drop(state);
        gone.retain(|origin, _| absence(*origin) >= delay);

        for (session, intake) in &self.intakes {
            // The table would refuse the record of a running request. And a client is connected before its node has announced it.
            let is_present =
                || !intake.entries().is_empty() || intake.peer == self.leader.node || is_linked(intake.peer);
            if gone.contains_key(&session.origin) && is_present() {
                gone.remove(&session.origin);
            }
        }

        self.room().evictions(gone.into_iter().collect())
    }

    /// Returns whether a session has waited for room in vain.
    fn is_refused(&self, session: SessionId) -> bool {
        // A refusal says that nothing was applied. The replies of an expired origin are gone, so that is not known.
        self.stays_full && !self.has_room_for(session) && !self.refuses_origin(session.origin)
    }

    /// Returns whether the group knows a session, or has room for another one and its replies.
    fn has_room_for(&self, session: SessionId) -> bool {
        let state = self.table.lock();
        let table: &SessionTable = state.sessions();
        let usage = self.usage(table);
        let room = self.room();
        let has_reserve =
            room.has_reserve(SessionUsage { bytes: usage.bytes.saturating_sub(self.heavy_excess), ..usage });
        // Only the callers that have filled the group wait for room.
        table.has(session) || !room.is_full(usage) || (has_reserve && !self.heavy.contains(&session.origin))
    }

    /// Returns the response to a frame whose session is not open. The router may open the session, unless the group stays full.
    fn not_open(&self, session: SessionId, counter: u64, what: &Call, types: &EntityTypes) -> RouterMessage {
        match what {
            Call::Request(request) if self.is_refused(session) => {
                let group = self.group;
                let reason = format!(
                    "group {group} keeps too many replies for its callers; use smaller replies, fewer shards or fewer callers"
                );
                let outcome = Outcome::Refused(Refusal::Other(reason));
                let outcome = if types.is_external(session.entity_type) { outcome.in_doubt() } else { outcome };
                RouterMessage::Answer { session, counter, sequence: request.sequence, outcome }
            }
            _ => RouterMessage::Reopen { session, counter },
        }
    }

    /// Answers a request that may have been answered before, or returns it if it has no recorded answer.
    fn recall(&mut self, accepted: Accepted, types: &EntityTypes, out: &mut Outbox) -> Option<Accepted> {
        let id = accepted.id();
        let recorded = self.table.lock().sessions().recorded(id).map(Outcome::from);
        if let Some(outcome) = recorded {
            self.finish(id, outcome, out);
            return None;
        }
        // The table does not know the requests to external entities. An earlier leader may have saved the change of this request, or may
        // still save it.
        if accepted.request.access == Access::Write
            && types.is_external(id.session.entity_type)
            && let Some(intake) = self.intakes.get_mut(&id.session).filter(|intake| intake.is_inherited(id.sequence))
        {
            intake.set_doubtful(id.sequence);
        }
        Some(accepted)
    }

    /// Returns whether too many large replies are on their way to the origin of a request, or an earlier one to its entity waits.
    fn has_to_wait(&self, Accepted { session, request }: &Accepted) -> bool {
        if !self.replies.any() {
            return false;
        }
        let queue = self.behind.get(&session.origin);
        let same = |it: &Accepted| it.session.entity_type == session.entity_type && it.request.entity == request.entity;
        queue.is_some_and(|queue| queue.iter().any(same))
            || self.replies.has_to_wait(session.origin, (session.entity_type, request.tag), queue.is_some())
    }

    /// Returns the waiting requests for whose replies there is room now.
    pub(super) fn admit(&mut self, types: &EntityTypes, out: &mut Outbox) -> Vec<Accepted> {
        self.pauses.resume(&self.intakes, out);

        let mut admitted = Vec::new();
        if self.behind.is_empty() {
            return admitted;
        }
        for (origin, queue) in &mut self.behind {
            while let Some(Accepted { session, request }) = queue.front() {
                match self.intakes.get_mut(session) {
                    Some(intake) if !intake.is_given_up(request.sequence) => {
                        let message = (session.entity_type, request.tag);
                        let Some(reply) = self.replies.reserve(*origin, message, self.has_room.clone()) else { break };
                        intake.track_reply(request.sequence, reply);
                        admitted.extend(queue.pop_front());
                    }
                    intake => {
                        intake.into_iter().for_each(|intake| intake.answered(request.sequence));
                        queue.pop_front();
                    }
                }
            }
        }
        self.behind.retain(|origin, queue| !queue.is_empty() || self.replies.bytes(*origin) > 0);
        admitted.into_iter().filter_map(|accepted| self.recall(accepted, types, out)).collect()
    }

    /// Handles a router's confirmation that an answer has arrived, or is no longer needed.
    fn arrived(&mut self, id: RequestId) -> Option<Admitted> {
        if id.sequence == NO_REQUEST {
            self.confirming.insert(id.session.origin);
        }
        let intake = self.intakes.get_mut(&id.session)?;
        let Some(entry) = intake.entry(id.sequence) else {
            intake.drop_reply(id.sequence);
            return None;
        };
        entry.is_given_up = true;
        match entry.place {
            Place::Cell(cell, delivery) => return Some(Admitted::GivenUp(cell, delivery)),
            Place::Admission => {
                intake.answered(id.sequence);
                self.behind.get_mut(&id.session.origin)?.retain(|accepted| accepted.id() != id);
            }
            // An early answer is not sent again when its record is committed, so no later confirmation would free its room.
            Place::Completion => intake.drop_reply(id.sequence),
            Place::Queue | Place::Scans => {}
        }
        None
    }

    /// Records where a request is. Returns whether its caller has given it up.
    pub(super) fn place(&mut self, id: RequestId, place: Place) -> bool {
        let entry = self.intakes.get_mut(&id.session).and_then(|intake| intake.entry(id.sequence));
        entry.is_some_and(|entry| {
            entry.place = place;
            entry.is_given_up
        })
    }

    /// Records that the handler of a request has ended, and counts its reply. Returns the floor and the counter of the session.
    pub(super) fn handled(&mut self, id: RequestId, reply: Option<Charge>) -> Option<(u64, u64)> {
        let intake = self.intakes.get_mut(&id.session)?;
        let entry = intake.entry(id.sequence)?;
        entry.place = Place::Completion;
        if let Some((commit, request)) = entry.spans.as_deref_mut() {
            *commit = tracing::info_span!(target: "casty::request", parent: &*request, "commit");
        }
        let message = (id.session.entity_type, entry.tag);
        if reply.is_some() || intake.tracks_reply(id.sequence) {
            self.replies.learn(message, reply.as_ref().map_or(0, Charge::bytes));
            intake.drop_reply(id.sequence);
            reply.into_iter().for_each(|reply| intake.track_reply(id.sequence, reply));
        }
        Some((intake.floor(), intake.counter()))
    }

    /// Ends a request. If it may have been applied although this leader refuses it, the caller gets [`Outcome::Unknown`] instead.
    pub(super) fn finish(&mut self, id: RequestId, outcome: Outcome, out: &mut Outbox) {
        self.complete(Answer { id, outcome, sent_in: None }, out);
    }

    /// Ends a request, like [`finish`](Self::finish). An answer that the present opening already has is not sent again.
    pub(super) fn complete(&mut self, Answer { id, outcome, sent_in }: Answer, out: &mut Outbox) {
        let Some(intake) = self.intakes.get_mut(&id.session) else { return };
        intake.answered(id.sequence);
        if sent_in == Some(intake.counter()) {
            return;
        }
        let outcome = if intake.is_doubtful(id.sequence) { outcome.in_doubt() } else { outcome };
        if matches!(outcome, Outcome::Unknown(_)) {
            // The answer may be lost. The request then arrives again, and is still in doubt.
            intake.set_doubtful(id.sequence);
        }
        self.answer(id, outcome, out);
    }

    /// Sends an answer to the peer that opened the session last. A large one counts until the router confirms it, unless it goes to this
    /// node or to a router that confirms nothing.
    pub(super) fn answer(&mut self, id: RequestId, outcome: Outcome, out: &mut Outbox) {
        let Some(intake) = self.intakes.get_mut(&id.session) else { return };
        let RequestId { session, sequence } = id;
        let is_confirmed = || intake.peer != self.leader.node && self.confirming.contains(&session.origin);
        match &outcome {
            Outcome::Value(reply) | Outcome::Unconfirmed { value: reply, .. }
                if reply.len() >= LARGE_REPLY_BYTES && is_confirmed() =>
            {
                if !intake.tracks_reply(sequence) {
                    intake.track_reply(sequence, self.replies.charge(session.origin, reply.len()));
                }
            }
            _ => intake.drop_reply(sequence),
        }
        let counter = intake.counter();
        out.entry(intake.peer).or_default().push(RouterMessage::Answer { session, counter, sequence, outcome });
    }

    /// Ends a request that was neither applied nor answered. Its router sends it again, and all later ones of the session after it.
    pub(super) fn resend(&mut self, RequestId { session, sequence }: RequestId, out: &mut Outbox) {
        let Some(intake) = self.intakes.get_mut(&session) else { return };
        intake.answered(sequence);
        intake.drop_reply(sequence);
        if !intake.is_interrupted() {
            intake.interrupt();
            out.entry(intake.peer).or_default().push(RouterMessage::Reopen { session, counter: intake.counter() });
        }
    }

    /// Has a request sent again for whose reply there is no room. It then waits in the queue of its origin.
    pub(super) fn postpone(&mut self, id: RequestId, dropped: Option<Charge>, out: &mut Outbox) {
        if let Some(reply) = dropped
            && let Some(entry) = self.intakes.get_mut(&id.session).and_then(|intake| intake.entry(id.sequence))
        {
            // Otherwise the request might not wait, and its reply would be dropped again.
            self.replies.learn((id.session.entity_type, entry.tag), reply.bytes());
        }
        self.behind.entry(id.session.origin).or_default();
        self.resend(id, out);
    }

    /// Returns whether a request that has waited may run. If an earlier one of its session is sent again, this one has to follow it.
    pub(super) fn resumes(&mut self, id: RequestId, out: &mut Outbox) -> bool {
        let Some(intake) = self.intakes.get(&id.session) else { return false };
        if intake.is_interrupted() {
            self.resend(id, out);
            return false;
        }

        // It was admitted before the large replies to its origin were known. A write cannot be postponed once a cell has it.
        if self.replies.is_full(id.session.origin) && !intake.tracks_reply(id.sequence) {
            self.postpone(id, None, out);
            return false;
        }
        true
    }

    /// Tells the sender of a request that its handler holds a thread.
    pub(super) fn report_held_thread(&self, RequestId { session, sequence }: RequestId, out: &mut Outbox) {
        if let Some(intake) = self.intakes.get(&session) {
            out.entry(intake.peer).or_default().push(RouterMessage::HoldsThread {
                session,
                sequence,
                leader: self.leader,
            });
        }
    }

    /// Handles a broken link. Answers may be lost, so their replies no longer count. The router sends the waiting requests again.
    pub(super) fn peer_lost(&mut self, peer: NodeKey) {
        self.intakes.values_mut().filter(|intake| intake.peer == peer).for_each(Intake::drop_sent_replies);
        for queue in self.behind.values_mut() {
            queue.retain(|Accepted { session, request }| {
                let lost = self.intakes.get_mut(session).filter(|intake| intake.peer == peer);
                lost.map(|intake| intake.answered(request.sequence)).is_none()
            });
        }
    }

    /// Handles a message that was dropped before it left.
    pub(super) fn dropped(&mut self, message: &RouterMessage) {
        if let RouterMessage::Answer { session, sequence, .. } = message
            && let Some(intake) = self.intakes.get_mut(session)
        {
            intake.drop_reply(*sequence);
        }
    }

    /// Drops the sessions of this origin.
    pub(super) fn expire(&mut self, origin: NodeKey) {
        self.intakes.retain(|session, _| session.origin != origin);
        self.confirming.remove(&origin);
        self.in_use.forget(origin);
        self.expiring.insert(origin);
        // There is room soon, so new sessions keep waiting.
        self.full_since = None;
    }

    fn refuses_origin(&self, origin: NodeKey) -> bool {
        self.expiring.contains(&origin) || self.is_expired(origin)
    }

    /// Returns whether the group refuses an origin under all later leaders too.
    pub(super) fn is_expired(&self, origin: NodeKey) -> bool {
        self.table.lock().sessions().is_expired(origin)
    }

    /// Returns the origins of which the table or the region keeps something. One that only reads has no recorded replies.
    pub(super) fn origins(&self) -> BTreeSet<NodeKey> {
        let mut origins = self.table.lock().sessions().origins();
        origins.extend(self.intakes.keys().map(|session| session.origin));
        origins.extend(self.in_use.origins());
        // If the proposal of an expiry has failed, it is repeated.
        origins.extend(&self.expiring);
        origins
    }

    /// Returns the sequence below which the router of an open session asks for no answer any more.
    pub(super) fn floor(&self, session: SessionId) -> Option<u64> {
        self.intakes.get(&session).map(Intake::floor)
    }

    /// Returns the peer that gets the answers of a session.
    pub(super) fn peer(&self, session: SessionId) -> NodeKey {
        self.intakes.get(&session).map_or(session.origin, |intake| intake.peer)
    }

    /// Returns the peer that gets the answer to an open request, if it has offered to confirm the leadership itself.
    pub(super) fn witness(&self, id: RequestId) -> Option<NodeKey> {
        let intake = self.intakes.get(&id.session)?;
        intake.entries().get(id.sequence)?.offers_witness.then_some(intake.peer)
    }

    pub(super) fn is_open(&self, id: RequestId) -> bool {
        self.intakes.get(&id.session).is_some_and(|intake| intake.entries().get(id.sequence).is_some())
    }

    /// Iterates over the requests that a cell has.
    pub(super) fn in_cell(&self, key: CellKey) -> impl Iterator<Item = RequestId> {
        self.requests()
            .filter(move |(_, place, _)| matches!(place, Place::Cell(of, _) if *of == key))
            .map(|(id, ..)| id)
    }

    /// Returns the tag of the oldest request that a cell has.
    pub(super) fn first_in_cell(&self, key: CellKey) -> Option<u32> {
        let entries = self.intakes.values().flat_map(|intake| intake.entries().iter());
        let delivered = entries.filter_map(|(_, entry)| match entry.place {
            Place::Cell(of, delivery) if of == key => Some((delivery, entry.tag)),
            _ => None,
        });
        delivered.min().map(|(_, tag)| tag)
    }

    /// Iterates over the open requests with their places, and whether their callers have given them up.
    pub(super) fn requests(&self) -> impl Iterator<Item = (RequestId, Place, bool)> {
        self.intakes.iter().flat_map(|(&session, intake)| {
            intake
                .entries()
                .iter()
                .map(move |(sequence, it)| (RequestId { session, sequence }, it.place, it.is_given_up))
        })
    }

    /// Iterates over the requests that wait behind large replies.
    #[cfg(any(test, feature = "sim-core"))]
    pub(super) fn waiting(&self) -> impl Iterator<Item = RequestId> {
        self.behind.values().flatten().map(Accepted::id)
    }
}
