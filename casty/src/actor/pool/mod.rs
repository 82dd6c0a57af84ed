//! Pools: several actors behind one reference.

mod routing;
mod spawn;
mod target;
mod worker;

use std::fmt;
use std::ops::Deref;

pub use self::routing::Routing;
pub use self::spawn::{SpawnPool, SpawningPool};
pub use self::target::PoolTarget;
pub(super) use self::worker::Place;
use super::reference::send::try_send;
use super::reply::Port;
use super::{Actor, ActorRef, Handles, Message, Recipient, Request, SendError, SendRequest, SentTo, Target};

/// A reference to several actors of one type, the workers. Each message goes to one worker, which [`Routing`] selects.
///
/// It dereferences to the actor's handle, like an [`ActorRef`]. When the last reference is dropped, the workers handle their
/// queued messages and stop. Workers that have stopped are skipped. Those that have failed too often are
/// [replaced](SpawnPool::restarts).
pub struct Pool<A: Actor>(A::Handle<PoolTarget<A>>);

impl<A: Actor> Pool<A> {
    fn new(target: PoolTarget<A>) -> Self {
        Self(target.into())
    }

    /// Sends a message to one of the workers and waits for the reply.
    pub fn ask<M: Message>(&self, msg: impl SentTo<A, Message = M>) -> Request<'_, A, PoolTarget<A>, M>
    where
        A: Handles<M>,
    {
        Request::new(self.target(), msg.into())
    }

    /// Sends a message to one of the workers without a reply. Waits while the worker's mailbox is full.
    pub fn send<M: Message>(&self, msg: impl SentTo<A, Message = M>) -> SendRequest<'_, A, PoolTarget<A>, M>
    where
        A: Handles<M>,
    {
        SendRequest::new(self.target(), Some(A::wrap(msg.into(), Port::none())))
    }

    /// Sends a message to one of the workers without a reply. Returns the message in the error if the worker's mailbox is
    /// full.
    pub fn try_send<M: Message>(&self, msg: impl SentTo<A, Message = M>) -> Result<(), SendError<M>>
    where
        A: Handles<M>,
    {
        try_send(self.target(), A::wrap(msg.into(), Port::none()))
    }

    /// Sends a copy of the message to every worker, waiting while a mailbox is full. Returns how many workers accepted it.
    pub async fn broadcast<M: Message + Clone>(&self, msg: M) -> usize
    where
        A: Handles<M>,
    {
        let mut taken = 0;
        for worker in self.workers() {
            let copy = A::wrap(msg.clone(), Port::none());
            let sent: Result<(), SendError<M>> = SendRequest::new(worker.target(), Some(copy)).await;
            taken += usize::from(sent.is_ok());
        }
        taken
    }

    /// Returns a reference to the same pool that can only send messages of type `M`.
    pub fn recipient<M: Message>(&self) -> Recipient<M>
    where
        A: Handles<M>,
    {
        Recipient::new(self.target().clone())
    }

    /// Returns references to the workers, in the order of their numbers.
    pub fn workers(&self) -> impl ExactSizeIterator<Item = ActorRef<A>> {
        self.target().workers().into_iter().map(ActorRef::local)
    }

    /// Returns how many workers are running. The others were stopped, or have failed and are not replaced yet.
    ///
    /// This is an associated function, so that it does not hide a handler with this name: call `Pool::running(&pool)`.
    pub fn running(this: &Self) -> usize {
        this.target().running()
    }

    /// Stops every worker after its current message. Queued messages go to dead letters.
    pub fn stop(&self) {
        self.target().stop_replacing();
        self.workers().for_each(|worker| worker.stop());
    }

    /// Stops every worker after its queued messages. The mailboxes accept no new messages.
    pub fn drain(&self) {
        self.target().stop_replacing();
        self.workers().for_each(|worker| worker.drain());
    }

    /// Waits until every worker has stopped.
    pub async fn stopped(&self) {
        for worker in self.workers() {
            worker.stopped().await;
        }
    }

    fn target(&self) -> &PoolTarget<A> {
        self.0.as_ref()
    }
}

impl<A: Actor> Deref for Pool<A> {
    type Target = A::Handle<PoolTarget<A>>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<A: Actor> Clone for Pool<A> {
    fn clone(&self) -> Self {
        Self::new(self.target().clone())
    }
}

impl<A: Actor> fmt::Debug for Pool<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let workers = self.target().workers().len();
        let running = Self::running(self);
        f.debug_struct("Pool")
            .field("actor", &A::NAME)
            .field("name", &self.target().name())
            .field("workers", &workers)
            .field("running", &running)
            .finish()
    }
}
