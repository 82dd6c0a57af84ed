//! References whose messages are encoded: to an entity, or to an actor on another node.

use std::marker::PhantomData;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use super::target::Ended;
use crate::actor::registration::{Origin, Outbound};
use crate::actor::remote::{Address, ExportError};
use crate::actor::{ActorId, AskFailure, Env, Registered, Rejected, RemoteTarget, Target};
use crate::codec::EncodeError;

/// Delivers encoded messages to one actor.
pub trait ByteTarget: Send + Sync + 'static {
    /// Accepts the message, or waits for room with a `ticket`. See [`Target::poll_send`].
    fn poll_submit(
        &self,
        cx: &mut Context<'_>,
        message: &mut Option<Outbound>,
        ticket: &mut Option<u64>,
    ) -> Poll<Result<(), Rejected<Outbound>>>;

    /// Accepts the message, or fails if the caller would have to wait.
    fn try_submit(&self, message: Outbound) -> Result<(), Rejected<Outbound>>;

    /// Cancels a waiting send. Returns `true` if its message will certainly not be delivered.
    fn cancel(&self, ticket: u64) -> bool;

    /// Returns the data that all references of the system share.
    fn env(&self) -> &Env;

    /// Returns the name of the actor.
    fn name(&self) -> Option<&str>;

    /// Returns the default timeout of asks.
    fn ask_timeout(&self) -> Duration {
        self.env().ask_timeout()
    }

    /// Returns the address of the actor, if it has a fixed one. An entity has none. The cluster starts and stops its cells
    /// as needed, so an entity cannot be stopped or drained, and never ends.
    fn address(&self) -> Option<Address> {
        None
    }

    /// Returns the address for a message or a state. `actor` is the wire name of the actor's type.
    fn export(&self, actor: &'static str) -> Result<Address, ExportError> {
        self.address().ok_or(ExportError::NoPlace { actor })
    }

    /// Returns the tag of the entity type, if the actor is an entity.
    fn entity_type(&self) -> Option<u32> {
        None
    }

    /// Returns why the route leads nowhere, if it does.
    fn refusal(&self) -> Option<String> {
        None
    }

    /// Stops the actor after the current message.
    fn stop(&self) {}

    /// Stops the actor after the queued messages.
    fn drain(&self) {}

    /// Waits until the actor has stopped, or is known to be lost.
    fn ended(&self) -> Ended<'static> {
        Box::pin(std::future::pending())
    }

    /// Returns whether this node has received the news that the actor has stopped.
    fn is_over(&self) -> bool {
        false
    }
}

/// A typed target that encodes messages for a [`ByteTarget`].
pub struct Routed<A> {
    pub(crate) route: Arc<dyn ByteTarget>,
    actor: PhantomData<fn() -> A>,
}

impl<A: Registered> Routed<A> {
    /// Creates a target that sends messages of `A` through `route`.
    pub(crate) fn new(route: Arc<dyn ByteTarget>) -> Self {
        Self { route, actor: PhantomData }
    }
}

impl<A> Clone for Routed<A> {
    fn clone(&self) -> Self {
        Self { route: self.route.clone(), actor: PhantomData }
    }
}

impl<A: Registered> Target<A> for Routed<A> {
    const REPLIES_LATER: bool = false;

    fn poll_send(
        &self,
        cx: &mut Context<'_>,
        msg: &mut Option<A::Msg>,
        ticket: &mut Option<u64>,
    ) -> Poll<Result<(), Rejected<A::Msg>>> {
        // If the message is refused, `decoded` decodes it to return it. References in the message can be decoded only while
        // the thread is marked as decoding for a node.
        let _decoding = msg.is_some().then(|| self.route.env().enter());
        let mut message = match msg.take().map(A::encode).transpose() {
            Ok(message) => message,
            Err(error) => return Poll::Ready(Err(unencodable(&error))),
        };
        self.route.poll_submit(cx, &mut message, ticket).map_err(decoded::<A>)
    }

