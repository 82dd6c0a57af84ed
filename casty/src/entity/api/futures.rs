//! Single calls to an entity. Their futures own the reference to the entity.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use crate::actor::{AskError, Handles, SendError};

/// The boxed future of a call. It owns the reference that the request borrows.
type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The future of [`Entities::ask`](crate::entity::Entities::ask).
///
/// It is a named type instead of an `async fn`, so that the compiler reports a message without a handler as one error
/// instead of three.
#[must_use = "nothing is sent until it is awaited"]
pub struct AskEntity<A: Handles<M>, M>(Boxed<Result<A::Ok, AskError<A::Error>>>);

/// The future of [`Entities::send`](crate::entity::Entities::send).
#[must_use = "nothing is sent until it is awaited"]
pub struct SendEntity<M>(Boxed<Result<(), SendError<M>>>);

impl<A: Handles<M>, M> AskEntity<A, M> {
    pub(in crate::entity) fn new(
        call: impl Future<Output = Result<A::Ok, AskError<A::Error>>> + Send + 'static,
    ) -> Self {
        Self(Box::pin(call))
    }
}

impl<M> SendEntity<M> {
    pub(in crate::entity) fn new(call: impl Future<Output = Result<(), SendError<M>>> + Send + 'static) -> Self {
        Self(Box::pin(call))
    }
}

impl<A: Handles<M>, M> Future for AskEntity<A, M> {
    type Output = Result<A::Ok, AskError<A::Error>>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.as_mut().poll(cx)
    }
}

impl<M> Future for SendEntity<M> {
    type Output = Result<(), SendError<M>>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.as_mut().poll(cx)
    }
}

impl<A: Handles<M>, M> fmt::Debug for AskEntity<A, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AskEntity").field("actor", &A::NAME).finish_non_exhaustive()
    }
}

impl<M> fmt::Debug for SendEntity<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SendEntity").finish_non_exhaustive()
    }
}
