//! The values that enter and leave the core, and that pass between its parts.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use tokio::sync::Notify;

use super::log::Batch;
use super::sends::HeldSends;
use crate::base::{BoxError, Buckets, Callers, EntityId, GroupId, NodeId, NodeKey, RequestId, SessionId, StableMap};
use crate::cell::{CellHandle, EntityType, Report};
use crate::entity::external::{self, SaveError};
use crate::entity::meters::EntityMeters;
use crate::entity::open_sends::OpenSends;
use crate::entity::orders::{Advice, CallReport, SurvivedTry};
use crate::entity::programs::Lack;
use crate::entity::protocol::{Outcome, RegionMessage, Request, RouterMessage};
use crate::entity::region::replies::Charge;
use crate::entity::region::{EntityMemory, LiveEntities, Replies};
use crate::entity::settings::EntityTypeSettings;
use crate::entity::table::{Record, Reply, Row, RowName, SharedState};
use crate::entity::types::TypeStatus;
use crate::entity::{EntityTypes, ExternalStore};
use crate::ledger::Guard;
use crate::ledger::{Refusal, StoredMessage};
use crate::raft::LeaderId;
use crate::state::Need;
use crate::storage::EntityKey;

/// The key of an entity from its load to the end of its cell. It is unique until the region closes.
pub(crate) type CellKey = u64;

/// The key in the completion of a scan. No entity has it.
const NO_CELL: CellKey = 0;

/// Messages to routers, by node.
pub(crate) type Outbox = StableMap<NodeKey, Vec<RouterMessage>>;

/// The facts of one epoch, and the memory that it shares with its node.
pub(crate) struct Opening {
    /// The name of this node.
    pub(crate) node: NodeId,
    pub(crate) group: GroupId,
    pub(crate) buckets: Buckets,
    /// The number of families in the cluster.
    pub(crate) families: u16,
    pub(crate) leader: LeaderId,
    pub(crate) epoch: u64,
    /// How many numbers earlier epochs have given to rows.
    pub(crate) numbered: u64,
    /// The core reads only the recorded replies of the table.
    pub(crate) table: SharedState,
    pub(crate) live: Arc<LiveEntities>,
    pub(crate) memory: Arc<EntityMemory>,
    pub(crate) replies: Arc<Replies>,
    pub(crate) open_sends: Arc<OpenSends>,
    /// Notified when a request that waits behind large replies may run, and when the node needs memory.
    pub(crate) has_room: Weak<Notify>,
}

/// Answers the questions of the core without waiting, and starts its cells.
pub(crate) trait Surroundings: Send {
    fn types(&self) -> &EntityTypes;

    /// Returns whether this node can run a type.
    fn status(&self, entity_type: u32) -> TypeStatus;

    /// Returns whether the log has no room for more entries.
    fn is_full(&self) -> bool;

    /// Returns whether handlers have held all threads for too long.
    fn is_blocked(&self) -> bool;

    /// Returns the other voters that this node is connected with, in order.
    fn other_voters(&self) -> Vec<NodeKey>;

    /// Returns those of them that have announced a program with what this node lacks, in order.
    fn able_voters(&self, entity_type: u32, lack: Lack) -> Vec<NodeKey>;

    /// Returns the voters of which each is a majority together with this node, unless this node has voted for a later leader.
    fn sole_witnesses(&self) -> Vec<NodeKey>;

    /// Returns the message that a reminder's handler takes.
    fn message_of(&self, reminder: &RowName) -> Option<StoredMessage>;

    /// Notes an entity in a database that is stored in a newer version.
    fn meets_newer(&self, starting: &Starting, version: u32);

    /// Returns a time of the cluster at which a row is due by any clock that may fire it, if the log may have moves.
    fn time_of_retry(&self, row: &RowName) -> Option<u64>;

    /// Returns whether the run of a `#[flow]` may need a row to end.
    fn belongs_to_run(&self, row: &RowName) -> bool;

    /// Returns whether a node carries the attempt of a row.
    fn is_carried(&self, row: &RowName) -> bool;

    /// Passes the report of a carried attempt to the runner, and returns the answer.
    fn report_call(&self, entity_type: u32, id: &EntityId, report: CallReport) -> Result<Advice, Refusal>;

    /// Tells the runner of a try that has crashed no process.
    fn report_survived(&self, entity_type: u32, id: &EntityId, survived: SurvivedTry);

    /// Starts a cell for these requests. If the row has a newer version, its `back_to` must include that of this program.
    fn start(&self, starting: &Starting, row: Row, requests: Requests) -> Result<Started, BoxError>;

