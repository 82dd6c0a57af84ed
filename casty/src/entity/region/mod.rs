//! The entities of one group, on the node that leads it.
//!
//! A region is open while its node leads the group. It accepts requests in order, runs their handlers in the entities'
//! cells, and collects the changes into batches. The group commits one batch at a time. Only then does the region send
//! the answers and the messages that the handlers sent. When the leadership ends, the region drops all uncommitted
//! state; none of it was answered, except for types with [`Acknowledge::Leader`](super::Acknowledge::Leader).
//!
//! [`Region`] queues events. Its [task](task) passes them to [the core](open), which has no I/O, and does what the core returns.

mod budget;
mod commit_backlog;
mod derived_budget;
mod drain;
mod expiry;
mod gathering;
mod host;
mod live;
mod memory;
mod open;
mod regions;
mod release;
mod replies;
mod requests;
mod search;
mod task;
mod unsent;
mod unstarted;
mod watching;

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedMutexGuard, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

pub(crate) use self::budget::EntityBudget;
use self::commit_backlog::CommitBacklog;
pub(crate) use self::drain::Drain;
pub(crate) use self::expiry::Expiry;
pub(crate) use self::live::LiveEntities;
pub(crate) use self::memory::EntityMemory;
pub(crate) use self::open::Leaving;
use self::open::{ENDING_AT_ONCE_MIN, Input, OpenRegion};
pub(crate) use self::regions::Regions;
pub(crate) use self::replies::Replies;
use self::task::Task;
use super::protocol::{Leading, RegionMessage};
pub(crate) use super::runner::Carrier;
use super::runner::Course;
use super::{Crowding, EntityTypes, FrameTransport, Origins, Router};
use crate::actor::ActorSystem;
use crate::base::{GroupId, NodeId, NodeKey, spawn_boxed};
use crate::cell::HandlerGate;
use crate::entity::table::SharedState;
use crate::raft::{Group, LeaderId, ProposeError, RaftError};

/// How long a group waits for its entities to end while none of them finishes a handler or its `on_stop`.
pub(crate) const ENDINGS_MAX: Duration = Duration::from_secs(10);

/// How long all of them together may take to end before an [urgent](Haste::Urgent) move.
const URGENT_ENDINGS_MAX: Duration = Duration::from_secs(5);

/// How long the group may then take to commit the changes that the region has.
pub(crate) const SETTLING_MAX: Duration = Duration::from_secs(5);

/// Frames that wait for the region's task. The full windows of about thirty routers fit.
const FRAMES_MAX: usize = 65_536;

/// The parts of its node that a region uses.
pub(crate) struct RegionParts {
    pub(crate) me: NodeKey,
    /// The name of this node.
    pub(crate) node: NodeId,
    pub(crate) cluster_id: u64,
    pub(crate) group: Arc<Group>,
    pub(crate) state: SharedState,
    pub(crate) entity_types: EntityTypes,
    pub(crate) origins: Arc<Origins>,
    pub(crate) transport: Arc<dyn FrameTransport>,
    pub(crate) system: ActorSystem,
    pub(crate) live: Arc<LiveEntities>,
    pub(crate) memory: Arc<EntityMemory>,
    pub(crate) replies: Arc<Replies>,
    pub(crate) crowding: Arc<Crowding>,
    pub(crate) carrier: Arc<Carrier>,
    pub(crate) holds_reminders: bool,
    pub(crate) drain_timeout: Duration,
}

/// The handle of a region. It passes frames and events to the region's task.
///
/// Routers keep it after its node has stopped, so it has no [parts](RegionParts) of the node.
pub(crate) struct Region {
    group: GroupId,
    replies: Arc<Replies>,
    /// The number of entities with an `on_stop`, as of the task's last turn.
    with_on_stop: AtomicUsize,
    /// When one of them last came closer to its end.
    progressed_at: Mutex<Option<Instant>>,
    /// The level of the cluster.
    level: Arc<AtomicU16>,
    /// A copy of the table's [`loss_term`](SharedState::loss_term) while the region is open, which handlers read without a lock.
    loss_term: AtomicU64,
    gate: HandlerGate,
    /// Only changed while `events` is locked.
    backlog: CommitBacklog,
    /// Locked by a [`Drain`].
    draining: Arc<tokio::sync::Mutex<()>>,
    /// Locked while a drain begins.
    winding_down: tokio::sync::Mutex<()>,
    events: Mutex<Events>,
    notify: Arc<Notify>,
    /// The latest announcement: the group after the last bucket, if there is one, and then this group.
    announced: Mutex<Vec<Leading>>,
    /// In simulations: the number of open requests whose callers have given them up.
    #[cfg(feature = "sim-core")]
    given_up: AtomicUsize,
    pub(crate) unstarted: unstarted::Unstarted,
}

