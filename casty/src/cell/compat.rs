//! The interface of cells in the releases 0.1.0, as an adapter to the [private one](super::interface). casty does not use it, and no
//! feature extends it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::interface::{Cause, CellHandle, CellParts, Delivery, HOOK_SHARD, Handled, Host, Reply, Report, Write};
use super::{EntityType, HandlerOutcome, Undelivered};
use crate::actor::reply::SinkReply;
use crate::actor::scope::Held;
use crate::actor::{ActorSystem, ByteTarget, HandlerTime};
use crate::base::{BoxError, Callers, EntityId, NodeKey, RequestId, SessionId};
use crate::ledger::GroupView;

/// The parts that start a cell with a [`Journal`].
pub struct CellSpec {
    /// The id of the entity.
    pub id: EntityId,
    /// The number of committed records of the entity.
    pub version: u64,
    /// The persistent fields, [encoded](crate::state::save); `None` if no record ever changed them.
    pub state: Option<Bytes>,
    /// The events after this state, grouped by record.
    pub events: Vec<Bytes>,
    /// The journal that receives the effects of the handlers.
    pub journal: Arc<dyn Journal>,
    /// The route to the entity itself.
    pub route: Arc<dyn ByteTarget>,
    /// The actor system of the node.
    pub system: ActorSystem,
}

/// A loaded entity.
pub trait EntityCell: Send + Sync {
    /// Puts a message into the mailbox. If `writable` is false, accepts only messages that a `&self` handler takes.
    fn deliver(&self, request: RequestId, tag: u32, body: &[u8], writable: bool) -> Result<(), Undelivered>;

    /// Notifies the cell that its records up to `version` are committed.
    fn committed(&self, version: u64);

    /// Notifies the cell that the messages of its first `sends` handlers have left. Only handlers that sent messages
    /// count.
    fn released(&self, sends: u64);

    /// Returns whether the cell was notified that its records up to `version` are committed, and that the messages of its
    /// first `sends` sending handlers have left.
    fn has_come_to(&self, version: u64, sends: u64) -> bool;

    /// Asks the cell to end after it has handled all delivered messages. The cell then records [`What::Gone`], or
    /// [`What::Stays`] if it still has work of its own.
    fn passivate(&self);

    /// Ends the cell after it has handled all delivered messages, even if it still has work of its own. The cell then
    /// records [`What::Gone`].
    fn finish(&self) {
        self.passivate();
    }

    /// Returns the request whose handler holds a thread now, without an `await` that lets other tasks run. Quick handlers do not count.
    fn holds_thread(&self) -> Option<RequestId> {
        None
    }

    /// Stops the cell. The running handler is cancelled at its next await, and its effects are discarded.
    fn stop(&self);
}

