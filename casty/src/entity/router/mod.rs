//! Routes requests out of this node. The router finds the leader of an entity's group, bounds the requests in flight,
//! and sends requests again that a lost leader did not answer.

mod arrivals;
mod calls;
mod client_calls;
mod family;
mod group_queue;
mod request;
mod scan_routes;
mod sender;
mod session;
#[cfg(test)]
mod tests;
mod window;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::Waker;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use self::arrivals::{needs_confirmation, release_record};
use self::calls::CountedCall;
pub(crate) use self::calls::{CallCount, Calls, FailureKind, LOOK_UP_NAME, LOOK_UP_TAG};
use self::client_calls::ClientCalls;
pub(crate) use self::client_calls::SentCalls;
use self::family::Family;
use self::group_queue::{GroupQueue, STATE_LOST};
pub(super) use self::request::{Finished, NewRequest, Submit};
use self::scan_routes::ScanRoutes;
use self::sender::FrameSender;
use super::api::subscribe::Feeds;
use super::meters::RequestMeters;
use super::open_sends::{OpenSends, RELEASED};
use super::protocol::{Announcement, Leading, Outcome, RegionMessage, RouterMessage};
use super::tracer::record_failure;
use super::{FrameTransport, Regions, Tracer};
use crate::actor::{AskFailure, DeadReason, Env};
use crate::base::{Buckets, EntityId, GroupId, Home, NodeKey, stable_hash_parts};
use crate::raft::LeaderId;

/// How often the router checks deadlines and silent leaders while requests are in flight.
const TICK: Duration = Duration::from_millis(10);

/// How often the router ends the sessions that are not used.
const UNUSED_PERIOD: Duration = Duration::from_secs(1);

/// A router is cut off when it has known no leader of any group for this time. The groups expire its origin after twice as long.
const CUT_OFF_AFTER: Duration = Duration::from_secs(30);

/// The limits of a router.
#[derive(Clone, Debug)]
pub(crate) struct RouterSettings {
    /// The most requests in flight to one group. One entity may have at most an eighth of them.
    pub(crate) window: usize,
    /// In simulations: a lower limit of the posts that wait in a group.
    pub(crate) outbox_posts: Option<usize>,
    /// How long a group may be without a leader before its requests fail.
    pub(crate) patience: Duration,
    /// The deadline of requests that do not set one.
    pub(crate) ask_timeout: Duration,
    /// The number of the first origin of this process. Other processes of the same incarnation of the node use other
    /// numbers, even if its folder was reverted.
    pub(crate) first_number: u64,
    pub(crate) tracer: Option<Tracer>,
}

impl Default for RouterSettings {
    fn default() -> Self {
        Self {
            window: 2048,
            outbox_posts: None,
            patience: Duration::from_secs(2),
            ask_timeout: Duration::from_secs(5),
            first_number: 0,
            tracer: None,
        }
    }
}

impl RouterSettings {
    /// Returns the patience that outlasts two elections, each of which begins after this silence at the latest.
    pub(crate) fn patience_with(election_timeout: Duration) -> Duration {
        Self::default().patience.max(election_timeout.saturating_mul(3))
    }
}

/// Routes the requests of this node to the groups of the cluster.
pub(crate) struct Router {
    pub(super) settings: RouterSettings,
    me: NodeKey,
    /// The requests to the groups of each family, after those to the meta group; empty until the cluster is known.
    families: OnceLock<Vec<Family>>,
    /// The [origin](super::Origins) of this node's requests.
    origin: AtomicU64,
    /// The number of the current origin. Each origin of this incarnation of the node has its own number. The lock is held
    /// while the origin is renewed.
    origin_number: Mutex<u64>,
    /// Why the router no longer accepts requests.
    closed: OnceLock<String>,
    /// Why the router accepts only the requests of entities' handlers.
    closing: OnceLock<String>,
    open_sends: Arc<OpenSends>,
    env: Arc<Env>,
    /// Notified when a group gets another leader, or loses its leader.
    leaders: watch::Sender<()>,
    /// Notified when there is work for [`run`](Self::run).
    busy: Notify,
    sender: Arc<FrameSender>,
    pub(super) feeds: Feeds,
    pub(super) scan_routes: ScanRoutes,
    client_calls: Mutex<ClientCalls>,
    look_ups: Mutex<Calls>,
}

