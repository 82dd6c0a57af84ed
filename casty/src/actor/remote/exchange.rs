//! The interface between an actor system and its node. The node knows which of its actors other nodes may call, and the
//! routes to actors of other nodes.

use std::cell::RefCell;
use std::sync::Arc;

use tokio::sync::mpsc;

use super::{Address, EntityRoutes, Exported, Flowing, Outflow, TooManyStreams};
use crate::actor::{ByteTarget, StopReason};
use crate::base::NodeKey;

/// The node of an actor system, as actor references use it.
pub trait Exchange: Send + Sync + 'static {
    /// Returns the key of this node, which names its current incarnation.
    fn node(&self) -> NodeKey;

    /// Lets other nodes call the actor with this number until it stops. Calls `make` if they could not call it before.
    /// Returns false if `make` returns `None`.
    fn export(&self, number: u64, make: &mut dyn FnMut() -> Option<Arc<dyn Exported>>)
    -> Result<bool, TooManyExported>;

    /// Returns the actor with this number, if other nodes can call it.
    fn exported(&self, number: u64) -> Option<Arc<dyn Exported>>;

    /// Returns the route to an actor of another node, or to a stopped actor of this node.
    fn route(self: Arc<Self>, address: Address) -> Arc<dyn ByteTarget>;

    /// Returns the entities of the cluster, while the node runs.
    fn entities(&self) -> Option<Arc<dyn EntityRoutes>>;

    /// Notes that an actor of this node has stopped.
    fn ended(&self, number: u64, reason: &StopReason);

    /// Links an actor of this node with an actor of another node. From then on each is notified when the other stops.
    fn link(&self, ours: Address, theirs: &Address) -> Result<(), TooManyLinks>;

    /// Removes the link between the actor with this number and the actor at `from`.
    fn unlink(&self, number: u64, from: &Address);

    /// Acknowledges all messages up to `sequence` that `from` sent to the actor with this number. They are in its
    /// mailbox, or were discarded.
    fn taken(&self, from: NodeKey, number: u64, sequence: u64);

    /// Registers a stream of items as the reply to the ask `ask` of the node `to`. The stream starts when `to` pulls
    /// its first items. Returns the number of the stream, which is unique.
    fn outflow(&self, to: NodeKey, ask: u64, items: Outflow) -> Result<u64, TooManyStreams>;

    /// Forwards the items of a stream of the node `from` to `to`, until the stream ends. Drops `to` if the node is
    /// lost.
    fn inflow(&self, from: NodeKey, stream: u64, to: mpsc::Sender<Flowing>);

    /// Allows `from` to send `items` more items of its stream.
    fn pull(&self, from: NodeKey, stream: u64, items: u32);

    /// Cancels the stream of `from`, because its receiver was dropped.
    fn abandon(&self, from: NodeKey, stream: u64);
}

/// Other nodes know too many actors of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "cannot send a reference to another node: other nodes already know {max} actors of this node, which is the limit; \
     stop some of them, or send one reference for several actors"
)]
pub struct TooManyExported {
    /// The limit.
    pub max: usize,
}

/// Too many actors of this node are linked with actors of other nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "cannot link with an actor of another node: this node already has {max} such links, which is the limit; watch the actor instead, or link fewer"
)]
pub struct TooManyLinks {
    /// The limit.
    pub max: usize,
}

thread_local! {
    static CURRENT: RefCell<Option<Arc<dyn Exchange>>> = const { RefCell::new(None) };
    static REPLY_DESTINATION: RefCell<Option<ReplyDestination>> = const { RefCell::new(None) };
}

/// The destination of the reply that this thread is encoding: its node, and the number of the ask.
type ReplyDestination = (Arc<dyn Exchange>, NodeKey, u64);

/// Returns the destination of the reply that this thread is encoding.
pub(super) fn reply_destination() -> Option<ReplyDestination> {
    REPLY_DESTINATION.try_with(|destination| destination.try_borrow().ok()?.clone()).ok().flatten()
}

/// Marks its thread as encoding a reply to an ask of another node, until it is dropped.
#[must_use = "the effect ends when this value is dropped"]
pub(in crate::actor) struct EncodingReply(Option<ReplyDestination>);

impl EncodingReply {
    pub(in crate::actor) fn new(to: Option<ReplyDestination>) -> Self {
        Self(REPLY_DESTINATION.try_with(|destination| destination.replace(to)).ok().flatten())
    }
}

impl Drop for EncodingReply {
    fn drop(&mut self) {
        let outer = self.0.take();
        drop(REPLY_DESTINATION.try_with(|destination| destination.replace(outer)));
    }
}

/// Returns the node or client for which this thread is decoding.
pub(super) fn current() -> Option<Arc<dyn Exchange>> {
    let entered = CURRENT.try_with(|current| current.try_borrow().ok()?.clone()).ok().flatten();
    // The handler of an entity decodes the values of its maps when it reads them.
    entered.or_else(|| crate::actor::scope::current()?.env()?.exchange())
}

/// Marks its thread as decoding for a node, until it is dropped. References in the decoded value then belong to that
/// node's actor system.
#[must_use = "the effect ends when this value is dropped"]
pub(crate) struct Entered(Option<Arc<dyn Exchange>>);

impl Entered {
    pub(in crate::actor) fn new(exchange: Option<Arc<dyn Exchange>>) -> Self {
        Self(swap(exchange))
    }
}

impl Drop for Entered {
    fn drop(&mut self) {
        drop(swap(self.0.take()));
    }
}

fn swap(exchange: Option<Arc<dyn Exchange>>) -> Option<Arc<dyn Exchange>> {
    CURRENT.try_with(|current| current.replace(exchange)).ok().flatten()
}
