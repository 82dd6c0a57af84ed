//! Turns the items of a stream into messages to an actor.

use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;

use futures_util::{FutureExt, Stream, StreamExt};
use tokio::task::coop::consume_budget;

use super::later::send_to_self;
use super::{Ctx, Home};
use crate::actor::life::cell::{AnyCell, Cell};
use crate::actor::life::watch::Signal;
use crate::actor::{Actor, ActorRef, Failure, Handles, Message};
use crate::base::{label, line};

impl<A: Actor> Ctx<A> {
    /// Sends this actor a message for each item of `stream`, which `then` creates. The next item is taken when there is room for the
    /// message in the mailbox. With another [`Overflow`](crate::Overflow) than the default, the stream is not slowed down, and messages
    /// without room go to dead letters.
    ///
    /// If the stream or `then` panics, the actor fails with that panic. The stream is dropped when it ends, and when the actor stops or
    /// restarts. To learn of the end, chain a last item: `stream.map(Some).chain(once(ready(None)))`.
    ///
    /// ```
    /// # use casty::prelude::*;
    /// use futures_util::stream;
    ///
    /// struct Sum(u64);
    ///
    /// #[actor]
    /// impl Sum {
    ///     fn on_start(&mut self, ctx: &mut Ctx<Self>) -> Result<(), BoxError> {
    ///         ctx.attach_stream(stream::iter(1..=3), |amount| Add { amount });
    ///         Ok(())
    ///     }
    ///
    ///     #[message]
    ///     fn add(&mut self, amount: u64) {
    ///         self.0 += amount;
    ///     }
    ///
    ///     #[message]
    ///     fn get(&self) -> u64 {
    ///         self.0
    ///     }
    /// }
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), BoxError> {
    /// let system = ActorSystem::new("sums");
    /// let sum = system.spawn(Sum(0)).await?;
    /// while sum.get().await? < 6 {
    ///     tokio::task::yield_now().await;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn attach_stream<S, M>(&mut self, stream: S, mut then: impl FnMut(S::Item) -> M + Send + 'static)
    where
        S: Stream<Item: Send> + Send + 'static,
        M: Message,
        A: Handles<M>,
    {
        let owner = self.stream_owner();
        let attached = async move {
            let messages = async {
                let mut stream = pin!(stream);
                while let Some(item) = stream.next().await {
                    let message = then(item);
                    let Some(myself) = owner.reference() else { return };
                    send_to_self(&myself, message).await;
                    // The stream and the mailbox can both be always ready.
                    consume_budget().await;
                }
            };
            if let Err(panic) = AssertUnwindSafe(messages).catch_unwind().await {
                owner.fail(Failure::from_panic(panic));
            }
        };
        self.extras().run(attached.boxed());
    }

    fn stream_owner(&mut self) -> StreamOwner<A> {
        match &self.home {
            Home::Local(cell) => StreamOwner::Local { cell: Arc::clone(cell), instance: self.extras().instance },
            Home::Entity(entity) => StreamOwner::Entity(entity.myself.clone()),
        }
    }
}

/// The actor that a stream is attached to. This doesn't keep the actor running.
enum StreamOwner<A: Actor> {
    Local { cell: Arc<Cell<A>>, instance: u64 },
    Entity(ActorRef<A>),
}

impl<A: Actor> StreamOwner<A> {
    /// Returns `None` if the actor takes no more messages. A weak reference would also fail while a starting actor has no references.
    fn reference(&self) -> Option<ActorRef<A>> {
        match self {
            Self::Local { cell, .. } if cell.is_closed() => None,
            Self::Local { cell, .. } => Some(ActorRef::local(cell.reference())),
            Self::Entity(myself) => Some(myself.clone()),
        }
    }

    fn fail(&self, failure: Failure) {
        match self {
            Self::Local { cell, instance } => _ = cell.signal(Signal::Failed(failure, *instance)),
            Self::Entity(myself) => {
                tracing::error!(
                    target: "casty::actor::context::later",
                    actor = %label(&myself.id()),
                    panic = %line(&failure),
                    "a stream of the entity panicked in `attach_stream`"
                );
            }
        }
    }
}
