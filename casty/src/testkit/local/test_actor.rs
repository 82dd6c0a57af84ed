//! An actor whose state a test can read.

use std::fmt;
use std::ops::Deref;
use std::time::Duration;

use tokio::time::timeout;

use super::Unmet;
use crate::actor::life::inspect;
use crate::actor::{Actor, ActorRef, StopReason};

/// A normal actor whose state and mailbox the test can read.
///
/// Dereferences to its [`ActorRef`]. If a handler of `A` has the same name as a method of `TestActor`, call the handler
/// through [`reference`](Self::reference).
pub struct TestActor<A: Actor> {
    reference: ActorRef<A>,
    within: Duration,
}

impl<A: Actor> TestActor<A> {
    pub(super) fn new(reference: ActorRef<A>, within: Duration) -> Self {
        Self { reference, within }
    }

    /// Returns a reference to the actor.
    pub fn reference(&self) -> ActorRef<A> {
        self.reference.clone()
    }

    /// Calls `read` with the actor and returns its result. The call runs between two messages, before all that are queued.
    ///
    /// A panic in `read` counts as a failure of the actor.
    pub async fn look<S: Send + 'static>(&self, read: impl FnOnce(&A) -> S + Send + 'static) -> Result<S, Unmet> {
        self.change(|actor| read(actor)).await
    }

    /// Calls `change`, which may modify the actor, and returns its result. The call runs between two messages, before all that
    /// are queued.
    pub async fn change<S: Send + 'static>(
        &self,
        change: impl FnOnce(&mut A) -> S + Send + 'static,
    ) -> Result<S, Unmet> {
        self.before_timeout("access to the actor", inspect::look(&self.reference, change)).await
    }

    /// Waits until the actor has handled all messages in its mailbox and, if it is restarting, until the restart is complete.
    ///
    /// An idle actor may still have timers, futures that are piped to it, and stashed messages.
    pub async fn idle(&self) -> Result<(), Unmet> {
        self.before_timeout("the actor to become idle", inspect::idle(&self.reference)).await
    }

    /// Returns the types of the messages in the mailbox, the oldest first.
    ///
    /// An actor takes several messages out of its mailbox at a time. Those are not in the list, even if they are not handled
    /// yet.
    pub fn queued(&self) -> Vec<&'static str> {
        inspect::queued(&self.reference)
    }

    /// Waits until the actor has stopped and returns the reason.
    pub async fn ended(&self) -> Result<StopReason, Unmet> {
        let end = async { Some(ActorRef::end(&self.reference).await) };
        self.before_timeout("the actor to stop", end).await
    }

    async fn before_timeout<S>(&self, expected: &str, result: impl Future<Output = Option<S>>) -> Result<S, Unmet> {
        match timeout(self.within, result).await {
            Ok(Some(result)) => Ok(result),
            Ok(None) => Err(Unmet::Stopped { expected: expected.to_owned() }),
            Err(_) => Err(Unmet::Nothing { expected: expected.to_owned(), within: self.within }),
        }
    }
}

impl<A: Actor> Deref for TestActor<A> {
    type Target = ActorRef<A>;

    fn deref(&self) -> &ActorRef<A> {
        &self.reference
    }
}

impl<A: Actor> fmt::Debug for TestActor<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TestActor").field("actor", &A::NAME).field("queued", &self.queued()).finish_non_exhaustive()
    }
}
