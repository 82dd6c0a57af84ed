//! References to actors of any type that answer a certain message.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use crate::actor::{ActorId, AskError, Handles, Message, Request, Target};

/// A reference to an actor of any type that answers `M` with an `R`, or with the error `E`.
/// [`ActorRef::reply_recipient`](crate::actor::ActorRef::reply_recipient) creates it. Like an `ActorRef`, it keeps the actor running.
///
/// ```
/// # use casty::prelude::*;
/// use casty::ReplyRecipient;
///
/// #[message]
/// struct Price {
///     item: String,
/// }
///
/// struct Shop;
///
/// #[actor]
/// impl Shop {
///     #[handler]
///     fn price(&self, Price { item }: Price) -> usize {
///         item.len()
///     }
/// }
///
/// struct Market;
///
/// #[actor]
/// impl Market {
///     #[handler]
///     fn price(&self, _: Price) -> usize {
///         3
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), BoxError> {
/// let system = ActorSystem::new("city");
/// let (shop, market) = (system.spawn(Shop).await?, system.spawn(Market).await?);
/// let sellers: Vec<ReplyRecipient<Price, usize>> =
///     vec![ActorRef::reply_recipient(&shop), ActorRef::reply_recipient(&market)];
/// let mut prices = Vec::new();
/// for seller in &sellers {
///     prices.push(seller.ask(Price { item: "bread".to_owned() }).await?);
/// }
/// assert_eq!(prices, [5, 3]);
/// # Ok(())
/// # }
/// ```
pub struct ReplyRecipient<M, R, E = std::convert::Infallible>(Arc<dyn Answer<M, R, E>>);

impl<M: Message, R: Send + 'static, E: Send + 'static> ReplyRecipient<M, R, E> {
    pub(in crate::actor) fn new<A: Handles<M, Ok = R, Error = E>, T: Target<A>>(target: T) -> Self {
        Self(Arc::new(Typed { target, actor: PhantomData }))
    }

    /// Sends a message and waits for the reply, for at most the default timeout of the system.
    pub fn ask(&self, msg: M) -> BoxFuture<'_, Result<R, AskError<E>>> {
        self.0.ask(msg, None)
    }

    /// Like [`ask`](Self::ask), with another timeout.
    pub fn ask_within(&self, msg: M, timeout: Duration) -> BoxFuture<'_, Result<R, AskError<E>>> {
        self.0.ask(msg, Some(timeout))
    }

    /// Returns the id of the actor.
    pub fn id(&self) -> ActorId {
        self.0.id()
    }
}

impl<M, R, E> Clone for ReplyRecipient<M, R, E> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<M, R, E> fmt::Debug for ReplyRecipient<M, R, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ReplyRecipient<{}>({})", std::any::type_name::<M>(), self.0.id())
    }
}

trait Answer<M, R, E>: Send + Sync {
    fn ask(&self, msg: M, timeout: Option<Duration>) -> BoxFuture<'_, Result<R, AskError<E>>>;
    fn id(&self) -> ActorId;
}

struct Typed<A, T> {
    target: T,
    actor: PhantomData<fn() -> A>,
}

impl<M: Message, R: Send, E: Send, A: Handles<M, Ok = R, Error = E>, T: Target<A>> Answer<M, R, E> for Typed<A, T> {
    fn ask(&self, msg: M, timeout: Option<Duration>) -> BoxFuture<'_, Result<R, AskError<E>>> {
        let request = Request::<A, T, M>::new(&self.target, msg);
        match timeout {
            Some(timeout) => request.timeout(timeout).boxed(),
            None => request.boxed(),
        }
    }

    fn id(&self) -> ActorId {
        self.target.id()
    }
}
