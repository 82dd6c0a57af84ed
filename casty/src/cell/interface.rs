//! The interface between a cell and its region. No user can name its items. Some are `pub`, because the registration of an actor
//! has the trait `EntityType`, and so the types in its signatures.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::{HandlerGate, HungHandlers, Progress};
use crate::actor::scope::Held;
use crate::actor::{ActorSystem, ByteTarget, HandlerTime};
use crate::base::{Callers, EntityId, Lineage, RequestId, label};
use crate::codec::DecodeError;
use crate::ledger::{Closed, GroupView, Guard, Operation, Refusal};
use crate::state::KeptFields;

/// The shard in the id of a hook or a timer. No session has it.
pub(crate) const HOOK_SHARD: u32 = u32::MAX;

/// The parts that start a cell.
pub struct CellParts {
    pub(crate) id: EntityId,
    /// The number of committed records of the entity.
    pub(crate) version: u64,
    /// The persistent fields, [encoded](crate::state::save); `None` if no record ever changed them.
    pub(crate) state: Option<Bytes>,
    /// The events after this state, grouped by record.
    pub(crate) events: Vec<Bytes>,
    /// Set if `state` lacks the fields of a newer version, which the row has.
    pub(crate) kept: Option<KeptFields>,
    /// The ids of the maps among these fields.
    pub(crate) held_maps: Vec<u64>,
    /// Whether the state is stored at the start, even if nothing changes it.
    pub(crate) is_singleton: bool,
    /// Names the first hook or timer of the cell among [`Callers`]. Later ones have the following sequences.
    pub(crate) first_hook: RequestId,
    /// The entities that wait for the requests which have started the cell.
    pub(crate) callers: Callers,
    /// Whether `on_start` waits for the first handler, because the guard of the first request may not hold.
    pub(crate) begins_later: bool,
    /// Whether the first request replaces or deletes the state, which then need not be readable.
    pub(crate) begins_with_repair: bool,
    pub(crate) host: Arc<dyn Host>,
    /// The route to the entity itself.
    pub(crate) route: Arc<dyn ByteTarget>,
    pub(crate) system: ActorSystem,
}

/// A running cell.
pub trait CellHandle: Send + Sync {
    /// Puts a message into the mailbox. Unless it is `writable`, the cell takes only messages for `&self` handlers.
    fn deliver(&self, delivery: Delivery<'_>, writable: bool) -> Result<(), Undelivered>;

    /// Returns the place at which the cell learns of commits, released sends and cancelled deliveries.
    fn progress(&self) -> &Progress;

    /// Asks the cell to end after it has handled all deliveries. It reports [`Report::Gone`] or [`Report::Stays`].
    fn passivate(&self);

    /// Ends the cell after it has handled its deliveries for a limited time, even if it has work of its own. It reports [`Report::Gone`].
    fn finish(&self);

    /// Stops the cell. The running handler is cancelled at its next await, and its effects are discarded.
    fn stop(&self);

    /// Returns the request whose handler holds a thread now. Quick handlers do not count.
    fn holds_thread(&self) -> Option<RequestId>;
}

/// A message for a cell.
pub struct Delivery<'a> {
    pub(crate) request: RequestId,
    pub(crate) tag: u32,
    pub(crate) body: &'a [u8],
    /// If there is one, it has the message.
    pub(crate) guard: Option<Box<Guard>>,
    pub(crate) lineage: Lineage,
}

