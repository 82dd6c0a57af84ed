//! The cell of an entity. It holds back the effects of its handlers until they are committed.
//!
//! The cell runs handlers like a local cell does. It passes the effects of each handler (changed state, reply, sent
//! messages) to its region, which decides when to release them. The state in memory may be ahead of the committed
//! state, but nothing that depends on uncommitted state leaves the cell.

mod blocking;
mod compat;
mod data;
mod deep;
mod effects;
mod entries;
mod flows;
mod gate;
mod guards;
mod hooks;
mod instance;
mod interface;
mod keep;
mod ledger;
mod life;
mod measured;
mod progress;
mod put;
mod threads;

#[cfg(all(test, feature = "cluster"))]
mod tests;

use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;

use self::blocking::MayBlock;
pub use self::compat::{Effect, EntityCell, Journal, What};
#[cfg(feature = "export")]
pub(crate) use self::data::{MAP_VALUE_BYTES_MAX, SORT_KEY_BYTES_MAX};
use self::deep::Deep;
pub(crate) use self::gate::HandlerGate;
use self::instance::{Content, Instance, Item};
pub(crate) use self::interface::{
    Cause, CellHandle, CellParts, Completing, Delivery, HOOK_SHARD, Handled, Host, Maker, Reply, Report, Rows,
    RunEvent, Seen, Write,
};
pub use self::keep::{Fields, Keep, Nothing};
pub(super) use self::ledger::Ledger;
use self::life::CellTask;
pub use self::measured::HandlerTime;
pub(super) use self::measured::Measured;
pub(crate) use self::progress::Progress;
pub(crate) use self::threads::HandlerThreads;
use super::flow::FlowOf;
use super::mailbox::{Mailbox, Overflow, Refused};
use super::{Access, ActorSystem, ByteTarget, Env, Failure, FromId, Registered};
use crate::actor::registration::Origin;
use crate::actor::reply::{ReplySink, SinkReply};
use crate::base::{BoxError, EntityId, RequestId};
use crate::codec::DecodeError;
use crate::state::{Declared, Layout, Reader};

/// The most messages that wait in the mailbox of one entity. The windows of the callers keep the number far below this
/// limit.
const ENTITY_MAILBOX_CAPACITY: usize = 65_536;

/// The largest effect of one handler, in bytes: the entity's state, its id and the reply. They become one record of a
/// log.
pub(crate) const EFFECT_BYTES_MAX: usize = 3 << 20;

/// The largest snapshot that may precede the events of a new state version, in bytes. The snapshot has a log entry of
/// its own.
pub(crate) const SNAPSHOT_BYTES_MAX: usize = (8 << 20) - (64 << 10);

/// The name of [`CellSpec`] in the first release.
#[doc(hidden)]
pub use self::CellSpec as Birth;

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

/// An actor type that can run as an entity.
pub trait EntityType: Send + Sync {
    /// Returns the layout of the persistent fields; `None` if the actor has none.
    fn layout(&self) -> Option<&'static Layout>;

    /// Returns whether the actor has an `on_stop`.
    fn has_on_stop(&self) -> bool {
        false
    }

    /// Returns whether all fields of the actor are persistent.
    fn keeps_all(&self) -> bool {
        false
    }

    /// Returns the oldest version whose programs may run the state, if the actor has `back_to`.
    fn back_to(&self) -> Option<u32> {
        None
    }

    /// Returns the maps and the indexes of the state.
    #[doc(hidden)]
    fn declared(&self) -> &'static Declared {
        &Declared::NONE
    }

    /// Returns the flows of the actor.
    #[doc(hidden)]
    fn flows(&self) -> &'static [FlowOf] {
        &[]
    }

    /// Starts a cell. Its `on_start` runs later, in the task of the cell.
    ///
    /// # Errors
    ///
    /// Returns an error if the actor cannot be created, or its state cannot be read.
    fn activate(&self, spec: CellSpec) -> Result<Arc<dyn EntityCell>, BoxError>;

    /// Starts a cell for a region, like [`activate`](Self::activate).
    #[doc(hidden)]
    fn start(&self, _parts: CellParts) -> Result<Arc<dyn CellHandle>, BoxError> {
        Err("only `#[actor]` can define an entity type".into())
    }
}