/// A group, as a router knows it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KnownGroup {
    pub(crate) group: GroupId,
    pub(crate) buckets: Buckets,
    /// The leader, if its region is open.
    pub(crate) leader: Option<Leading>,
    /// The term and the epoch of the newest announcement.
    pub(crate) newest: (u64, u64),
}

/// Returns the origin with this number of a node's incarnation. The first origin is the key of the incarnation itself.
fn origin(me: NodeKey, number: u64) -> NodeKey {
    if number == 0 {
        return me;
    }
    NodeKey(stable_hash_parts(&[&me.0.to_le_bytes(), &number.to_le_bytes()]))
}

impl Router {
    /// Creates a router that does not know the groups of the cluster yet.
    pub(crate) fn new(
        me: NodeKey,
        transport: Arc<dyn FrameTransport>,
        regions: Arc<Regions>,
        settings: RouterSettings,
        env: Arc<Env>,
    ) -> Arc<Self> {
        let meters = RequestMeters::new(env.system());
        let sender = Arc::new(FrameSender::new(me, transport, regions, meters, settings.tracer.clone()));
        let (families, busy) = (OnceLock::new(), Notify::new());
        let origin_number = settings.first_number;
        let (origin, origin_number, closed) =
            (AtomicU64::new(origin(me, origin_number).0), Mutex::new(origin_number), OnceLock::new());
        let leaders = watch::Sender::new(());
        let (closing, open_sends) = Default::default();
        let feeds = Feeds::counting_from(settings.first_number);
        Arc::new(Self {
            scan_routes: ScanRoutes::default(),
            settings,
            me,
            families,
            origin,
            origin_number,
            closed,
            closing,
            open_sends,
            env,
            leaders,
            busy,
            sender,
            feeds,
            client_calls: Mutex::default(),
            look_ups: Mutex::default(),
        })
    }

    /// Prepares the metrics and the spans of requests to an entity type. The requests themselves have only the tag of its name.
    pub(super) fn register_type(&self, name: &str) {
        self.sender.meters.register(name);
        self.settings.tracer.iter().for_each(|tracer| tracer.register_type(name));
    }

    /// Continues the trace of a request that has arrived for a region of this node.
    #[inline]
    pub(crate) fn trace(&self, frame: &mut RegionMessage) {
        self.sender.trace(frame);
    }

    /// Returns how many requests were sent once more, and how many have ended with an unknown outcome.
    pub(crate) fn troubles(&self) -> (u64, u64) {
        self.sender.meters.totals()
    }