/// The region, as one of its cells sees it.
pub(crate) trait Host: GroupView + 'static {
    /// Takes the next report of the cell.
    fn report(&self, report: Report);

    /// Notes that the cell runs a singleton, whose `on_start` has succeeded.
    fn singleton_started(&self) {}

    /// Passes the reports on. The cell calls this when it lets other tasks run.
    fn flush(&self) {}

    /// Returns whether there is room for the reply to a request. If not, the cell postpones a handler that only reads.
    fn has_room(&self, _request: RequestId) -> bool {
        true
    }

    /// Returns whether there is room for the record of a timer.
    fn is_writable(&self) -> bool {
        true
    }

    /// Returns whether a record may have only the changed ranges of a field.
    fn may_patch(&self) -> bool {
        false
    }

    /// Returns whether a record may delete its entity.
    fn may_delete(&self) -> bool {
        false
    }

    /// Returns what a write has to wait for before its handler runs, if large replies are not committed yet.
    fn room_for_write(&self) -> Option<BoxFuture<'_, ()>> {
        None
    }

    /// Returns the gate that each handler has to pass.
    fn gate(&self) -> Option<&HandlerGate> {
        None
    }

    /// Takes the `Err` of a reminder's or a post's handler that is not tried again.
    fn dropped_error(&self, _message: &'static str, _id: &EntityId, _error: &str) {}

    /// Counts a handler that has changed the entity.
    fn changed(&self) {}

    /// Counts a handler that has panicked.
    fn panicked(&self, _id: &EntityId) {}

    /// Counts a handler that has deleted the entity.
    fn deleted(&self) {}

    /// Notes that an `on_stop` gets more time, because it queues behind other hooks.
    fn extended_on_stop(&self) {}

    /// Counts an `on_stop` that has failed or timed out.
    fn lost_on_stop(&self) {}

    /// Measures a handler that has ended.
    fn measure(&self, _message: &'static str, _outcome: HandlerOutcome, _took: HandlerTime) {}

    /// Notes that a handler still holds its thread after this time.
    fn holds_thread(&self, _message: &'static str, _blocked: Duration) {}

    /// Returns the list for a handler that hangs. Without one, handlers are not watched.
    fn hung_handlers(&self) -> Option<&Arc<HungHandlers>> {
        None
    }

    /// Returns whether the handlers of a message have been quick so far.
    fn is_quick(&self, _message: &'static str) -> bool {
        false
    }
}

/// Why a message was not put into an entity's mailbox.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Undelivered {
    /// The bytes are not a message of the actor.
    Malformed(DecodeError),
    /// The user's `Deserialize` panicked.
    Panicked(String),
    /// The message may change state, and the cell cannot write.
    ReadOnly,
    /// The mailbox is full.
    Full,
    /// The cell has stopped.
    Stopped,
}

/// How a handler has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HandlerOutcome {
    /// It has returned a reply.
    Answered,
    /// It has panicked.
    Failed,
    /// Its changes or its reply cannot be stored.
    Refused,
}

/// News of a cell. Each delivery has one report, unless the cell is stopped or has to finish.
pub(crate) enum Report {
    Handled(Handled),
    /// There is no room for the reply. The handler has to run later, again if it has already run.
    Postponed(RequestId),
    /// A transient handler may have changed fields that are not persistent. Its own report follows.
    Changed,
    /// The actor was replaced by a new one with the same persistent fields.
    Restarted,
    /// The cell has ended, and takes no more messages.
    Gone,
    /// The cell was asked to end, but it has a running timer or future, or effects that are not released.
    Stays,
}

/// The effects of a handler or a hook.
pub(crate) struct Handled {
    pub(crate) cause: Cause,
    /// Set if it needs a record.
    pub(crate) write: Option<Write>,
    pub(crate) reply: Reply,
    pub(crate) sends: Vec<Held>,
    /// Whether the request has a guard, or begins a run. Its answer then waits for a majority, whatever the type has set.
    pub(crate) is_guarded: bool,
    /// Whether the handler has neither asked nor changed transient fields.
    pub(crate) is_repeatable: bool,
}

/// Why a handler or a hook runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    Start,
    Stop,
    Timer,
    Request(RequestId),
}

impl Cause {
    pub(crate) fn request(self) -> Option<RequestId> {
        if let Self::Request(request) = self { Some(request) } else { None }
    }
}

/// The part of a record that the cell knows.
pub(crate) struct Write {
    /// The version of the entity after the record. In a cell it only grows, also through a delete.
    pub(crate) version: u64,
    /// The changed persistent fields or the emitted events, encoded.
    pub(crate) change: Option<Vec<u8>>,
    pub(crate) operations: Vec<Operation>,
}

/// The reply to a request.
pub(crate) enum Reply {
    /// There is no request.
    None,
    Value(Vec<u8>),
    /// The handler has failed, and has changed nothing.
    Failed,
    /// The handler did not run, or its effects were discarded, for this reason.
    Refused(Refusal),
    /// Its effects were discarded, because the outbox has no room for its posts, or a queue has none for its run.
    Full,
    /// The handler has run for an earlier request with the same key, and its reply cannot be given, for this reason.
    Unknown(String),
}

impl From<Closed> for Reply {
    /// Returns the reply to a request whose guard is closed.
    fn from(closed: Closed) -> Self {
        match closed {
            Closed::Done => Self::Value(Vec::new()),
            Closed::Reply(reply) => Self::Value(reply.into()),
            Closed::UnreadableReply { key, schema } => Self::Unknown(format!(
                "the request with the key `{}` was applied, and this program cannot read its reply, which is a `{schema}`",
                label(&key)
            )),
        }
    }
}