impl dyn EntityType {
    /// Returns what a program with this actor stores and reads; `None` if the actor has no state.
    pub(crate) fn reader(&self) -> Option<Reader> {
        Some(Reader { back_to: self.back_to(), ..self.layout()?.reader().with(self.declared()) })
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
pub enum HandlerOutcome {
    /// It has returned a reply.
    Answered,
    /// It has panicked.
    Failed,
    /// Its changes or its reply cannot be stored.
    Refused,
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

    fn keeps_all(&self) -> bool {
        K::KEEPS_ALL
    }

    fn back_to(&self) -> Option<u32> {
        K::BACK_TO
    }

    fn declared(&self) -> &'static Declared {
        K::DECLARED
    }

    fn flows(&self) -> &'static [FlowOf] {
        A::__FLOWS
    }

    fn activate(&self, spec: CellSpec) -> Result<Arc<dyn EntityCell>, BoxError> {
        compat::activate(self, spec)
    }

    fn start(&self, parts: CellParts) -> Result<Arc<dyn CellHandle>, BoxError> {
        let core = CellCore::new(&parts);
        // Most entities never have two messages at once.
        let mailbox = Mailbox::with_buffer(ENTITY_MAILBOX_CAPACITY, Overflow::Fail, Vec::with_capacity(1));
        let cell = Arc::new(Cell { mailbox, core: core.clone() });
        CellTask::start(parts, core, K::LAYOUT, &mut |ledger, route, system| {
            Ok(Box::new(Instance::<A, K>::new(ledger, route, system, cell.clone())?))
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
    env: Arc<Env>,
    deep: Deep,
    may_block: Arc<MayBlock>,
    /// The reply of the running handler.
    reply: parking_lot::Mutex<Option<SinkReply>>,
    has_no_value: AtomicBool,
}

impl CellCore {
    fn new(parts: &CellParts) -> Arc<Self> {
        let progress = Arc::new(Progress::new(parts.version));
        let (env, may_block) = (Arc::clone(parts.system.env()), MayBlock::new());
        let (deep, reply, has_no_value) = Default::default();
        Arc::new(Self { progress, env, deep, may_block, reply, has_no_value })
    }

    /// Returns the reply of a handler, and whether it has a value that may show the state.
    fn take_reply(&self) -> (Option<SinkReply>, bool) {
        (self.reply.lock().take(), !self.has_no_value.swap(false, Ordering::Relaxed))
    }
}

impl<A: Registered> Cell<A> {
    fn decode(&self, tag: u32, body: &[u8]) -> Result<A::Msg, Undelivered> {
        let _inside = self.core.env.enter();
        let origin = Origin::answered_to(self.core.clone());
        let decode = || self.core.deep.watch(|| A::decode(tag, body, origin));
        let decoded = catch_unwind(AssertUnwindSafe(decode));
        let msg = decoded.map_err(|panic| Undelivered::Panicked(Failure::from_panic(panic).reason))?;
        msg.map_err(Undelivered::Malformed)
    }
}

impl<A: Registered> CellHandle for Cell<A> {
    fn deliver(&self, delivery: Delivery<'_>, writable: bool) -> Result<(), Undelivered> {
        let Delivery { request, tag, body, guard, lineage } = delivery;
        let content = match guard {
            Some(guard) => Content::Guard(guard),
            None => Content::Message(self.decode(tag, body)?),
        };
        if !writable && !matches!(&content, Content::Message(msg) if A::access(msg) == Access::Read) {
            return Err(Undelivered::ReadOnly);
        }
        self.mailbox.try_send(Item { request, lineage, content }).map_err(|refused| match refused {
            Refused::Full(_) | Refused::Displaced(_) => Undelivered::Full,
            Refused::Closed(_) => Undelivered::Stopped,
        })
    }

    fn progress(&self) -> &Progress {
        &self.core.progress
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

impl ReplySink for CellCore {
    fn complete(&self, reply: SinkReply) {
        *self.reply.lock() = Some(reply);
    }

    fn note_no_value(&self) {
        self.has_no_value.store(true, Ordering::Relaxed);
    }
}