/// The events since the region's task last checked.
#[derive(Default)]
struct Events {
    frames: Vec<(NodeKey, RegionMessage)>,
    /// Reports of cells and results of I/O, with the epoch that has caused them.
    inputs: Vec<(u64, Input)>,
    signals: Vec<Signal>,
    /// The region's task has ended, and accepts no more events.
    closed: bool,
}

/// An event for the task itself.
enum Signal {
    /// The result of a proposal in this leadership and epoch: the output of its log entry, or the reason why it failed.
    Proposed(LeaderId, u64, Result<Bytes, ProposeError>),
    /// Close, and propose a split at this bucket. The sender gets whether it was applied.
    Split(u8, oneshot::Sender<bool>),
    /// The result of that proposal in this leadership.
    HasSplit(LeaderId, Result<(), ProposeError>, oneshot::Sender<bool>),
    /// Record that the group may have lost committed entries of this term or earlier ones.
    RecordLoss(u64),
    /// That proposal has ended.
    LossProposed,
    /// Propose the batch again that the group has refused temporarily.
    Retry,
    /// The link to this peer broke.
    Lost(NodeKey),
    /// The full queue of this peer has room again.
    Room(NodeKey),
    /// A [`Drain`] changes the course of the runner, which drops the sender when it has reached it.
    Steer(Course, oneshot::Sender<()>),
    /// A [`Drain`] ends. The next one may begin when this is dropped.
    Continue(OwnedMutexGuard<()>),
    /// End most entities that have an `on_stop`.
    ThinOut,
    /// A [`Pause`] begins.
    Pause(Leaving),
    Resume,
    /// A [`Hold`] begins or ends.
    Hold(bool),
    /// Drop the sender when the condition is met, or the region is closed.
    Watch(Condition, oneshot::Sender<()>),
    /// The node has learned of an entity type, or of the program of a peer.
    Learned,
    /// Look for idle entities.
    Passivate,
    /// Look for sessions and notes whose origins are gone.
    Expire,
    /// Look for origins that are gone now, if the sessions are crowded.
    RelieveSessions,
    EndUnusedSessions,
    /// The group has stopped.
    Stopped,
}

type Condition = fn(&OpenRegion) -> bool;

/// How long a region waits for its work before another node takes over.
#[derive(Clone, Copy)]
pub(crate) enum Haste {
    /// It waits for calls and handlers within this time, and for `on_stop` hooks as long as they keep finishing.
    Orderly { drain_timeout: Duration },
    /// It also waits for the attempts of flows, because a test restarts the whole cluster.
    #[cfg(feature = "testkit")]
    Restart { drain_timeout: Duration },
    /// The node cannot serve the group, so all callers wait or fail until it has moved.
    Urgent,
}

/// The entities with an `on_stop` end. Dropping this starts them again if the node still leads.
#[must_use = "the entities start again when this is dropped"]
pub(crate) struct Pause(Arc<Region>);

/// The region takes no more results from its entities. Routers repeat their requests at the next leader. Dropping this lets the
/// entities continue if the node still leads.
#[must_use = "the entities continue when this is dropped"]
pub(crate) struct Hold(Arc<Region>);

impl Pause {
    /// Waits until the entities with an `on_stop` have ended. Returns `false` if the remaining ones make no progress.
    pub(crate) async fn ended(&self) -> bool {
        self.0.while_entities_end(ENDINGS_MAX, self.0.meets(OpenRegion::is_paused).boxed()).await
    }

    /// Returns whether no entity with an `on_stop` is running. On a stopping node, a last message can start one again.
    pub(crate) fn has_ended(&self) -> bool {
        self.0.with_on_stop.load(Ordering::Relaxed) == 0
    }

    /// Waits until all results that the region has are safe, and their sends are released. A [`Drain`] waits for running handlers.
    pub(crate) async fn hold(&self) -> Hold {
        let hold = self.0.hold();
        if !self.0.reaches(OpenRegion::is_settled, SETTLING_MAX).await {
            tracing::warn!(
                target: "casty::entity::region",
                group = %self.0.group,
                after = ?SETTLING_MAX,
                "the last changes were not committed in time; early answers and the sends of handlers may be lost"
            );
        }
        hold
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        self.0.signal(Signal::Resume);
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.0.signal(Signal::Hold(false));
    }
}