    /// Notes an attempt to start a singleton.
    fn attempts_singleton(&self, _entity_type: u32) {}
}

/// The requests that wait for the start of an entity.
#[derive(Default)]
pub(crate) struct Requests {
    /// The entities that wait for the first of them.
    pub(crate) callers: Callers,
    pub(crate) begin_with_guard: bool,
    pub(crate) begin_with_repair: bool,
    /// Whether there are only reminders and posts.
    pub(crate) are_of_runner: bool,
    /// Whether a cell that is ending waits for one of them.
    pub(crate) are_awaited: bool,
}

/// An event for the core.
pub(crate) enum Input {
    Frame(NodeKey, RegionMessage),
    /// A report, with the charge of its reply if that is large.
    Cell(CellKey, Report, Option<Charge>),
    /// The runner changes these rows.
    Steps(Vec<crate::entity::table::Step>),
    /// The runner removes these posts. They wait for a batch that is made anyway.
    Removals(Vec<crate::entity::table::Step>),
    /// The removals have waited long enough, unless a batch after the one with this number has taken them.
    RemovalsDue(u64),
    Loaded(Box<Starting>, Loaded),
    Committed(Batch),
    Saved(CellKey, Result<(), SaveError>),
    Scanned(RequestId, Outcome),
    /// Whether the confirmation with this number has shown that this node leads.
    Confirmed(u64, bool),
    /// The link to a peer broke.
    PeerLost(NodeKey),
    /// These messages did not leave. Their routers ask for the answers again.
    Dropped(Vec<RouterMessage>),
    /// The group drops the sessions of this origin.
    Expire(NodeKey),
    /// End most entities that have an `on_stop`, and start them again for their next requests.
    ThinOut,
    /// A period has passed, so more of them may begin to end.
    EndMore,
    /// End the entities that have an `on_stop`.
    Pause(Leaving),
    Resume,
    /// Whether the reports of cells wait. Then nothing more is answered early, and the results that the core has become safe.
    Hold(bool),
    /// Whether the region drains, because its group is about to move or split.
    Drain(bool),
    /// Ask idle entities to leave memory.
    Passivate,
    /// The next round of unloading may begin.
    NextRound,
    ExpireNotes,
    /// All feeds have to read again.
    WakeFeeds,
    EndUnusedSessions,
    StartSingletons,
}

/// How a region ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Leaving {
    /// Another node takes over. Entities with an `on_stop` start there.
    HandOver,
    /// The node stops, and no other one takes over. Entities with an `on_stop` start only for the requests that wait for them.
    Stop,
}

/// The work that the task has to do. It clears each field, and uses the value again.
#[derive(Default)]
pub(crate) struct Ready {
    pub(crate) answers: Outbox,
    #[expect(clippy::vec_box, reason = "each returns in an `Input`, which stays small")]
    pub(crate) loads: Vec<Box<Starting>>,
    pub(crate) saves: Vec<Save>,
    /// Set when removals begin to wait. It returns as [`Input::RemovalsDue`].
    pub(crate) removals_after: Option<u64>,
    /// Each with its encoded query.
    pub(crate) scans: Vec<(RequestId, Vec<u8>)>,
    /// The sends that may leave, each with the cell that waits for that.
    pub(crate) sends: Vec<(HeldSends, Option<Arc<dyn CellHandle>>)>,
    pub(crate) proposal: Option<Batch>,
    /// Have the table drop the sessions that end with these requests. If that fails, they are listed again.
    pub(crate) ended_sessions: Vec<RequestId>,
    /// Have the table drop the replies to these requests. If that fails, they stay as long as small ones.
    pub(crate) received_replies: Vec<RequestId>,
    /// Start to confirm the leadership. The number returns in [`Input::Confirmed`].
    pub(crate) confirm: Option<u64>,
    /// Hand the group to this node, which may be able to run an entity that this node cannot run.
    pub(crate) hand_over: Option<NodeKey>,
    /// Whether an entity with an `on_stop` has come closer to its end.
    pub(crate) endings_progressed: bool,
    /// Set when entities wait for the next period to end. It returns as [`Input::EndMore`].
    pub(crate) ends_more: bool,
    /// Set when the node is short of memory. It returns as [`Input::NextRound`].
    pub(crate) times_round: bool,
    /// Drop these little by little. Only a region that closes sets it.
    pub(crate) remains: Option<super::Remains>,
    /// An entity is ahead of what can be committed, so the region has to close and reopen.
    pub(crate) must_close: bool,
}