    /// Returns the calls of the clients that are connected to this node.
    pub(crate) fn client_calls(&self) -> MutexGuard<'_, ClientCalls> {
        self.client_calls.lock()
    }

    /// Counts a look-up in an index of a type, which has just been answered or has failed.
    pub(super) fn count_look_up(&self, entity_type: u32, began: Instant, has_failed: bool) {
        let failure = has_failed.then_some(FailureKind::Unavailable);
        self.look_ups.lock().count(CountedCall::look_up(entity_type, began), Instant::now(), failure);
    }

    /// Takes the counts of the calls that have ended since this was last called, including those of clients.
    pub(crate) fn take_calls(&self) -> Calls {
        let mut calls = self.client_calls().take();
        calls.add(std::mem::take(&mut self.look_ups.lock()));
        self.each(&mut |queue| calls.add(std::mem::take(&mut queue.calls)));
        calls
    }

    /// Sets the number of data groups at the founding. Until then, all requests are refused.
    pub(crate) fn set_families(&self, families: u16) {
        let family =
            |group| Family::new(GroupQueue::new(GroupId(group), self.origin(), &self.settings, Instant::now()));
        self.families.get_or_init(|| (0..=families).map(family).collect());
    }

    /// Returns how long a group may be without a leader before its requests fail.
    pub(crate) fn patience(&self) -> Duration {
        self.queue(GroupId::META).map_or(self.settings.patience, |queue| queue.patience)
    }

    /// Returns whether a group has had no leader for this long, and a request has needed one since.
    pub(crate) fn has_missed_leader_for(&self, time: Duration) -> bool {
        let mut has_missed = false;
        self.each(&mut |queue| has_missed |= queue.has_missed_leader_for(time));
        has_missed
    }

    /// Sets the patience of a client to that of its node. The groups must be known.
    pub(crate) fn set_patience(&self, patience: Duration) {
        self.each(&mut |queue| queue.patience = patience);
    }

    /// Returns the number of data groups at the founding, or `None` until the cluster is known.
    pub(crate) fn families(&self) -> Option<u16> {
        self.families.get().map(|families| (families.len() - 1) as u16)
    }

    /// Returns the meta group and the data groups, by family and bucket.
    pub(crate) fn groups(&self) -> Vec<KnownGroup> {
        (0..=self.families().unwrap_or(0)).flat_map(|family| self.groups_of(GroupId(family))).collect()
    }

    /// Returns the groups of a family, in the order of their buckets.
    pub(crate) fn groups_of(&self, family: GroupId) -> Vec<KnownGroup> {
        let mut groups = Vec::new();
        let mut add = |it: &mut GroupQueue| {
            groups.push(KnownGroup {
                group: it.group(),
                buckets: it.buckets(),
                leader: it.leader(),
                newest: it.newest(),
            });
        };
        self.family(family).into_iter().for_each(|family| family.each(&mut add));
        groups
    }

    /// Returns the group of an entity, as far as this node knows.
    pub(crate) fn group_of(&self, home: Home) -> GroupId {
        self.owner(home).map_or(home.family, |queue| queue.group())
    }

    /// Returns the environment that all references of this node's actor system share.
    pub(super) fn env(&self) -> &Env {
        &self.env
    }

    /// Returns the level of the cluster, as far as this process knows.
    pub(super) fn level(&self) -> u16 {
        self.sender.transport.level()
    }

    /// Like [`level`](Self::level), but also while a client has no connection.
    pub(super) fn reached_level(&self) -> u16 {
        self.sender.transport.reached_level()
    }

    /// Returns whether this node has learned that another one leads a group.
    pub(super) fn is_led_elsewhere(&self, group: GroupId) -> bool {
        self.leader(group).is_some_and(|leading| leading.leader.node != self.me)
    }

    /// Returns the origin under which requests leave.
    pub(crate) fn origin(&self) -> NodeKey {
        NodeKey(self.origin.load(Ordering::Acquire))
    }

    /// Returns the leader of a group if its region is open, as far as this node knows.
    pub(crate) fn leader(&self, group: GroupId) -> Option<Leading> {
        self.queue(group).and_then(|queue| queue.leader())
    }

    /// Returns the leader of an entity's group if its region is open, as far as this node knows.
    pub(crate) fn leader_at(&self, home: Home) -> Option<Leading> {
        self.owner(home).and_then(|queue| queue.leader())
    }

    /// Returns a value that changes with that leader, and whenever its messages may have been lost.
    pub(super) fn contact_at(&self, home: Home) -> Option<(Leading, u64)> {
        self.owner(home).and_then(|queue| Some((queue.leader()?, queue.losses)))
    }

    /// Returns a receiver that changes when a group splits, gets another leader, or loses its leader.
    pub(crate) fn watch_leaders(&self) -> watch::Receiver<()> {
        self.leaders.subscribe()
    }

    /// Accepts a request, or queues it until the window has room.
    pub(super) fn submit(&self, home: Home, request: NewRequest, waker: Option<&Waker>) -> Submit {
        let is_of_handler = || request.nested || RELEASED.try_with(|_| ()).is_ok();
        if let Some(why) = self.closed.get().or_else(|| self.closing.get().filter(|_| !is_of_handler())) {
            return Submit::Unavailable(request, why.clone());
        }
        let Some(mut queue) = self.owner(home) else {
            return Submit::Unavailable(request, "this node has not joined a cluster yet".to_owned());
        };
        let submit = queue.submit(request, waker, &self.sender);
        drop(queue);
        if matches!(submit, Submit::Waiting(_)) {
            let _ = RELEASED.try_with(|waits| waits.set(true));
        }
        self.busy.notify_one();
        submit
    }

    /// Returns `true` once a queued request was accepted. Until then `waker` replaces its waker.
    pub(super) fn poll_ticket(&self, home: Home, ticket: u64, waker: &Waker) -> bool {
        self.owner(home).is_none_or(|mut queue| queue.window.poll(ticket, waker))
    }

    /// Removes a request that is still queued. Returns `true` if it will never be sent.
    pub(super) fn cancel(&self, home: Home, ticket: u64, entity: &EntityId) -> bool {
        self.owner(home).is_some_and(|mut queue| queue.cancel(ticket, entity))
    }

    /// Handles the messages of a group's region on `from`.
    pub(crate) fn receive(&self, from: NodeKey, group: GroupId, messages: Vec<RouterMessage>) {
        let (now, mut finished, mut arrived) = (Instant::now(), Vec::with_capacity(messages.len()), Vec::new());
        let (mut expired, mut changed) = (None, false);
        if let Some(mut queue) = self.queue(group) {
            let before = queue.leader();
            for message in messages {
                match message {
                    RouterMessage::Answer {
                        session,
                        sequence,
                        outcome: ref outcome @ Outcome::Unconfirmed { term, .. },
                        ..
                    } => {
                        queue.reject_reply(
                            session,
                            sequence,
                            LeaderId { term, node: from },
                            needs_confirmation(outcome),
                        );
                        self.busy.notify_one();
                    }
                    RouterMessage::Answer { session, counter, sequence, outcome } => {
                        let is_large = needs_confirmation(&outcome);
                        // A request that was given up may have been a write too.
                        let may_be_recorded = is_large && !queue.is_open_read(session, sequence);
                        if is_large && from != self.me {
                            arrived.push((session, sequence));
                        }
                        queue.answer(session, counter, sequence, outcome, now, &mut finished);
                        if may_be_recorded {
                            release_record(from, group, session, sequence, &self.sender);
                        }
                    }
                    RouterMessage::Reopen { session, counter } => {
                        queue.session_closed(session, counter, now, &mut finished)
                    }
                    RouterMessage::Closed { epoch } => queue.closed(from, epoch, now),
                    RouterMessage::Expired { origin } => {
                        queue.expired = Some(origin);
                        expired = Some(origin);
                    }
                    RouterMessage::Changed { feed } => self.feeds.wake(feed),
                    RouterMessage::Ended { feed, answer } => self.feeds.end(feed, answer),
                    RouterMessage::HoldsThread { session, sequence, leader } => {
                        queue.held_thread(session, sequence, leader, &mut finished);
                    }
                }
            }
            queue.admit_waiting(now, &self.sender, &mut finished);
            changed = queue.leader() != before;
        }
        self.notify_if_changed(changed);
        self.deliver(finished);
        if !arrived.is_empty()
            && let Some(mut queue) = self.queue(group)
        {
            queue.confirm_replies(from, arrived, &self.sender);
            self.busy.notify_one();
        }
        if let Some(origin) = expired {
            self.renew_origin(origin);
        }
    }

    /// Handles announcements of nodes that start or stop leading groups. A new group takes over its buckets before any request leaves
    /// for a new leader.
    pub(crate) fn learn(&self, leading: &[Leading]) {
        let (families, mut changed) = (self.families().unwrap_or(0), false);
        for group in leading.iter().map(|it| it.group).filter(|group| group.is_child() && group.is_data(families)) {
            changed |= self.family(group.family()).is_some_and(|family| family.add(group));
        }
        for announced in leading {
            if let Some(mut queue) = self.queue(announced.group) {
                let before = queue.leader();
                queue.learn(*announced, &self.sender, Instant::now());
                changed |= queue.leader() != before;
            }
        }
        self.notify_if_changed(changed);
    }

    /// Replaces all known leaders by those that a client's gateway knows. Groups that are not listed as open have no leader.
    pub(crate) fn learn_all(&self, leading: &[Leading]) {
        self.change_all(|queue| {
            if !leading.iter().any(|announced| announced.open && announced.group == queue.group()) {
                queue.clear_leader(Instant::now());
            }
        });
        self.learn(leading);
    }

    /// Handles the loss of a client's gateway.
    ///
    /// The terms of the next gateway may be lower: one that hides splits from the client announces the sum of a family's terms.
    pub(crate) fn gateway_lost(&self) {
        self.change_all(|queue| {
            queue.clear_leader(Instant::now());
            queue.forget_announcements();
        });
    }

    /// Handles a peer that cannot be reached. Its process may still run, so it does not count as a lost leader.
    pub(crate) fn peer_unreachable(&self, peer: NodeKey) {
        self.change_all(|queue| {
            if queue.leader().is_some_and(|leading| leading.leader.node == peer) {
                queue.clear_leader(Instant::now());
            }
        });
    }

    /// Handles a broken connection. Requests to the peer may be lost, and one of them may have crashed it.
    pub(crate) fn peer_lost(&self, peer: NodeKey) {
        let mut finished = Vec::new();
        self.change_all(|queue| queue.peer_lost(peer, Instant::now(), &mut finished));
        self.deliver(finished);
    }

    /// Handles the end of a client's direct connection. The node still leads, so its requests are sent again through the gateway.
    pub(crate) fn direct_connection_lost(&self, node: NodeKey) {
        self.each(&mut |queue| queue.direct_connection_lost(node));
        // Subscriptions may have missed a change.
        self.leaders.send_replace(());
    }

    /// Changes the queues of all groups.
    fn change_all(&self, mut change: impl FnMut(&mut GroupQueue)) {
        let mut changed = false;
        self.each(&mut |queue| {
            let before = queue.leader();
            change(queue);
            changed |= queue.leader() != before;
        });
        self.notify_if_changed(changed);
    }

    /// Returns the sends that this node has not finished.
    pub(crate) fn open_sends(&self) -> &Arc<OpenSends> {
        &self.open_sends
    }

    /// Returns what the subscriptions and followers of this process are doing.
    #[cfg(feature = "testkit")]
    pub(crate) fn stream_activity(&self) -> &super::api::stream_activity::StreamActivity {
        &self.feeds.activity
    }

    /// Accepts only the requests of entities' handlers from now on, so that the open sends come to an end.
    pub(crate) fn begin_to_close(&self, why: &str) {
        let _ = self.closing.set(why.to_owned());
    }

    /// Returns whether the router has [begun to close](Self::begin_to_close).
    pub(crate) fn is_closing(&self) -> bool {
        self.closing.get().is_some()
    }

    /// Ends all requests in flight, and accepts no more.
    pub(crate) fn close(&self, why: &str) {
        // The first reason is kept.
        let _ = self.closed.set(why.to_owned());
        let mut finished = Vec::new();
        self.each(&mut |queue| {
            queue.fail_all(why, &mut finished);
            queue.end_all(&self.sender);
        });
        self.deliver(finished);
        // Subscriptions end.
        self.leaders.send_replace(());
    }

    /// Returns whether the router no longer accepts requests.
    pub(crate) fn is_closed(&self) -> bool {
        self.closed.get().is_some()
    }

    /// Returns the announcement of this router's origin.
    pub(crate) fn announcement(&self) -> Announcement {
        Announcement { origin: Some(self.origin()), ..Announcement::default() }
    }

    /// Checks deadlines and maintains the sessions until the node stops.
    pub(crate) async fn run(self: Arc<Self>) {
        futures_util::future::join(self.check_deadlines(), self.maintain_sessions()).await;
    }

    /// Ends unused sessions, and takes a new origin each time the router is cut off.
    async fn maintain_sessions(&self) {
        let mut was_cut_off = false;
        loop {
            tokio::time::sleep(self.env.idle_period(UNUSED_PERIOD)).await;
            let now = Instant::now();
            self.each(&mut |queue| queue.end_unused(now, &self.sender));
            let is_cut_off = self.is_cut_off(now);
            // If the router waited for a group to refuse the origin, and the leader changed before it had answered, the next leader
            // would have to fail the first requests with `Unknown`. Now, no request is in flight.
            if is_cut_off && !was_cut_off {
                self.renew_origin(self.origin());
            }
            was_cut_off = is_cut_off;
        }
    }

    fn is_cut_off(&self, now: Instant) -> bool {
        let mut is_cut_off = self.families.get().is_some();
        self.each(&mut |queue| is_cut_off &= queue.time_without_leader(now) >= CUT_OFF_AFTER);
        is_cut_off
    }

    async fn check_deadlines(&self) {
        loop {
            self.busy.notified().await;
            let mut last_request = Instant::now();
            while self.tick() {
                if self.env.turns().is_none() {
                    tokio::time::sleep(TICK).await;
                    continue;
                }
                // In a test cluster, a handler that waits for days must not stop the paused clock at each tick.
                let pause = TICK.max(last_request.elapsed() / 100);
                if tokio::time::timeout(pause, self.busy.notified()).await.is_ok() {
                    last_request = Instant::now();
                }
            }
        }
    }

    /// Ends overdue requests. Returns `true` if requests are in flight.
    fn tick(&self) -> bool {
        let (now, mut busy, mut finished) = (Instant::now(), false, Vec::new());
        self.each(&mut |queue| {
            queue.tick(now, &self.sender, &mut finished);
            busy |= queue.is_busy();
        });
        self.deliver(finished);
        busy
    }

    /// Switches to a new origin, because a group permanently refuses the origin `expired`, or soon will. Does nothing if this
    /// router already uses another origin.
    pub(crate) fn renew_origin(&self, expired: NodeKey) {
        let mut origin_number = self.origin_number.lock();
        if expired != self.origin() {
            return;
        }
        let origin = self.next_origin(&mut origin_number);
        self.each(&mut |queue| queue.renew(origin));
    }

    /// Forgets the cluster, because its nodes have founded a new one. Requests that were sent fail. Returns `false` if the new one has
    /// another number of groups. References to entities would then lead to wrong groups.
    pub(crate) fn begin_again(&self, families: u16) -> bool {
        if self.families() != Some(families) {
            return false;
        }
        let mut origin_number = self.origin_number.lock();
        let origin = self.next_origin(&mut origin_number);
        let mut finished = Vec::new();
        for family in self.families.get().into_iter().flatten() {
            family.merge(|child| child.fail_all(STATE_LOST, &mut finished));
            family.owner(0).begin_again(origin, &mut finished);
        }
        drop(origin_number);
        self.deliver(finished);
        true
    }

    fn next_origin(&self, number: &mut u64) -> NodeKey {
        *number += 1;
        let origin = origin(self.me, *number);
        self.origin.store(origin.0, Ordering::Release);
        origin
    }

    /// Delivers results to the callers. No lock may be held, because a caller may run immediately.
    fn deliver(&self, finished: Vec<Finished>) {
        let _inside = self.env.enter();
        for Finished { reply, end, entity_type, entity, lineage } in finished {
            if let (Some(span), Err(failure)) = (lineage.span(), &end) {
                record_failure(span, failure);
            }
            drop(lineage);
            if matches!(end, Err(AskFailure::Unknown { .. } | AskFailure::Timeout { .. })) {
                self.sender.meters.unknown(entity_type);
            }
            match (reply, end) {
                (Some(reply), Ok(bytes)) => reply.complete(&bytes),
                (Some(reply), Err(failure)) => reply.fail(failure),
                (None, Ok(_)) => {}
                (None, Err(failure)) => {
                    let reason = match failure {
                        AskFailure::MailboxFull => DeadReason::NoRoom,
                        AskFailure::Unknown { .. } | AskFailure::Timeout { .. } => DeadReason::Unknown,
                        _ => DeadReason::Unavailable,
                    };
                    let why = failure.to_string();
                    self.env.dead_letters().record_because(
                        reason,
                        "a message to an entity",
                        &|| entity.to_string(),
                        Some(&why),
                    );
                }
            }
        }
    }

    fn notify_if_changed(&self, changed: bool) {
        if changed {
            self.leaders.send_replace(());
        }
    }

    fn queue(&self, group: GroupId) -> Option<MutexGuard<'_, GroupQueue>> {
        self.owner(Home { family: group.family(), bucket: group.first() }).filter(|queue| queue.group() == group)
    }

    fn owner(&self, home: Home) -> Option<MutexGuard<'_, GroupQueue>> {
        Some(self.family(home.family)?.owner(home.bucket))
    }

    fn family(&self, family: GroupId) -> Option<&Family> {
        self.families.get()?.get(usize::from(family.0))
    }

    fn each(&self, visit: &mut dyn FnMut(&mut GroupQueue)) {
        self.families.get().into_iter().flatten().for_each(|family| family.each(visit));
    }
}
