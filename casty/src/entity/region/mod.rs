//! The entities of one group, on the node that leads it.
//!
//! A region is open while its node leads the group. It accepts requests in order, runs their handlers in the entities'
//! cells, and collects the changes into batches. The group commits one batch at a time. Only then does the region send
//! the answers and the messages that the handlers sent. When the leadership ends, the region drops all uncommitted
//! state; none of it was answered, except for types with [`Acknowledge::Leader`](super::Acknowledge::Leader).

mod activation;
mod batch;
mod callers;
mod cells;
mod expiry;
mod external;
mod given_up;
mod hand_over;
mod intake;
mod open;
mod passivation;
mod reads;
mod regions;
mod release;
mod replies;
mod search;
mod sends;
mod sessions;
mod task;
mod unsent;
mod waiting_requests;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use self::callers::CallersOf;
use self::cells::CellKey;
pub(crate) use self::expiry::Expiry;
use self::external::StoreResult;
use self::given_up::GivenUp;
use self::hand_over::Order;
pub(crate) use self::hand_over::{ENDINGS_MAX, Pause};
pub(crate) use self::passivation::LiveEntities;
use self::reads::HandlerResult;
pub(crate) use self::regions::Regions;
use self::replies::CellEvent;
pub(crate) use self::replies::Replies;
use self::task::Task;
use super::protocol::{Leading, RegionMessage, RouterMessage};
use super::{EntityTypes, FrameTransport, Origins, Router};
use crate::actor::ActorSystem;
use crate::base::{GroupId, NodeId, NodeKey, StableMap, spawn_boxed};
use crate::entity::table::SharedState;
use crate::raft::{Group, LeaderId, ProposeError};

/// A batch of at least this many bytes takes no more records. Together with the largest record it still fits into a
/// log entry.
const BATCH_BYTES_MAX: usize = 4 << 20;

/// The delay before the region retries a request that the group refused temporarily.
const RETRY_AFTER: Duration = Duration::from_millis(5);

/// The parts of its node that a region uses.
#[derive(Clone)]
pub(crate) struct RegionParts {
    pub(crate) me: NodeKey,
    /// The name of this node.
    pub(crate) node: NodeId,
    pub(crate) cluster_id: u64,
    /// The number of data groups in the cluster.
    pub(crate) groups: u16,
    pub(crate) group: Arc<Group>,
    pub(crate) state: SharedState,
    pub(crate) entity_types: EntityTypes,
    pub(crate) origins: Arc<Origins>,
    pub(crate) post: Arc<dyn FrameTransport>,
    pub(crate) system: ActorSystem,
    pub(crate) live: Arc<LiveEntities>,
    pub(crate) replies: Arc<Replies>,
}

/// Frames that wait for the region's task. The full windows of about thirty routers fit.
const FRAMES_MAX: usize = 65_536;

/// The handle of a region. It passes frames and events to the region's task.
pub(crate) struct Region {
    group: GroupId,
    #[cfg(feature = "sim-core")]
    table: SharedState,
    events: Mutex<Events>,
    notify: Notify,
    leading: watch::Sender<Option<Leading>>,
    replies: Arc<Replies>,
    callers: CallersOf,
    given_up: GivenUp,
}

/// The events since the region's task last checked.
#[derive(Default)]
struct Events {
    frames: Vec<(NodeKey, RegionMessage)>,
    cells: Vec<(Source, CellEvent)>,
    proposals: Vec<ProposalResult>,
    read_indexes: Vec<ReadIndexResult>,
    /// Results of external stores, with the epoch of the region that called the store.
    stores: Vec<(u64, StoreResult)>,
    /// The peers whose link broke.
    lost: Vec<NodeKey>,
    /// The peers whose queues were full and have room again.
    room: Vec<NodeKey>,
    /// Orders of the tasks that hand the group over.
    orders: Vec<Order>,
    /// Retry what the group refused temporarily.
    retry: bool,
    /// The region's task has ended, and accepts no more events.
    closed: bool,
}

