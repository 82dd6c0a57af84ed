//! Actors of this node that other nodes can call.

use std::any::Any;
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::task::{Context, Poll};

use parking_lot::Mutex;
use tokio::time::Instant;

use super::relay::{QueuedMessage, Relay, acknowledge};
use super::{Address, Exchange, NoEntity, export, sender};
use crate::actor::life::cell::{AnyCell, Cell, Local};
use crate::actor::life::watch::Signal;
use crate::actor::registration::Registry;
use crate::actor::registration::{Origin, Outbound};
use crate::actor::reply::ReplySink;
use crate::actor::{
    ActorId, ActorRef, ByteTarget, Env, Failure, Registered, Rejected, Routed, StopReason, Target, Terminated,
};
use crate::base::{NodeKey, line};
use crate::codec::DecodeError;
use crate::ledger::{Payload, Refusal};

/// An actor of this node that other nodes can call. It does not stop when its last reference is dropped, because the
/// references on other nodes are not counted.
pub trait Exported: Send + Sync {
    /// Puts a message into the mailbox, or into a queue if the mailbox is full. A rejected message becomes a dead
    /// letter, and its caller gets an error.
    fn deliver(self: Arc<Self>, message: InboundMessage<'_>) -> Result<(), MessageError>;

    /// Stops the actor after the current message.
    fn stop(&self);

    /// Stops the actor after all queued messages.
    fn drain(&self);

    /// Notes a link with an actor of another node.
    fn link(&self, node: NodeKey, number: u64);

    /// Removes a link with an actor of another node.
    fn unlink(&self, node: NodeKey, number: u64);

    /// Notifies the actor that a linked actor of another node has stopped.
    fn link_ended(&self, with: Address, reason: StopReason);

    /// Returns whether the actor has stopped.
    fn has_ended(&self) -> bool;

    /// Forgets a peer that is gone for good.
    fn forget(&self, peer: NodeKey);

    /// Returns the cell of the actor. References that return to their own node use it.
    fn cell(&self) -> Arc<dyn Any + Send + Sync>;

    /// Like [`ByteTarget::poll_submit`], for callers that only know a message type of the actor.
    fn poll_enter(
        &self,
        cx: &mut Context<'_>,
        message: &mut Option<Outbound>,
        ticket: &mut Option<u64>,
    ) -> Poll<Result<(), Rejected<Outbound>>>;

    /// See [`ByteTarget::cancel`].
    fn cancel(&self, ticket: u64) -> bool;

    /// Returns the environment that all references of the system share.
    fn env(&self) -> &Env;

    /// Returns the name given when the actor was spawned.
    fn name(&self) -> Option<&str>;

    /// Returns the address of the actor.
    fn address(&self) -> Option<Address>;
}

/// An encoded message for an actor.
pub struct InboundMessage<'a> {
    /// The node that sent the message.
    pub from: NodeKey,
    /// The sequence number of the message among those that the node sent to the actor.
    pub sequence: u64,
    /// The tag of the message type.
    pub tag: u32,
    /// The encoded message.
    pub body: &'a [u8],
    /// The receiver of the reply.
    pub sink: Option<Arc<dyn ReplySink>>,
    /// The sender, if the message names one.
    pub sender: Option<Address>,
    /// The time after which nobody waits for the reply.
    pub deadline: Option<Instant>,
}

/// A message that the actor does not handle, or whose decoder panicked. No handler ran.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{why}", why = line(.why))]
pub struct MessageError {
    /// The cause.
    pub why: String,
}

// These functions take their arguments by value, so that they are also dropped here and not in the code of each actor.
impl MessageError {
    fn malformed(error: DecodeError) -> Self {
        Self { why: Refusal::to_decode(Payload::Message, &error).to_string() }
    }

    /// Returns the refusal. This released type has only its sentence.
    pub(crate) fn into_refusal(self) -> Refusal {
        Refusal::from_sentence(&self.why)
    }

    fn panicked(panic: Box<dyn Any + Send>) -> Self {
        Self { why: format!("the decoder panicked: {}", Failure::from_panic(panic).reason) }
    }
}

/// Creates references to actors of a type of which only the wire name is known.
pub trait RemoteType: Send + Sync {
    /// Returns the exported actor of a cell; `None` if the cell has another type.
    fn exported(&self, cell: Arc<dyn Any + Send + Sync>) -> Option<Arc<dyn Exported>>;

    /// Returns an `ActorRef` to an actor of this type; `None` if the destination has another type.
    fn reference(&self, destination: Destination) -> Option<Box<dyn Any + Send + Sync>>;
}

/// The destination of a reference.
pub enum Destination {
    /// An actor of this node.
    Home(Arc<dyn Exported>),
    /// An actor of another node, a stopped actor, or an entity.
    Away(Arc<dyn ByteTarget>),
}

impl Destination {
    /// Resolves an address for a node.
    pub(super) fn of(exchange: Arc<dyn Exchange>, address: Address) -> Result<Self, NoEntity> {
        if let Some((entity_type, id)) = address.entity() {
            let entities = exchange.entities().ok_or(NoEntity::NoNode)?;
            return entities.route_by_tag(entity_type, &address.actor, id).map(Self::Away);
        }

        let home = (address.node == exchange.node()).then(|| exchange.exported(address.number)).flatten();
        Ok(home.map_or_else(|| Self::Away(exchange.route(address)), Self::Home))
    }
}

/// The [`RemoteType`] of the actor `A`.
pub struct Of<A>(PhantomData<fn() -> A>);

