//! Turns the items of a stream into messages to an actor.

use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, Stream, StreamExt};
use tokio::task::coop::consume_budget;
use tokio::time::Instant;

use super::{Ctx, Home};
use crate::actor::life::cell::{AnyCell, Cell};
use crate::actor::life::watch::Signal;
use crate::actor::reference::send::deliver;
use crate::actor::system::dropped_errors::ErrorSource;
use crate::actor::{Actor, ActorRef, AskError, DeadReason, Env, Failure, Handles, Message, Port, Request, Target};
use crate::base::{label, line};

/// A stream that waits this long for room causes a warning.
const LONG_WAIT: Duration = Duration::from_secs(1);

/// How long a stream waits for an entity to handle an item, which is in effect for as long as the instance runs.
const ENTITY_WAIT: Duration = Duration::from_secs(30 * 86_400);

impl<A: Actor> Ctx<A> {
    /// Sends this actor a message for each item of `stream`, which `then` creates. The next item is taken when there is room for the
    /// message in the mailbox. With another [`Overflow`](crate::Overflow) than the default, the stream is not slowed down, and messages
    /// without room go to dead letters. If the stream can be faster than the actor, use [`attach_stream_with`](Self::attach_stream_with), so
    /// that other messages don't wait behind a full mailbox.
    ///
    /// If the stream or `then` panics, the actor fails with that panic. The stream is dropped when it ends, and when the actor stops or
    /// restarts. Items that are already in the mailbox then go to the next instance. To learn of the end, chain a last item: `stream.map(Some).chain(once(ready(None)))`.
    ///
    /// A drain doesn't read the rest of the stream, and an item that is waiting for room becomes a dead letter. To lose nothing, close the
    /// source first, and drain the actor when the last item arrives.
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
    pub fn attach_stream<S, M>(&mut self, stream: S, then: impl FnMut(S::Item) -> M + Send + 'static)
    where
        S: Stream<Item: Send> + Send + 'static,
        M: Message,
        A: Handles<M>,
    {
        self.attach(None, stream.map(then));
    }

    /// Like [`attach_stream`](Self::attach_stream), but keeps at most `limit` items in the mailbox. The minimum is 1.
    ///
    /// Other messages then wait behind few items, however fast the stream is. The stream is read again when the actor takes its next batch of
    /// messages, so it is up to twice the limit ahead of the handler. A source that drops items for a slow reader, such as a [`TopicStream`](crate::TopicStream), needs room of its own.
    /// Small limits cost throughput.
    pub fn attach_stream_with<S, M>(&mut self, limit: usize, stream: S, then: impl FnMut(S::Item) -> M + Send + 'static)
    where
        S: Stream<Item: Send> + Send + 'static,
        M: Message,
        A: Handles<M>,
    {
        self.attach(Some(limit), stream.map(then));
    }

    /// Sends each message from a task of the actor.
    fn attach<M: Message>(&mut self, limit: Option<usize>, stream: impl Stream<Item = M> + Send + 'static)
    where
        A: Handles<M>,
    {
        let owner = self.stream_owner();
        let attached = async move {
            let messages = async {
                let mut stream = pin!(stream);
                // An item that is taken after the mailbox has closed would be lost.
                let mut poll_next = |cx: &mut Context<'_>| match owner.is_closed() {
                    true => Poll::Ready(None),
                    false => stream.as_mut().poll_next(cx),
                };
                let mut sent = 0;
                while let Some(message) = poll_fn(&mut poll_next).await {
                    sent += 1;
                    match limit {
                        None => owner.send_or_warn(A::wrap(message, Port::none())).await,
                        Some(limit) if sent < limit => owner.send(A::wrap(message, Port::none())).await,
                        Some(_) => {
                            sent = 0;
                            owner.send_until_taken(message).await;
                        }
                    }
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

/// Finishes a send, and warns once for each type of actor if it waits long for room.
async fn warn_if_slow(env: &Env, actor: &'static str, mut sending: BoxFuture<'_, ()>) {
    if (&mut sending).now_or_never().is_some() {
        return;
    }

    let since = Instant::now();
    sending.await;
    if since.elapsed() >= LONG_WAIT && env.is_first_warning(actor, "attach_stream") {
        tracing::warn!(
            target: "casty::actor::context::later",
            actor = %label(&actor),
            "a stream fills the mailbox of its actor, so other senders wait too; limit it with `attach_stream_with`"
        );
    }
}

/// Asks instead of sending, because the messages of an entity also wait outside of its mailbox. An entity has no stash.
async fn ask_entity<A: Handles<M>, M: Message>(myself: &ActorRef<A>, message: M) {
    let env = myself.target().env();
    let reason = match Request::new(myself.target(), message).timeout(ENTITY_WAIT).await {
        // The entity has logged its panic.
        Ok(_) | Err(AskError::Failed) => return,
        Err(AskError::Handler(_)) => {
            let source = ErrorSource { actor: A::NAME, name: myself.name(), message: A::message_type() };
            return env.drop_error(source, &|| format!("a `{}`", std::any::type_name::<A::Error>()));
        }
        Err(AskError::Timeout { .. } | AskError::Unknown { .. }) => DeadReason::Unknown,
        Err(_) => DeadReason::Unavailable,
    };
    env.dead_letters().record(reason, A::message_type(), || myself.id().to_string());
}

/// The actor that a stream is attached to. This doesn't keep the actor running.
enum StreamOwner<A: Actor> {
    Local { cell: Arc<Cell<A>>, instance: u64 },
    Entity(ActorRef<A>),
}

impl<A: Actor> StreamOwner<A> {
    fn is_closed(&self) -> bool {
        matches!(self, Self::Local { cell, .. } if cell.is_closed())
    }

    fn send(&self, msg: A::Msg) -> BoxFuture<'_, ()> {
        match self {
            Self::Local { cell, .. } => cell.send_from_own_task(msg).boxed(),
            Self::Entity(myself) => deliver(myself.target().clone(), msg),
        }
    }

    async fn send_or_warn(&self, msg: A::Msg) {
        let env = match self {
            Self::Local { cell, .. } => cell.shared().env(),
            Self::Entity(myself) => myself.target().env(),
        };
        warn_if_slow(env, A::NAME, self.send(msg)).await;
    }

    /// Sends a message, and waits until it and all earlier ones have left the mailbox.
    async fn send_until_taken<M: Message>(&self, message: M)
    where
        A: Handles<M>,
    {
        let cell = match self {
            Self::Local { cell, .. } => cell,
            Self::Entity(myself) => return ask_entity(myself, message).await,
        };
        self.send(A::wrap(message, Port::none())).await;

        // Waiting for a reply would never end if the actor stashes the message.
        let mut batch = None;
        poll_fn(|cx| cell.mailbox.poll_taken(cx, &mut batch)).await;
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