/// A cell, and the epoch of the region that started it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Source {
    epoch: u64,
    cell: CellKey,
}

/// The result of a proposal: the output of its log entry, or the reason why it failed.
struct ProposalResult {
    /// The leadership in which the batch was proposed.
    leader: LeaderId,
    epoch: u64,
    result: Result<Bytes, ProposeError>,
}

/// The result of a read index.
struct ReadIndexResult {
    epoch: u64,
    reads: Vec<HandlerResult>,
    leads: bool,
}

impl Region {
    /// Creates the region of a group on this node, and the task that runs it. The region opens when the node leads the
    /// group.
    pub(crate) fn new(parts: RegionParts, router: Arc<Router>) -> (Arc<Self>, impl Future<Output = ()> + Send) {
        let region = Arc::new(Self {
            group: parts.group.id(),
            #[cfg(feature = "sim-core")]
            table: parts.state.clone(),
            events: Mutex::default(),
            notify: Notify::new(),
            leading: watch::Sender::new(None),
            replies: parts.replies.clone(),
            callers: CallersOf::default(),
            given_up: GivenUp::default(),
        });
        let task = Task::new(region.clone(), router, parts);
        (region, task.run())
    }

    /// Returns the group whose entities the region runs.
    pub(crate) fn group(&self) -> GroupId {
        self.group
    }

    /// Returns the table of the group.
    #[cfg(feature = "sim-core")]
    pub(crate) fn table(&self) -> &SharedState {
        &self.table
    }

    /// Returns how many notes about requests the region keeps. Without requests there are none.
    #[cfg(feature = "sim-core")]
    pub(crate) fn notes(&self) -> usize {
        self.callers.len() + self.given_up.len()
    }

    /// Passes a router's frame to the region. The caller must keep the order in which the router sent its frames.
    ///
    /// If too many frames are waiting, the frame is dropped. The region then notices the gap in the session, and has
    /// it opened again.
    pub(crate) fn deliver(&self, from: NodeKey, frame: RegionMessage) {
        self.push(|events| {
            if events.frames.len() < FRAMES_MAX {
                events.frames.push((from, frame));
            }
        });
    }

    /// Handles a broken link to a peer. Answers to the peer may be lost.
    pub(crate) fn peer_lost(&self, peer: NodeKey) {
        self.push(|events| events.lost.push(peer));
    }

    /// Returns the latest announcement of this region, if it was ever open.
    pub(crate) fn leading(&self) -> Option<Leading> {
        *self.leading.borrow()
    }

    fn push(&self, change: impl FnOnce(&mut Events)) {
        self.add(change);
        self.notify.notify_one();
    }

    /// Adds events without waking the region's task.
    fn add(&self, change: impl FnOnce(&mut Events)) {
        let mut events = self.events.lock();
        if !events.closed {
            change(&mut events);
        }
    }

    /// Schedules a retry after [`RETRY_AFTER`].
    fn retry_soon(self: &Arc<Self>) {
        let region = self.clone();
        spawn_boxed(async move {
            tokio::time::sleep(RETRY_AFTER).await;
            region.push(|events| events.retry = true);
        });
    }

    /// Wakes the region when the queue of the peer `to` has `room`, so that it sends the waiting messages.
    fn send_after(self: &Arc<Self>, room: BoxFuture<'static, ()>, to: NodeKey) {
        let region = self.clone();
        spawn_boxed(async move {
            room.await;
            region.push(|events| events.room.push(to));
        });
    }

    fn take(&self) -> Events {
        std::mem::take(&mut *self.events.lock())
    }

    /// Stops accepting events, and drops those that are waiting.
    fn stop_accepting(&self) {
        let events = std::mem::replace(&mut *self.events.lock(), Events { closed: true, ..Events::default() });
        drop(events);
    }
}

/// Messages to routers, by node.
type Outbox = StableMap<NodeKey, Vec<RouterMessage>>;
