//! The end of a cell that its region holds: the mailbox, and the signals to the task.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use super::deep::Deep;
use super::instance::{Content, Item};
use super::may_block::MayBlock;
use super::{CellHandle, CellParts, Delivery, Progress, Undelivered};
use crate::actor::mailbox::{Mailbox, Overflow, Refused};
use crate::actor::registration::Origin;
use crate::actor::reply::{ReplySink, SinkReply};
use crate::actor::{Access, Env, Failure, Registered};
use crate::base::RequestId;

/// The most messages that wait in the mailbox of one entity. The windows of the callers keep the number far below this
/// limit.
const ENTITY_MAILBOX_CAPACITY: usize = 65_536;

/// The region puts requests into this, and the instance takes them out.
pub(super) struct Inbox<A: Registered> {
    pub(super) mailbox: Mailbox<Item<A>>,
    pub(super) shared: Arc<Shared>,
}

/// The parts that the inbox shares with the task. They do not depend on the actor's type.
pub(super) struct Shared {
    pub(super) progress: Arc<Progress>,
    pub(super) env: Arc<Env>,
    pub(super) deep: Deep,
    pub(super) may_block: Arc<MayBlock>,
    /// The reply of the running handler.
    reply: Mutex<Option<SinkReply>>,
    has_no_value: AtomicBool,
}

impl Shared {
    pub(super) fn new(parts: &CellParts) -> Arc<Self> {
        Arc::new(Self {
            progress: Arc::new(Progress::new(parts.version)),
            env: Arc::clone(parts.system.env()),
            deep: Deep::default(),
            may_block: MayBlock::new(),
            reply: Mutex::default(),
            has_no_value: AtomicBool::new(false),
        })
    }

    /// Returns the reply of a handler, and whether it has a value that may show the state.
    pub(super) fn take_reply(&self) -> (Option<SinkReply>, bool) {
        (self.reply.lock().take(), !self.has_no_value.swap(false, Ordering::Relaxed))
    }
}

impl<A: Registered> Inbox<A> {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        // Most entities never have two messages at once.
        let mailbox = Mailbox::with_buffer(ENTITY_MAILBOX_CAPACITY, Overflow::Fail, Vec::with_capacity(1));
        Self { mailbox, shared }
    }

    pub(super) fn decode(&self, tag: u32, body: &[u8]) -> Result<A::Msg, Undelivered> {
        let _inside = self.shared.env.enter();
        let origin = Origin::answered_to(self.shared.clone());
        let decode = || self.shared.deep.watch(|| A::decode(tag, body, origin));
        let decoded = catch_unwind(AssertUnwindSafe(decode));
        let msg = decoded.map_err(|panic| Undelivered::Panicked(Failure::from_panic(panic).reason))?;
        msg.map_err(Undelivered::Malformed)
    }
}

impl<A: Registered> CellHandle for Inbox<A> {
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
        &self.shared.progress
    }

    fn passivate(&self) {
        self.mailbox.signal();
    }

    fn finish(&self) {
        self.shared.progress.finish();
        self.mailbox.close();
    }

    fn holds_thread(&self) -> Option<RequestId> {
        self.shared.may_block.holds_thread().map(|handler| handler.request)
    }

    fn stop(&self) {
        self.shared.progress.stop();
        self.mailbox.stop();
    }
}

impl ReplySink for Shared {
    fn complete(&self, reply: SinkReply) {
        *self.reply.lock() = Some(reply);
    }

    fn note_no_value(&self) {
        self.has_no_value.store(true, Ordering::Relaxed);
    }
}
