//! References to actors of any type that handle a certain message.

use std::fmt;
use std::future::Future;
use std::hash::{Hash, Hasher};
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;

use super::send::{SendRequest, try_send};
use super::target::Ended;
use crate::actor::error::SendError;
use crate::actor::remote::{Address, ExportError, Far};
use crate::actor::reply::Port;
use crate::actor::{ActorId, ByteTarget, Handles, Message, StopReason, Target, WireMessage};

/// A reference to an actor of any type that handles `M`. Like an `ActorRef`, it keeps the actor running and can be sent to
/// other nodes.
pub struct Recipient<M>(Arc<dyn Deliver<M>>);

impl<M: Message> Recipient<M> {
    /// Creates a recipient that sends to `target`.
    pub(crate) fn new<A: Handles<M>, T: Target<A>>(target: T) -> Self {
        Self(Arc::new(Typed { target, actor: PhantomData }))
    }

    /// Sends a message. Waits while the mailbox is full.
    pub async fn send(&self, msg: M) -> Result<(), SendError<M>> {
        // Usually there is room, and the future need not be boxed.
        match self.0.try_deliver(msg) {
            Err(SendError::Full(msg)) => self.0.deliver(msg).await,
            done => done,
        }
    }

    /// Returns the id of the actor, the pool or the entity.
    pub fn id(&self) -> ActorId {
        self.0.id()
    }

    /// Waits until the actor has stopped, and returns the reason, like [`ActorRef::end`](crate::actor::ActorRef::end). An entity never ends.
    pub async fn end(&self) -> StopReason {
        self.0.ended().await
    }

    /// Sends a message. Returns the message in the error if the mailbox is full.
    pub fn try_send(&self, msg: M) -> Result<(), SendError<M>> {
        self.0.try_deliver(msg)
    }
}

impl<M> Clone for Recipient<M> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

/// Recipients are equal if they refer to the same actor.
impl<M> PartialEq for Recipient<M> {
    fn eq(&self, other: &Self) -> bool {
        self.0.id() == other.0.id()
    }
}

impl<M> Eq for Recipient<M> {}

impl<M> Hash for Recipient<M> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.id().hash(state);
    }
}

impl<M> fmt::Debug for Recipient<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Recipient<{}>({})", std::any::type_name::<M>(), self.0.id())
    }
}

impl<M: WireMessage> Recipient<M> {
    /// Creates a recipient that sends through `route` to the actor at `address`.
    pub(in crate::actor) fn far(route: Arc<dyn ByteTarget>, address: Address) -> Self {
        Self(Arc::new(Far::new(route, address)))
    }
}

impl<M> Recipient<M> {
    /// Returns the address of the actor for other nodes.
    pub(in crate::actor) fn address(&self) -> Result<Address, ExportError> {
        self.0.address()
    }
}

pub(in crate::actor) type Delivery<'a, M> = Pin<Box<dyn Future<Output = Result<(), SendError<M>>> + Send + 'a>>;

/// Delivers messages of one type to an actor of any type.
pub(in crate::actor) trait Deliver<M>: Send + Sync {
    fn try_deliver(&self, msg: M) -> Result<(), SendError<M>>;
    fn deliver(&self, msg: M) -> Delivery<'_, M>;
    fn id(&self) -> ActorId;
    fn ended(&self) -> Ended<'_>;
    fn address(&self) -> Result<Address, ExportError>;
}

struct Typed<A, T> {
    target: T,
    actor: PhantomData<fn() -> A>,
}

impl<M: Message, A: Handles<M>, T: Target<A>> Deliver<M> for Typed<A, T> {
    fn try_deliver(&self, msg: M) -> Result<(), SendError<M>> {
        try_send::<A, T, M>(&self.target, A::wrap(msg, Port::none()))
    }

    fn deliver(&self, msg: M) -> Delivery<'_, M> {
        Box::pin(SendRequest::<A, T, M>::new(&self.target, Some(A::wrap(msg, Port::none()))))
    }

    fn id(&self) -> ActorId {
        self.target.id()
    }

    fn ended(&self) -> Ended<'_> {
        self.target.ended()
    }

    fn address(&self) -> Result<Address, ExportError> {
        self.target.address()
    }
}