    fn try_send(&self, msg: A::Msg) -> Result<(), Rejected<A::Msg>> {
        let _decoding = self.route.env().enter();
        let message = A::encode(msg).map_err(|error| unencodable(&error))?;
        self.route.try_submit(message).map_err(decoded::<A>)
    }

    fn cancel(&self, ticket: u64) -> bool {
        self.route.cancel(ticket)
    }

    fn env(&self) -> &Env {
        self.route.env()
    }

    fn name(&self) -> Option<&str> {
        self.route.name()
    }

    fn ask_timeout(&self) -> Duration {
        self.route.ask_timeout()
    }

    fn address(&self) -> Result<Address, ExportError> {
        self.route.export(A::NAME)
    }

    fn id(&self) -> ActorId {
        id_of(A::NAME, &*self.route)
    }

    fn __rejection(&self) -> Option<Rejected<()>> {
        rejection_of(&*self.route)
    }
}

impl<A: Registered> RemoteTarget<A> for Routed<A> {
    fn poll_send(
        &self,
        cx: &mut Context<'_>,
        msg: &mut Option<A::Msg>,
        ticket: &mut Option<u64>,
    ) -> Poll<Result<(), Rejected<A::Msg>>> {
        Target::poll_send(self, cx, msg, ticket)
    }

    fn try_send(&self, msg: A::Msg) -> Result<(), Rejected<A::Msg>> {
        Target::try_send(self, msg)
    }

    fn cancel(&self, ticket: u64) -> bool {
        self.route.cancel(ticket)
    }

    fn env(&self) -> &Env {
        self.route.env()
    }

    fn name(&self) -> Option<&str> {
        self.route.name()
    }

    fn ask_timeout(&self) -> Duration {
        self.route.ask_timeout()
    }

    fn stop(&self) {
        self.route.stop();
    }

    fn drain(&self) {
        self.route.drain();
    }

    fn ended(&self) -> Ended<'static> {
        self.route.ended()
    }

    fn is_over(&self) -> bool {
        self.route.is_over()
    }

    fn id(&self) -> ActorId {
        Target::id(self)
    }

    fn address(&self) -> Result<Address, ExportError> {
        Target::address(self)
    }

    fn __rejection(&self) -> Option<Rejected<()>> {
        rejection_of(&*self.route)
    }
}

/// Returns why a route would reject a message, if that is known without sending it.
pub(in crate::actor) fn rejection_of(route: &dyn ByteTarget) -> Option<Rejected<()>> {
    if route.is_over() {
        return Some(Rejected::Closed(None));
    }
    route.refusal().map(|reason| Rejected::Unavailable { message: None, reason })
}

/// Returns the id of the actor that `route` leads to. `actor` is the wire name of its type.
fn id_of(actor: &'static str, route: &dyn ByteTarget) -> ActorId {
    match route.address() {
        Some(address) => ActorId::remote(actor, address),
        None => ActorId::scoped(actor, route.name(), route.entity_type().map_or(0, u64::from)),
    }
}

#[cold]
fn unencodable<M>(error: &EncodeError) -> Rejected<M> {
    Rejected::Refused { message: None, failure: Box::new(AskFailure::to_encode(error)) }
}

/// Decodes a message that was encoded but not accepted, to return it to its sender.
fn decoded<A: Registered>(rejected: Rejected<Outbound>) -> Rejected<A::Msg> {
    let (message, cause) = rejected.into_parts();
    // `decode` is called only once here, because each call is compiled for each actor type.
    let message = message.and_then(|message| A::decode(message.tag, &message.body, Origin::default()).ok());
    match (message, cause) {
        (message, Rejected::Unavailable { reason, .. }) => Rejected::Unavailable { message, reason },
        (message, Rejected::Refused { failure, .. }) => Rejected::Refused { message, failure },
        (Some(message), Rejected::Full(())) => Rejected::Full(message),
        (message, _) => Rejected::Closed(message),
    }
}
