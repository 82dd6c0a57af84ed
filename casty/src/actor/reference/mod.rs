//! References to actors.

pub(super) mod end;
pub(super) mod postponed;
pub(super) mod recipient;
pub(super) mod reply_recipient;
pub(super) mod request;
pub(super) mod route;
pub(super) mod send;
pub(super) mod target;
pub(super) mod weak;

use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

use self::send::try_send;
use super::error::SendError;
use super::life::cell::{AnyCell, Local};
use super::reply::Port;
use super::{
    Actor, ActorId, ActorTarget, Handles, Message, Recipient, RemoteTarget, ReplyRecipient, Request, SendRequest,
    SentTo, StopReason, Target, WeakActorRef,
};

/// A reference to an actor. Cloning it is cheap. When the last reference is dropped, the actor handles its queued messages
/// and stops, unless it was spawned with [`keep_running`](super::Spawn::keep_running).
///
/// It dereferences to the actor's handle, which has a method for each handler.
///
/// # On other nodes
///
/// A reference can be a field of a message, so it can be sent to other nodes. It works there as it does here, and it is
/// local again if it is sent back. References on other nodes are not counted. So an actor whose reference was sent to
/// another node does **not** stop when the last reference is dropped: it runs until it stops itself, is stopped, or its node
/// stops.
///
/// For an actor on another node:
/// - `send` returns when the message is queued for the link. At most 1024 messages from one node to one actor can be between
///   `send` and the actor's mailbox. After that senders wait, and `try_send` fails. If the link breaks, messages in transit
///   are lost. Messages that arrive are in order.
/// - `ask` returns `Unavailable` if the message was not sent, and `Unknown` as soon as the link breaks after the message was
///   sent.
/// - `stop`, `drain`, `stopped`, watching and links ([`Ctx::link`](super::Ctx::link)) work as for a local actor. If a node
///   is lost, its actors count as stopped.
#[must_use = "the actor stops when the last reference to it is dropped, unless it was spawned with `keep_running`"]
pub struct ActorRef<A: Actor>(A::Handle<ActorTarget<A>>);

impl<A: Actor> ActorRef<A> {
    pub(super) fn local(local: Local<A>) -> Self {
        Self(ActorTarget::Local(local).into())
    }

    /// Creates a reference to an actor that has no mailbox on this node.
    pub fn remote(target: Arc<dyn RemoteTarget<A>>) -> Self {
        Self(ActorTarget::Remote(target).into())
    }

    /// Sends a message and waits for the reply. The request ends with the reply or a typed error, at the latest after its
    /// timeout.
    #[inline]
    pub fn ask<M: Message>(&self, msg: impl SentTo<A, Message = M>) -> Request<'_, A, ActorTarget<A>, M>
    where
        A: Handles<M>,
    {
        Request::new(self.target(), msg.into())
    }

    /// Sends a message without a reply. Waits while the mailbox is full.
    #[inline]
    pub fn send<M: Message>(&self, msg: impl SentTo<A, Message = M>) -> SendRequest<'_, A, ActorTarget<A>, M>
    where
        A: Handles<M>,
    {
        SendRequest::new(self.target(), Some(A::wrap(msg.into(), Port::none())))
    }

    /// Sends a message without a reply. Returns the message in the error if the mailbox is full.
    #[inline]
    pub fn try_send<M: Message>(&self, msg: impl SentTo<A, Message = M>) -> Result<(), SendError<M>>
    where
        A: Handles<M>,
    {
        try_send(self.target(), A::wrap(msg.into(), Port::none()))
    }

    /// Stops the actor after the current message. Queued messages go to dead letters, and their callers get an error.
    pub fn stop(&self) {
        match self.target() {
            ActorTarget::Local(local) => local.cell().stop(),
            ActorTarget::Remote(remote) => remote.stop(),
        }
    }

    /// Stops the actor after its queued messages. The mailbox accepts no new messages.
    pub fn drain(&self) {
        match self.target() {
            ActorTarget::Local(local) => local.cell().drain(),
            ActorTarget::Remote(remote) => remote.drain(),
        }
    }

