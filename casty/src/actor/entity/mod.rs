//! The cell of an entity. It holds back the effects of its handlers until they are committed.
//!
//! The cell runs handlers like a local cell does. It passes the effects of each handler (changed state, reply, sent
//! messages) to a [`Journal`], which decides when to release them. The state in memory may be ahead of the committed
//! state, but nothing that depends on uncommitted state leaves the cell.

mod blocking;
mod deep;
mod instance;
mod keep;
mod life;
mod measured;
mod progress;
mod threads;

#[cfg(all(test, feature = "cluster"))]
mod tests;

use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use self::blocking::MayBlock;
use self::deep::Deep;
use self::instance::{Instance, Item};
pub use self::keep::{Fields, Keep, Nothing};
use self::life::CellTask;
pub use self::measured::HandlerTime;
pub(super) use self::measured::Measured;
use self::progress::Progress;
pub(crate) use self::threads::HandlerThreads;
use super::mailbox::{Mailbox, Overflow, Refused};
use super::scope::Held;
use super::{Access, ActorSystem, ByteTarget, Env, Failure, FromId, Registered};
use crate::actor::registration::Origin;
use crate::actor::reply::{ReplySink, SinkReply};
use crate::base::{BoxError, Callers, EntityId, RequestId};
use crate::codec::DecodeError;
use crate::state::Layout;

/// The most messages that wait in the mailbox of one entity. The windows of the callers keep the number far below this
/// limit.
const ENTITY_MAILBOX_CAPACITY: usize = 65_536;

/// The largest effect of one handler, in bytes: the entity's state, its id and the reply. They become one record of a
/// log.
pub(crate) const EFFECT_BYTES_MAX: usize = 3 << 20;

/// The largest snapshot that may precede the events of a new state version, in bytes. The snapshot has a log entry of
/// its own.
pub(crate) const SNAPSHOT_BYTES_MAX: usize = (8 << 20) - (64 << 10);

/// An actor type that can run as an entity.
pub trait EntityType: Send + Sync {
    /// Returns the layout of the persistent fields; `None` if the actor has none.
    fn layout(&self) -> Option<&'static Layout>;

    /// Returns whether the actor has an `on_stop`.
    fn has_on_stop(&self) -> bool {
        false
    }

    /// Starts a cell. Its `on_start` runs later, in the task of the cell.
    ///
    /// # Errors
    ///
    /// Returns an error if the actor cannot be created, or its state cannot be read.
    fn activate(&self, spec: CellSpec) -> Result<Arc<dyn EntityCell>, BoxError>;
}

/// The name of [`CellSpec`] in the first release.
#[doc(hidden)]
pub use self::CellSpec as Birth;

/// The parts that start a cell.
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

/// Why a handler did not run whose caller has given up. If the entity was idle before, the node has too much work, and the senders should
/// send less. Otherwise, only this entity has.
pub(crate) const TOO_MUCH_WORK: &str = "the node has too much work";
const GIVEN_UP: &str = "the caller no longer waits";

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

/// How a handler has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HandlerOutcome {
    /// It has returned a reply.
    Answered,
    /// It has panicked.
    Failed,
    /// Its changes or its reply cannot be stored.
    Refused,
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

/// The [`EntityType`] of the actor `A`. `K` defines its persistent state.
pub struct Of<A, K>(PhantomData<fn() -> (A, K)>);

impl<A, K> Of<A, K> {
    /// The only value of this type.
    pub const NEW: Self = Self(PhantomData);
}

impl<A: Registered + FromId, K: Keep<A>> EntityType for Of<A, K> {
    fn layout(&self) -> Option<&'static Layout> {
        K::LAYOUT
    }

    fn has_on_stop(&self) -> bool {
        A::HAS_STOP
    }

    fn activate(&self, spec: CellSpec) -> Result<Arc<dyn EntityCell>, BoxError> {
        let core = CellCore::new(&spec);
        let cell =
            Arc::new(Cell { mailbox: Mailbox::new(ENTITY_MAILBOX_CAPACITY, Overflow::Fail), core: core.clone() });
        CellTask::start(spec, core, A::NAME, K::LAYOUT, &mut |id, route, system| {
            Ok(Box::new(Instance::<A, K>::new(id, route, system, cell.clone())?))
        })?;
        Ok(cell)
    }
}

/// The part of a cell that the region uses.
struct Cell<A: Registered> {
    mailbox: Mailbox<Item<A>>,
    core: Arc<CellCore>,
}

/// The parts of a cell that do not depend on the actor's type.
struct CellCore {
    progress: Arc<Progress>,
    sink: Arc<CellSink>,
    env: Arc<Env>,
    deep: Arc<Deep>,
    may_block: Arc<MayBlock>,
}

impl CellCore {
    fn new(spec: &CellSpec) -> Arc<Self> {
        let progress = Arc::new(Progress::new(spec.version));
        let (sink, deep, may_block) = (Arc::default(), Arc::default(), MayBlock::new());
        Arc::new(Self { progress, sink, env: Arc::clone(spec.system.env()), deep, may_block })
    }
}

impl<A: Registered> EntityCell for Cell<A> {
    fn deliver(&self, request: RequestId, tag: u32, body: &[u8], writable: bool) -> Result<(), Undelivered> {
        let _inside = self.core.env.enter();
        let origin = Origin::answered_to(self.core.sink.clone());
        let decode = || self.core.deep.watch(|| A::decode(tag, body, origin));
        let decoded = catch_unwind(AssertUnwindSafe(decode));
        let msg = decoded.map_err(|panic| Undelivered::Panicked(Failure::from_panic(panic).reason))?;
        let msg = msg.map_err(Undelivered::Malformed)?;
        if !writable && A::access(&msg) == Access::Write {
            return Err(Undelivered::ReadOnly);
        }
        self.mailbox.try_send(Item { request, msg }).map_err(|refused| match refused {
            Refused::Full(_) | Refused::Displaced(_) => Undelivered::Full,
            Refused::Closed(_) => Undelivered::Stopped,
        })
    }

    fn committed(&self, version: u64) {
        self.core.progress.commit(version);
    }

    fn released(&self, sends: u64) {
        self.core.progress.release(sends);
    }

    fn has_come_to(&self, version: u64, sends: u64) -> bool {
        self.core.progress.has_come_to(version, sends)
    }

    fn passivate(&self) {
        self.mailbox.signal();
    }

    fn finish(&self) {
        self.core.progress.finish();
        self.mailbox.close();
    }

    fn holds_thread(&self) -> Option<RequestId> {
        self.core.may_block.holds_thread().map(|handler| handler.request)
    }

    fn stop(&self) {
        self.core.progress.stop();
        self.mailbox.stop();
    }
}

/// Receives the reply of the running handler.
#[derive(Default)]
struct CellSink(parking_lot::Mutex<Option<SinkReply>>);

impl CellSink {
    fn take(&self) -> Option<SinkReply> {
        self.0.lock().take()
    }
}

impl ReplySink for CellSink {
    fn complete(&self, reply: SinkReply) {
        *self.0.lock() = Some(reply);
    }
}
