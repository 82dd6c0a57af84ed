//! The hook that delays the effects of an entity's handler until they are committed.
//!
//! While the handler's future is polled, a [`Scope`] is set for the thread. Messages that the handler sends go to the scope,
//! which delivers them after the commit. Asks wait until the entity's earlier writes are committed.

use std::cell::RefCell;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use tracing::Span;

use super::error::AskFailure;
use super::{ActorId, Env};
use crate::base::{CallContext, Callers, label};

/// How many messages one run of a handler may send. After that, sends fail with `SendError::Full`.
pub const HELD_MAX: usize = 1024;

/// A sent message that is not delivered yet. Calling this delivers it. If that fails, the message goes to dead letters.
pub type Held = Box<dyn FnOnce() -> Pin<Box<dyn Future<Output = ()> + Send>> + Send>;

/// Controls when the effects of a handler become visible.
pub trait Scope: Send + Sync {
    /// Keeps a message until it may be delivered. This is called at most [`HELD_MAX`] times in one run of a handler.
    fn hold(&self, held: Held);

    /// Waits until the earlier writes of the entity are committed, or can no longer be committed. `ticket` identifies the
    /// caller's wait. It starts as `None`, and the caller passes it again with every poll.
    fn poll_committed(&self, cx: &mut Context<'_>, ticket: &mut Option<u64>) -> Poll<Result<(), AskFailure>>;

    /// Returns the entities that wait while the handler waits for an answer.
    fn callers(&self) -> Callers {
        None
    }

    /// Returns the environment of the entity's node, which resolves the references that the handler reads from a map.
    #[doc(hidden)]
    fn env(&self) -> Option<&Env> {
        None
    }

    /// Returns the lifetime of the instance whose handler runs, if `id` is its entity. `actor` is the wire name of the type of `id`.
    fn lifetime_of(&self, _actor: &'static str, _id: &ActorId) -> Option<Lifetime> {
        None
    }
}

/// Returns whether an instance of an entity has ended.
pub type Lifetime = Arc<dyn Fn() -> bool + Send + Sync>;

/// Runs `future`, and sets `scope` for the thread during each poll.
pub(crate) fn enter<T>(scope: Arc<dyn Scope>, future: BoxFuture<'_, T>) -> Scoped<'_, T> {
    Scoped { frame: Some(Frame { scope, held: 0 }), future }
}

/// Returns the scope of the handler that is being polled on this thread.
pub(crate) fn current() -> Option<Arc<dyn Scope>> {
    with_frame(|frame| Arc::clone(&frame.scope))
}

/// Returns the entities that wait while the handler that is being polled on this thread waits for an answer.
pub(crate) fn callers() -> Callers {
    current()?.callers()
}

/// Returns whether an entity's handler is being polled on this thread.
#[inline]
pub(crate) fn is_nested() -> bool {
    with_frame(|_| ()).is_some()
}

/// Passes the result of `held` to the current scope. Returns the message as an error if the handler has reached
/// [`HELD_MAX`].
///
/// Call this only if [`is_nested`] returns `true`. Otherwise there is no scope that could take the message.
pub(super) fn hold<T>(message: T, held: impl FnOnce(T) -> Held) -> Result<(), T> {
    let scope = with_frame(|frame| {
        let room = frame.held < HELD_MAX;
        frame.held += usize::from(room);
        room.then(|| Arc::clone(&frame.scope))
    });
    match scope.flatten() {
        Some(scope) => {
            scope.hold(for_current_caller(held(message)));
            Ok(())
        }
        None => Err(message),
    }
}

/// Lets a message keep the caller of its handler, although another task delivers it.
fn for_current_caller(held: Held) -> Held {
    let context = CallContext::current();
    if context.caller().is_none() {
        return held;
    }
    Box::new(move || context.around(Span::none(), held()))
}

/// Publishes a message at once and returns the result. In an entity's handler, publishes the message after the commit and
/// returns `None`. If the handler has reached [`HELD_MAX`], the message is dropped.
pub(crate) fn publish<M: Send + 'static, R>(
    topic: &str,
    msg: M,
    publish: impl FnOnce(M) -> R + Send + 'static,
) -> Option<R> {
    if !is_nested() {
        return Some(publish(msg));
    }
    let held = move || -> Pin<Box<dyn Future<Output = ()> + Send>> {
        drop(publish(msg));
        Box::pin(std::future::ready(()))
    };
    if hold(held, |held| Box::new(held) as Held).is_err() {
        warn_of_unpublished(topic);
    }
    None
}

/// Logs the first message of a handler that is not published. Unlike a send, `publish` cannot return an error.
#[cold]
pub(super) fn warn_of_unpublished(topic: &str) {
    // A count beyond the limit marks a handler that was already logged.
    if with_frame(|frame| std::mem::replace(&mut frame.held, HELD_MAX + 1)) == Some(HELD_MAX) {
        tracing::warn!(
            target: "casty::actor::scope",
            topic = %label(&topic),
            allowed = HELD_MAX,
            "a handler sends and publishes too many messages, so the rest are not published; combine them, or spread them over several handlers"
        );
    }
}

/// The future of [`enter`].
pub(crate) struct Scoped<'a, T> {
    /// Swapped with the thread's frame while the future is polled.
    frame: Option<Frame>,
    future: BoxFuture<'a, T>,
}

struct Frame {
    scope: Arc<dyn Scope>,
    held: usize,
}

thread_local! {
    static FRAME: RefCell<Option<Frame>> = const { RefCell::new(None) };
}

impl<T> Future for Scoped<'_, T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let me = &mut *self;
        let _entered = Entered { outer: swap(me.frame.take()), frame: &mut me.frame };
        me.future.as_mut().poll(cx)
    }
}

/// Restores the thread's frame, even if the handler panics.
struct Entered<'a> {
    outer: Option<Frame>,
    frame: &'a mut Option<Frame>,
}

impl Drop for Entered<'_> {
    fn drop(&mut self) {
        *self.frame = swap(self.outer.take());
    }
}

fn swap(frame: Option<Frame>) -> Option<Frame> {
    FRAME.try_with(|place| place.replace(frame)).ok().flatten()
}

#[inline]
fn with_frame<T>(f: impl FnOnce(&mut Frame) -> T) -> Option<T> {
    FRAME.try_with(|place| place.try_borrow_mut().ok()?.as_mut().map(f)).ok().flatten()
}