    /// Waits until the actor has stopped and `on_stop` has finished. [`end`](Self::end) also returns the reason.
    ///
    /// This reference keeps the actor running, so call [`drain`](Self::drain) or [`stop`](Self::stop) first if nobody else does.
    ///
    /// The actor's name is then free. In a cluster without a majority, this waits for the name as long as for an answer, and
    /// no other actor gets the name until the cluster works again. If the actor's node is lost, the name is free when the
    /// cluster removes the node.
    ///
    /// In a handler, this returns at once if the actor cannot stop before the handler returns: it is the handler's own actor, or
    /// waits for it. The log then has an error.
    pub async fn stopped(&self) {
        Self::end(self).await;
    }

    /// Waits like [`stopped`](Self::stopped), and returns why the actor has stopped.
    ///
    /// This is an associated function, so that it does not hide a handler with this name.
    ///
    /// ```
    /// # use casty::prelude::*;
    /// use casty::StopReason;
    /// # struct Greeter;
    /// # #[actor(local)]
    /// # impl Greeter {}
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), BoxError> {
    /// # let system = ActorSystem::new("docs");
    /// # let greeter = system.spawn(Greeter).await?;
    ///
    /// greeter.stop();
    /// assert_eq!(ActorRef::end(&greeter).await, StopReason::Stopped);
    /// # Ok(())
    /// # }
    /// ```
    pub async fn end(this: &Self) -> StopReason {
        this.target().ended().await
    }

    /// Returns a reference that does not keep the actor running.
    ///
    /// This is an associated function, so that it does not hide a handler with this name.
    ///
    /// ```
    /// # use casty::prelude::*;
    /// use casty::WeakActorRef;
    ///
    /// struct Parent {
    ///     child: Option<ActorRef<Child>>,
    /// }
    ///
    /// struct Child {
    ///     _parent: WeakActorRef<Parent>,
    /// }
    ///
    /// #[actor]
    /// impl Child {}
    ///
    /// #[actor]
    /// impl Parent {
    ///     async fn on_start(&mut self, ctx: &mut Ctx<Self>) -> Result<(), BoxError> {
    ///         let parent = ActorRef::downgrade(&ctx.myself());
    ///         self.child = Some(ctx.spawn(Child { _parent: parent }).await?);
    ///         Ok(())
    ///     }
    /// }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), BoxError> {
    /// # let parent = ActorSystem::new("docs").spawn(Parent { child: None }).started().await;
    /// # Ok(())
    /// # }
    /// ```
    pub fn downgrade(this: &Self) -> WeakActorRef<A> {
        WeakActorRef::new(this.target())
    }

    /// Returns a reference to the same actor that can only ask messages of type `M`.
    ///
    /// This is an associated function, so that it does not hide a handler with this name.
    pub fn reply_recipient<M: Message>(this: &Self) -> ReplyRecipient<M, A::Ok, A::Error>
    where
        A: Handles<M, Ok: Send + 'static, Error: Send + 'static>,
    {
        ReplyRecipient::new::<A, _>(this.target().clone())
    }

    /// Returns a reference to the same actor that can only send messages of type `M`.
    pub fn recipient<M: Message>(&self) -> Recipient<M>
    where
        A: Handles<M>,
    {
        Recipient::new::<A, _>(self.target().clone())
    }

    /// Returns the id of the actor. It is equal for all references to the same actor.
    pub fn id(&self) -> ActorId {
        self.target().id()
    }

    /// Returns the name that the actor was spawned with.
    pub fn name(&self) -> Option<&str> {
        self.target().name()
    }

    #[inline]
    pub(super) fn target(&self) -> &ActorTarget<A> {
        self.0.as_ref()
    }
}

impl<A: Actor> Deref for ActorRef<A> {
    type Target = A::Handle<ActorTarget<A>>;

    #[inline]
    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<A: Actor> Clone for ActorRef<A> {
    fn clone(&self) -> Self {
        Self(self.target().clone().into())
    }
}

/// References are equal if they refer to the same actor.
impl<A: Actor> PartialEq for ActorRef<A> {
    fn eq(&self, other: &Self) -> bool {
        self.target().id() == other.target().id()
    }
}

impl<A: Actor> Eq for ActorRef<A> {}

impl<A: Actor> Hash for ActorRef<A> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.target().id().hash(state);
    }
}

impl<A: Actor> fmt::Debug for ActorRef<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut tuple = f.debug_tuple("ActorRef");
        tuple.field(&A::NAME);
        if let Some(name) = self.name() {
            tuple.field(&name);
        }
        tuple.finish()
    }
}
