//! The targets of references: a mailbox on this node, an actor on another node, or an entity.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use super::end::end_elsewhere;
use crate::actor::error::AskFailure;
use crate::actor::life::cell::Local;
use crate::actor::remote::{Address, ExportError};
use crate::actor::{Actor, ActorId, Env, StopReason};

/// Accepts messages for an actor, wherever it runs. Typed handles are generic over the target.
pub trait Target<A: Actor>: Clone + Send + Sync + 'static {
    /// Whether a reply may be complete only after the handler has returned. For an entity it may not, because its replies are stored with
    /// its state.
    const REPLIES_LATER: bool = true;

    /// Delivers the message, or waits for room.
    ///
    /// `msg` is taken when it is delivered or gets a ticket. With a ticket, the caller must poll again or
    /// [`cancel`](Self::cancel). After this has returned `Ready`, it must not be polled again.
    fn poll_send(
        &self,
        cx: &mut Context<'_>,
        msg: &mut Option<A::Msg>,
        ticket: &mut Option<u64>,
    ) -> Poll<Result<(), Rejected<A::Msg>>>;

    /// Delivers the message, or fails if the caller would have to wait.
    fn try_send(&self, msg: A::Msg) -> Result<(), Rejected<A::Msg>>;

    /// Cancels a waiting send. Returns `true` if its message will certainly not be delivered.
    fn cancel(&self, ticket: u64) -> bool;

    /// Returns the data that all references of the system share.
    fn env(&self) -> &Env;

    /// Returns the name of the actor, if it has one.
    fn name(&self) -> Option<&str>;

    /// Returns the default timeout of asks.
    fn ask_timeout(&self) -> Duration {
        self.env().ask_timeout()
    }

    /// Returns the local actor that receives the messages. Returns `None` if the actor is not in this process, or is one of
    /// several.
    fn local(&self) -> Option<&Local<A>> {
        None
    }

    /// Returns the address of the actor for other nodes. They can call the actor from then on.
    fn address(&self) -> Result<Address, ExportError> {
        Err(ExportError::NoPlace { actor: A::NAME })
    }

    /// Returns the id of the actor. By default, it consists of the type and the name.
    fn id(&self) -> ActorId {
        ActorId::named(A::NAME, self.name())
    }

    /// Waits until the actor has stopped, and returns the reason. An entity never ends.
    fn ended(&self) -> Ended<'_> {
        Box::pin(std::future::pending())
    }

    /// Returns why a message would be rejected, if that is known without sending it.
    #[doc(hidden)]
    fn __rejection(&self) -> Option<Rejected<()>> {
        None
    }
}

/// Why a message was not delivered. The message is returned, unless it was consumed.
#[derive(Debug)]
#[non_exhaustive]
pub enum Rejected<M> {
    /// The mailbox is full.
    Full(M),
    /// The actor has stopped.
    Closed(Option<M>),
    /// The actor cannot be reached. Nothing was applied.
    Unavailable {
        /// The message.
        message: Option<M>,
        /// The cause.
        reason: String,
    },
    /// The message is refused for what it is. Nothing was applied.
    Refused {
        /// The message.
        message: Option<M>,
        /// The cause. The box keeps the result of each send small.
        failure: Box<AskFailure>,
    },
}

impl Rejected<()> {
    /// Returns the same rejection of a message.
    pub(in crate::actor) fn of<M>(self, message: M) -> Rejected<M> {
        match self {
            Self::Full(()) => Rejected::Full(message),
            Self::Closed(_) => Rejected::Closed(Some(message)),
            Self::Unavailable { reason, .. } => Rejected::Unavailable { message: Some(message), reason },
            Self::Refused { failure, .. } => Rejected::Refused { message: Some(message), failure },
        }
    }
}

impl<M> Rejected<M> {
    /// Separates the message from the cause.
    pub(in crate::actor) fn into_parts(self) -> (Option<M>, Rejected<()>) {
        match self {
            Self::Full(message) => (Some(message), Rejected::Full(())),
            Self::Closed(message) => (message, Rejected::Closed(None)),
            Self::Unavailable { message, reason } => (message, Rejected::Unavailable { message: None, reason }),
            Self::Refused { message, failure } => (message, Rejected::Refused { message: None, failure }),
        }
    }

    /// Returns the failure of an ask that was rejected.
    #[cold]
    pub(crate) fn into_failure(self) -> AskFailure {
        match self {
            Self::Full(_) => AskFailure::MailboxFull,
            Self::Closed(_) => AskFailure::Stopped,
            Self::Unavailable { reason, .. } => AskFailure::Unavailable { reason },
            Self::Refused { failure, .. } => *failure,
        }
    }
}