impl<A> Of<A> {
    /// The only value of this type.
    pub const NEW: Self = Self(PhantomData);
}

impl<A: Registered> RemoteType for Of<A> {
    fn exported(&self, cell: Arc<dyn Any + Send + Sync>) -> Option<Arc<dyn Exported>> {
        let cell = cell.downcast::<Cell<A>>().ok()?;
        Some(Arc::new(Export { local: cell.reference(), relay: Mutex::default() }))
    }

    fn reference(&self, destination: Destination) -> Option<Box<dyn Any + Send + Sync>> {
        Some(Box::new(match destination {
            Destination::Home(exported) => ActorRef::local(exported.cell().downcast::<Cell<A>>().ok()?.reference()),
            Destination::Away(route) => ActorRef::remote(Arc::new(Routed::<A>::new(route))),
        }))
    }
}

/// The [`Exported`] of an actor.
pub(super) struct Export<A: Registered> {
    pub(super) local: Local<A>,
    pub(super) relay: Mutex<Relay<A>>,
}

impl<A: Registered> Export<A> {
    /// Decodes a message. References in it belong to the actor's node. `Deserialize` is the user's code and may panic.
    fn read(&self, tag: u32, body: &[u8], origin: Origin) -> Result<A::Msg, MessageError> {
        let _inside = Target::<A>::env(&self.local).enter();
        match catch_unwind(AssertUnwindSafe(|| A::decode(tag, body, origin))) {
            Ok(Ok(msg)) => Ok(msg),
            Ok(Err(error)) => Err(MessageError::malformed(error)),
            Err(panic) => Err(MessageError::panicked(panic)),
        }
    }

    /// Calls [`Target::poll_send`]. A function of its own, so that it is compiled once for all messages from outside.
    #[inline(never)]
    pub(super) fn poll_deliver(
        &self,
        cx: &mut Context<'_>,
        msg: &mut Option<A::Msg>,
        ticket: &mut Option<u64>,
    ) -> Poll<Result<(), Rejected<A::Msg>>> {
        Target::<A>::poll_send(&self.local, cx, msg, ticket)
    }
}

fn link_ended(cell: &dyn AnyCell, with: Address, reason: StopReason) {
    let actor = Registry::get_or_load().get(&with.actor);
    let who = ActorId::remote(actor.map_or("an actor", |known| known.name), with);
    cell.signal(Signal::LinkEnded(Terminated { who, reason }));
}

impl<A: Registered> Exported for Export<A> {
    fn deliver(self: Arc<Self>, message: InboundMessage<'_>) -> Result<(), MessageError> {
        let InboundMessage { from, sequence, tag, body, sink, sender, deadline } = message;
        let sender = sender.and_then(|address| sender::of(self.local.cell().shared(), address));
        match self.read(tag, body, Origin { sink, sender }) {
            Ok(msg) => {
                self.deliver_or_queue(QueuedMessage { msg: Some(msg), ticket: None, deadline, from, sequence });
                Ok(())
            }
            Err(error) => {
                let due = self.relay.lock().acknowledged.taken(from, sequence);
                acknowledge(self.local.cell(), from, due);
                Err(error)
            }
        }
    }

    fn stop(&self) {
        self.local.cell().stop();
    }

    fn drain(&self) {
        self.local.cell().drain();
    }

    fn link(&self, node: NodeKey, number: u64) {
        self.local.cell().sideband.link_remote((node, number));
    }

    fn unlink(&self, node: NodeKey, number: u64) {
        self.local.cell().sideband.unlink_remote((node, number));
    }

    fn link_ended(&self, with: Address, reason: StopReason) {
        link_ended(&**self.local.cell(), with, reason);
    }

    fn has_ended(&self) -> bool {
        self.local.cell().sideband.has_ended()
    }

    fn forget(&self, peer: NodeKey) {
        self.relay.lock().acknowledged.forget(peer);
    }

    fn cell(&self) -> Arc<dyn Any + Send + Sync> {
        Arc::clone(self.local.cell()) as _
    }

    fn poll_enter(
        &self,
        cx: &mut Context<'_>,
        message: &mut Option<Outbound>,
        ticket: &mut Option<u64>,
    ) -> Poll<Result<(), Rejected<Outbound>>> {
        let outbound = message.take();
        let read = outbound.as_ref().map(|outbound| self.read(outbound.tag, &outbound.body, Origin::default()));
        let mut msg = match read.transpose() {
            Ok(msg) => msg,
            Err(error) => {
                let failure = Box::new(error.into_refusal().into());
                return Poll::Ready(Err(Rejected::Refused { message: outbound, failure }));
            }
        };
        let sent = self.poll_deliver(cx, &mut msg, ticket);
        sent.map_err(|rejected| match (rejected, outbound) {
            (Rejected::Full(_), Some(outbound)) => Rejected::Full(outbound),
            (Rejected::Unavailable { reason, .. }, message) => Rejected::Unavailable { message, reason },
            (Rejected::Refused { failure, .. }, message) => Rejected::Refused { message, failure },
            (_, outbound) => Rejected::Closed(outbound),
        })
    }

    fn cancel(&self, ticket: u64) -> bool {
        Target::<A>::cancel(&self.local, ticket)
    }

    fn env(&self) -> &Env {
        Target::<A>::env(&self.local)
    }

    fn name(&self) -> Option<&str> {
        Target::<A>::name(&self.local)
    }

    fn address(&self) -> Option<Address> {
        export::export(Arc::clone(self.local.cell()) as _, Some(&Of::<A>::NEW)).ok()
    }
}