impl Region {
    /// Creates the region of a group on this node, and the task that runs it. The region opens when the node leads the
    /// group.
    pub(crate) fn new(parts: RegionParts, router: Arc<Router>) -> (Arc<Self>, impl Future<Output = ()> + Send) {
        let region = Arc::new(Self {
            group: parts.group.id(),
            replies: parts.replies.clone(),
            with_on_stop: AtomicUsize::new(0),
            progressed_at: Mutex::default(),
            level: parts.entity_types.level().clone(),
            unstarted: unstarted::Unstarted::default(),
            loss_term: AtomicU64::new(0),
            gate: HandlerGate::default(),
            backlog: CommitBacklog::default(),
            draining: Arc::default(),
            winding_down: Default::default(),
            events: Mutex::default(),
            notify: Arc::default(),
            announced: Mutex::default(),
            #[cfg(feature = "sim-core")]
            given_up: AtomicUsize::new(0),
        });
        (region.clone(), Task::new(region, Arc::new(parts), router).run())
    }

    /// Returns the group whose entities the region runs.
    pub(crate) fn group(&self) -> GroupId {
        self.group
    }

    /// Records that the group may have lost committed entries up to this term, so that followers of maps start over. It does
    /// nothing if the region is closed, so the caller repeats it until its own table has the record.
    pub(crate) fn record_loss(&self, term: u64) {
        self.signal(Signal::RecordLoss(term));
    }

    /// Returns how many open requests their callers have given up. They end when their entities get to them.
    #[cfg(feature = "sim-core")]
    pub(crate) fn notes(&self) -> usize {
        self.given_up.load(Ordering::Relaxed)
    }

    /// Passes a router's frame to the region. The caller must keep the order in which the router sent its frames.
    ///
    /// If too many frames are waiting, the frame is dropped. The region then notices the gap in the session, and has
    /// it opened again.
    pub(crate) fn deliver(&self, from: NodeKey, frame: RegionMessage) {
        self.add(|events| {
            if events.frames.len() < FRAMES_MAX {
                events.frames.push((from, frame));
            }
        });
        self.notify.notify_one();
    }

    /// Handles a broken link to a peer. Answers to the peer may be lost.
    pub(crate) fn peer_lost(&self, peer: NodeKey) {
        self.signal(Signal::Lost(peer));
    }

    /// Returns the latest announcement of this region. It is empty if the region was never open.
    pub(crate) fn announced(&self) -> Vec<Leading> {
        self.announced.lock().clone()
    }

    /// Has the table drop the sessions that have ended, with their replies. By itself, the region does that only if there are many.
    pub(crate) fn end_unused_sessions(&self) {
        self.signal(Signal::EndUnusedSessions);
    }

    pub(crate) fn is_open(&self) -> bool {
        self.announced.lock().last().is_some_and(|leading| leading.open)
    }

    /// Ends entities that have an `on_stop`, until a [pause](Self::pause) has only a few left to end. Meanwhile, a request waits only for
    /// the `on_stop` of its own entity, and starts it again. If this is cancelled, the entities continue to end.
    pub(crate) async fn thin_out(&self) {
        if self.with_on_stop.load(Ordering::Relaxed) <= ENDING_AT_ONCE_MIN {
            return;
        }
        self.signal(Signal::ThinOut);
        self.while_entities_end(ENDINGS_MAX, self.meets(OpenRegion::is_thinned_out).boxed()).await;
        // The next steps get their whole time, even if this one has waited in vain.
        self.note_progress();
    }

    /// Runs `work` with a timeout that restarts whenever an entity with an `on_stop` comes closer to its end. Returns
    /// whether the work has finished.
    pub(crate) async fn while_entities_end(&self, patience: Duration, mut work: BoxFuture<'_, ()>) -> bool {
        let mut since = Instant::now();
        while timeout_at(since + patience, &mut work).await.is_err() {
            match *self.progressed_at.lock() {
                Some(progressed_at) if progressed_at > since => since = progressed_at,
                _ => return false,
            }
        }
        true
    }

    fn note_progress(&self) {
        *self.progressed_at.lock() = Some(Instant::now());
    }