/// Receives the effects of a cell, in the order in which its handlers end.
pub trait Journal: Send + Sync + 'static {
    /// Records the effect of a handler that has ended.
    fn record(&self, effect: Effect);

    /// Passes on what was recorded. The cell calls this when it lets other tasks run.
    fn deliver(&self) {}

    /// Returns whether there is room for the reply to a request. If not, the cell does not run a handler that only
    /// reads, and [postpones](Self::postpone) its request.
    fn has_room(&self, _request: RequestId) -> bool {
        true
    }

    /// Returns the entities that wait for the answer to a request.
    fn callers(&self, _request: RequestId) -> Callers {
        None
    }

    /// Returns whether the caller of a request still waits. If not, the handler does not run.
    fn is_wanted(&self, _request: RequestId) -> bool {
        true
    }

    /// Takes back a request whose handler did not run because there is no room for its reply.
    fn postpone(&self, _request: RequestId) {}

    /// Measures a handler that has ended.
    fn measure(&self, _message: &'static str, _outcome: HandlerOutcome, _took: HandlerTime) {}

    /// Notes that a handler still holds its thread after this time.
    fn holds_thread(&self, _message: &'static str, _blocked: Duration) {}

    /// Returns whether the handlers of a message have been quick so far.
    fn is_quick(&self, _message: &'static str) -> bool {
        false
    }
}

/// The effect of a handler.
pub struct Effect {
    /// The request that the effect answers; `None` for `on_start`, [`What::Gone`] and [`What::Stays`].
    pub request: Option<RequestId>,
    /// The outcome.
    pub what: What,
    /// The messages that the handler sent.
    pub held: Vec<Held>,
}

/// The kinds of [`Effect`].
#[derive(Debug, PartialEq, Eq)]
pub enum What {
    /// A `&mut self` handler or `on_start` has ended, or a `&mut self` handler has failed. The journal makes a record
    /// of it.
    Write {
        /// The version of the entity after the record.
        version: u64,
        /// The changed persistent fields or the emitted events, encoded.
        change: Option<Vec<u8>>,
        /// The reply.
        reply: SinkReply,
    },
    /// A `&self` handler has ended. It needs no record.
    Read {
        /// The reply.
        reply: SinkReply,
    },
    /// The message was not handled, or its effects were discarded.
    Refused {
        /// The reason.
        reason: String,
    },
    /// The cell has ended, by itself or because it was [asked](EntityCell::passivate) or [told](EntityCell::finish) to. It
    /// takes no more messages.
    Gone,
    /// The cell was asked to end but continues: it has a running timer or future, or its last effects are not released
    /// yet.
    Stays,
}

/// Starts a cell that reports to a journal.
pub(super) fn activate(actor: &dyn EntityType, spec: CellSpec) -> Result<Arc<dyn EntityCell>, BoxError> {
    let CellSpec { id, version, state, events, journal, route, system } = spec;
    let host = Arc::new(JournalHost(journal.clone()));
    let session = SessionId { origin: NodeKey(0), entity_type: route.entity_type().unwrap_or(0), shard: HOOK_SHARD };
    let (is_singleton, first_hook, callers) = (false, RequestId { session, sequence: 0 }, None);
    let cell = actor.start(CellParts {
        id,
        version,
        state,
        events,
        kept: None,
        held_maps: Vec::new(),
        is_singleton,
        first_hook,
        callers,
        begins_later: false,
        begins_with_repair: false,
        host,
        route,
        system,
    })?;
    Ok(Arc::new(Adapter { cell, journal }))
}

struct JournalHost(Arc<dyn Journal>);

impl GroupView for JournalHost {}

impl Host for JournalHost {
    fn report(&self, report: Report) {
        let (request, what, held) = match report {
            // A journal only hears of an `on_stop` that has effects.
            Report::Handled(Handled { cause: Cause::Stop, write: None, .. }) => return,
            Report::Handled(Handled { cause, write, reply, sends, .. }) => (cause.request(), what(write, reply), sends),
            Report::Postponed(request) => return self.0.postpone(request),
            Report::Changed | Report::Restarted => return,
            Report::Gone => (None, What::Gone, Vec::new()),
            Report::Stays => (None, What::Stays, Vec::new()),
        };
        self.0.record(Effect { request, what, held });
    }

    fn flush(&self) {
        self.0.deliver();
    }

    fn has_room(&self, request: RequestId) -> bool {
        self.0.has_room(request)
    }

    fn is_wanted(&self, request: RequestId) -> bool {
        self.0.is_wanted(request)
    }

    fn measure(&self, message: &'static str, outcome: HandlerOutcome, took: HandlerTime) {
        self.0.measure(message, outcome, took);
    }

    fn holds_thread(&self, message: &'static str, blocked: Duration) {
        self.0.holds_thread(message, blocked);
    }

    fn is_quick(&self, message: &'static str) -> bool {
        self.0.is_quick(message)
    }
}

fn what(write: Option<Write>, reply: Reply) -> What {
    let reply = match reply {
        Reply::Value(bytes) => SinkReply::Value(bytes),
        Reply::Failed | Reply::None | Reply::Full | Reply::Unknown(_) => SinkReply::Failed,
        Reply::Refused(why) => return What::Refused { reason: why.to_string() },
    };
    match write {
        Some(Write { version, change, .. }) => What::Write { version, change, reply },
        None => What::Read { reply },
    }
}

struct Adapter {
    cell: Arc<dyn CellHandle>,
    journal: Arc<dyn Journal>,
}

impl EntityCell for Adapter {
    fn deliver(&self, request: RequestId, tag: u32, body: &[u8], writable: bool) -> Result<(), Undelivered> {
        self.cell.deliver(
            Delivery { request, tag, body, guard: None, lineage: self.journal.callers(request).into() },
            writable,
        )
    }

    fn committed(&self, version: u64) {
        self.cell.progress().commit(version);
    }

    fn released(&self, sends: u64) {
        self.cell.progress().release(sends);
    }

    fn has_come_to(&self, version: u64, sends: u64) -> bool {
        self.cell.progress().has_come_to(version, sends)
    }

    fn passivate(&self) {
        self.cell.passivate();
    }

    fn finish(&self) {
        self.cell.finish();
    }

    fn holds_thread(&self) -> Option<RequestId> {
        self.cell.holds_thread()
    }

    fn stop(&self) {
        self.cell.stop();
    }
}