/// The target of an [`ActorRef`](crate::actor::ActorRef) to an actor that has no mailbox on this node.
pub trait RemoteTarget<A: Actor>: Send + Sync + 'static {
    /// [`Target::poll_send`].
    fn poll_send(
        &self,
        cx: &mut Context<'_>,
        msg: &mut Option<A::Msg>,
        ticket: &mut Option<u64>,
    ) -> Poll<Result<(), Rejected<A::Msg>>>;

    /// [`Target::try_send`].
    fn try_send(&self, msg: A::Msg) -> Result<(), Rejected<A::Msg>>;

    /// [`Target::cancel`].
    fn cancel(&self, ticket: u64) -> bool;

    /// [`Target::env`].
    fn env(&self) -> &Env;

    /// [`Target::name`].
    fn name(&self) -> Option<&str>;

    /// [`Target::ask_timeout`].
    fn ask_timeout(&self) -> Duration {
        self.env().ask_timeout()
    }

    /// Stops the actor after the current message.
    fn stop(&self);

    /// Stops the actor after the queued messages.
    fn drain(&self);

    /// Waits until the actor has stopped, or is known to be lost. The request to the actor's node is sent before this
    /// function returns.
    fn ended(&self) -> Ended<'static>;

    /// Returns whether this node knows that the actor has stopped. The actor's node reports that to everyone who sends to
    /// the actor.
    fn is_over(&self) -> bool;

    /// Returns the id of the actor.
    fn id(&self) -> ActorId;

    /// [`Target::address`].
    fn address(&self) -> Result<Address, ExportError>;

    /// [`Target::__rejection`].
    #[doc(hidden)]
    fn __rejection(&self) -> Option<Rejected<()>> {
        None
    }
}

/// The future of [`RemoteTarget::ended`]. It returns why the actor has stopped.
pub type Ended<'a> = Pin<Box<dyn Future<Output = StopReason> + Send + 'a>>;

/// The target of every [`ActorRef`](crate::actor::ActorRef).
pub enum ActorTarget<A: Actor> {
    /// A mailbox of this node.
    Local(Local<A>),
    /// Any other target.
    Remote(Arc<dyn RemoteTarget<A>>),
}

impl<A: Actor> Clone for ActorTarget<A> {
    fn clone(&self) -> Self {
        match self {
            Self::Local(local) => Self::Local(local.clone()),
            Self::Remote(remote) => Self::Remote(Arc::clone(remote)),
        }
    }
}

impl<A: Actor> Target<A> for ActorTarget<A> {
    #[inline]
    fn poll_send(
        &self,
        cx: &mut Context<'_>,
        msg: &mut Option<A::Msg>,
        ticket: &mut Option<u64>,
    ) -> Poll<Result<(), Rejected<A::Msg>>> {
        match self {
            Self::Local(local) => local.poll_send(cx, msg, ticket),
            Self::Remote(remote) => remote.poll_send(cx, msg, ticket),
        }
    }

    #[inline]
    fn try_send(&self, msg: A::Msg) -> Result<(), Rejected<A::Msg>> {
        match self {
            Self::Local(local) => local.try_send(msg),
            Self::Remote(remote) => remote.try_send(msg),
        }
    }

    fn cancel(&self, ticket: u64) -> bool {
        match self {
            Self::Local(local) => local.cancel(ticket),
            Self::Remote(remote) => remote.cancel(ticket),
        }
    }

    #[inline]
    fn env(&self) -> &Env {
        match self {
            Self::Local(local) => local.env(),
            Self::Remote(remote) => remote.env(),
        }
    }

    fn name(&self) -> Option<&str> {
        match self {
            Self::Local(local) => local.name(),
            Self::Remote(remote) => remote.name(),
        }
    }

    #[inline]
    fn ask_timeout(&self) -> Duration {
        match self {
            Self::Local(local) => local.env().ask_timeout(),
            Self::Remote(remote) => remote.ask_timeout(),
        }
    }

    #[inline]
    fn local(&self) -> Option<&Local<A>> {
        match self {
            Self::Local(local) => Some(local),
            Self::Remote(_) => None,
        }
    }

    fn address(&self) -> Result<Address, ExportError> {
        match self {
            Self::Local(local) => local.address(),
            Self::Remote(remote) => remote.address(),
        }
    }

    fn id(&self) -> ActorId {
        match self {
            Self::Local(local) => local.id(),
            Self::Remote(remote) => remote.id(),
        }
    }

    fn ended(&self) -> Ended<'_> {
        match self {
            Self::Local(local) => local.ended(),
            Self::Remote(remote) => Box::pin(end_elsewhere(&**remote)),
        }
    }

    fn __rejection(&self) -> Option<Rejected<()>> {
        match self {
            Self::Local(local) => local.cell().is_closed().then_some(Rejected::Closed(None)),
            Self::Remote(remote) => remote.__rejection(),
        }
    }
}