    /// Begins to end the entities that have an `on_stop`. The next leader starts new instances at once, and `on_stop` must not run
    /// beside them.
    pub(crate) fn pause(self: &Arc<Self>, leaving: Leaving) -> Pause {
        self.signal(Signal::Pause(leaving));
        Pause(self.clone())
    }

    /// Takes no more results from the entities, and waits until the records of the earlier ones are committed or the region closes.
    pub(crate) async fn commit_and_hold(self: &Arc<Self>) -> Hold {
        let hold = self.hold();
        self.meets(OpenRegion::is_committed).await;
        hold
    }

    fn hold(self: &Arc<Self>) -> Hold {
        self.signal(Signal::Hold(true));
        Hold(self.clone())
    }

    /// Ends the work of the region in order. The work continues when the result is dropped, if the node still leads.
    ///
    /// Callers of entities with an `on_stop` wait until all of those have ended, so [thin them out](Self::thin_out) first.
    pub(crate) async fn settle(self: &Arc<Self>, haste: Haste) -> (Hold, Pause, Drain) {
        let (course, drain_timeout) = match haste {
            Haste::Orderly { drain_timeout } => (Course::HandingOver, drain_timeout),
            #[cfg(feature = "testkit")]
            Haste::Restart { drain_timeout } => (Course::WindingDown, drain_timeout),
            Haste::Urgent => (Course::HandingOver, Duration::ZERO),
        };
        // A running handler may ask an entity that has an `on_stop`, so handlers end before the pause.
        let drain = Drain::begin(vec![self.clone()], course, drain_timeout).await;
        let pause = self.pause(Leaving::HandOver);
        // If entities are left, the region reports them when it closes.
        if matches!(haste, Haste::Urgent) {
            self.reaches(OpenRegion::is_paused, URGENT_ENDINGS_MAX).await;
        } else {
            pause.ended().await;
        }
        drain.finish().await;
        (pause.hold().await, pause, drain)
    }

    /// Transfers the leadership of the group to another voter, after the region has settled.
    pub(crate) async fn hand_over(self: &Arc<Self>, group: &Group, to: NodeKey, haste: Haste) -> Result<(), RaftError> {
        let _settled = self.settle(haste).await;
        group.transfer(to).await
    }

    /// Gives the buckets from `first` on to a new group, after the region has settled. Returns whether the group has split.
    ///
    /// All voters must have the whole log within `patience`. Then each of them creates the child from the entry, and none needs a snapshot.
    pub(crate) async fn split(
        self: &Arc<Self>,
        group: &Group,
        first: u8,
        patience: Duration,
        drain_timeout: Duration,
    ) -> bool {
        self.thin_out().await;
        let _settled = self.settle(Haste::Orderly { drain_timeout }).await;
        if timeout(patience, group.is_on_all_voters()).await != Ok(true) {
            return false;
        }
        let (done, has_split) = oneshot::channel();
        self.signal(Signal::Split(first, done));
        has_split.await == Ok(true)
    }

    /// Returns whether the core meets a condition, or the region closes, within this time.
    async fn reaches(&self, condition: Condition, within: Duration) -> bool {
        timeout(within, self.meets(condition)).await.is_ok()
    }

    /// Waits until the core meets a condition, or the region closes.
    async fn meets(&self, condition: Condition) {
        let (is_met, met) = oneshot::channel();
        self.signal(Signal::Watch(condition, is_met));
        // The task drops the sender.
        _ = met.await;
    }

    fn signal(&self, signal: Signal) {
        self.add(|events| events.signals.push(signal));
        self.notify.notify_one();
    }

    /// Queues the output of `work` as a signal.
    fn signal_after(self: &Arc<Self>, work: impl Future<Output = Signal> + Send + 'static) {
        let region = self.clone();
        spawn_boxed(work.map(move |signal| region.signal(signal)));
    }

    /// Queues the output of `work` as an input for the core of this epoch.
    fn input_after(self: &Arc<Self>, epoch: u64, work: impl Future<Output = Input> + Send + 'static) {
        let region = self.clone();
        spawn_boxed(work.map(move |input| region.input(epoch, input)));
    }

    fn input(&self, epoch: u64, input: Input) {
        self.add(|events| events.inputs.push((epoch, input)));
        self.notify.notify_one();
    }

    /// Adds events without waking the region's task.
    fn add(&self, change: impl FnOnce(&mut Events)) {
        let mut events = self.events.lock();
        if !events.closed {
            change(&mut events);
        }
    }
}