/// An entity whose cell starts when its row is loaded.
pub(crate) struct Starting {
    pub(crate) key: CellKey,
    pub(crate) entity_type: u32,
    pub(crate) shard: u32,
    pub(crate) id: EntityId,
    /// The name of the entity type.
    pub(crate) name: String,
    pub(crate) run: &'static dyn EntityType,
    pub(crate) is_singleton: bool,
    /// `None` if the table has the row.
    pub(crate) location: Option<Arc<Location>>,
    /// The load sets this if it has looked for variants that this program lacks.
    pub(crate) need: Option<Need>,
}

/// The place of a row in a database.
pub(crate) struct Location {
    pub(crate) store: ExternalStore,
    pub(crate) key: EntityKey,
}

impl Location {
    pub(crate) fn panicked(&self) -> String {
        format!("the store `{}` panicked", self.store.name)
    }
}

/// The result of a load.
pub(crate) enum Loaded {
    Row(Row),
    External(Box<external::Loaded>),
    /// The requests are refused for this reason.
    Failed(String),
    /// The storage of this node has failed. The node stops, and another one will lead.
    Unreadable,
}

/// A cell that has started.
pub(crate) struct Started {
    pub(crate) handle: Arc<dyn CellHandle>,
    pub(crate) meters: Arc<EntityMeters>,
    pub(crate) settings: EntityTypeSettings,
}

/// A row that has to replace this revision in its database.
pub(crate) struct Save {
    pub(crate) cell: CellKey,
    pub(crate) location: Arc<Location>,
    pub(crate) revision: u64,
    pub(crate) row: Bytes,
}

/// An open request that no cell has yet.
pub(super) struct Accepted {
    pub(super) session: SessionId,
    pub(super) request: Request,
}

impl Accepted {
    pub(super) fn id(&self) -> RequestId {
        RequestId { session: self.session, sequence: self.request.sequence }
    }

    pub(super) fn is_of_runner(&self) -> bool {
        Guard::is_of_runner(self.request.tag)
    }

    /// Returns the guard of the request, or why it is refused.
    #[inline]
    pub(super) fn guard(&self, opening: &Opening) -> Result<Option<Box<Guard>>, Refusal> {
        if !Guard::has_tag(self.request.tag) {
            return Ok(None);
        }
        match Guard::decode(self.request.tag, &self.request.body).map_err(Refusal::other)? {
            Guard::Reminder(guard) if guard.opening != (opening.leader.term, opening.epoch) => {
                Err(Refusal::FiredByEarlierLeader)
            }
            guard => Ok(Some(Box::new(guard))),
        }
    }
}

/// Where an open request is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Place {
    /// It waits behind large replies.
    Admission,
    /// It waits in the queue of its entity.
    Queue,
    /// It is a scan that runs, or waits for others.
    Scans,
    /// A cell has it, as its delivery with this number.
    Cell(CellKey, u64),
    /// Its [`Completion`] waits for a commit, a save or a read index.
    Completion,
}

/// The answer and the sends of a handler or hook, which leave when its result is safe.
pub(super) struct Completion {
    pub(super) cell: CellKey,
    /// The version of the entity after the record, if there is one.
    pub(super) version: Option<u64>,
    pub(super) answer: Option<Answer>,
    pub(super) sends: Option<HeldSends>,
}

/// The answer to a request.
pub(super) struct Answer {
    pub(super) id: RequestId,
    pub(super) outcome: Outcome,
    /// The counter of the session's opening, if the answer was sent before the commit.
    pub(super) sent_in: Option<u64>,
}

/// The parts of a record that its completion does not have.
pub(super) struct Change<'a> {
    pub(super) entity_type: u32,
    pub(super) entity: &'a str,
    pub(super) version: u64,
    pub(super) floor: u64,
    pub(super) change: Option<&'a [u8]>,
}

impl Completion {
    /// A completion that releases nothing.
    pub(super) const EMPTY: Self = Self { cell: NO_CELL, version: None, answer: None, sends: None };

    /// Returns the completion of a scan or an order.
    pub(super) fn without_cell(id: RequestId, outcome: Outcome) -> Self {
        Self { cell: NO_CELL, version: None, answer: Some(Answer { id, outcome, sent_in: None }), sends: None }
    }

    pub(super) fn request(&self) -> Option<RequestId> {
        self.answer.as_ref().map(|answer| answer.id)
    }

    pub(super) fn record<'a>(&'a self, change: &Change<'a>) -> Record<'a> {
        let Change { entity_type, entity, version, floor, change } = *change;
        let reply = match &self.answer {
            Some(Answer { outcome: Outcome::Value(bytes), .. }) => Reply::Value(bytes),
            _ => Reply::Failed,
        };
        Record { entity_type, entity, version, request: self.request(), floor, change, reply }
    }
}
