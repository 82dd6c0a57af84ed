//! Replies that an actor gives after its handler has returned.

use std::cell::Cell;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;

use super::Port;
use super::unanswered::{Unanswered, drop_because, unanswered};

/// The reply of a handler that is not known yet. The actor handles other messages in the meantime, and the caller waits as for any
/// other reply.
///
/// [`Ctx::reply_later`](crate::Ctx::reply_later) computes the reply in the background. With [`channel`](Self::channel), another handler
/// or another task gives it. An entity cannot reply later, because its replies are stored with its state.
///
/// ```
/// # use std::time::Duration;
/// # use casty::prelude::*;
/// use casty::Deferred;
///
/// struct Pages {
///     loaded: u64,
/// }
///
/// #[actor]
/// impl Pages {
///     #[message]
///     fn load(&mut self, url: String, ctx: &mut Ctx<Self>) -> Deferred<usize> {
///         self.loaded += 1;
///         ctx.reply_later(async move {
///             tokio::time::sleep(Duration::from_millis(50)).await; // Downloads the page.
///             url.len()
///         })
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), BoxError> {
/// let system = ActorSystem::new("web");
/// let pages = system.spawn(Pages { loaded: 0 }).await?;
/// // Both pages load at the same time.
/// let (one, two) = tokio::join!(pages.load("a".to_owned()), pages.load("bc".to_owned()));
/// assert_eq!((one?, two?), (1, 2));
/// # Ok(())
/// # }
/// ```
#[must_use = "the caller gets no reply if the handler does not return it"]
pub struct Deferred<R: Send + 'static>(Arc<Mutex<State<R>>>);

/// Gives the reply that a [`Deferred`] stands for. If it is dropped without a reply, the caller gets an error.
#[must_use = "the caller gets an error if this is dropped without a reply"]
pub struct Replier<R: Send + 'static>(Arc<Mutex<State<R>>>);

thread_local! {
    static DROPPED_REPLIERS: Cell<u64> = const { Cell::new(0) };
}

/// Returns how many repliers this thread has dropped while their callers waited. A replier doesn't know its actor, so the
/// actor compares this number before and after it drops its state.
pub(in crate::actor) fn dropped_repliers() -> u64 {
    DROPPED_REPLIERS.try_with(Cell::get).unwrap_or(0)
}

enum State<R: Send + 'static> {
    /// The handler has not returned, and there is no reply.
    Empty,
    /// The reply came before the handler returned.
    Replied(R),
    /// The handler has returned, and the caller waits.
    Waiting(Port<R>),
    /// The handler has returned, and the message has no caller. The closure looks for an error in the reply.
    Inspected(Box<dyn FnOnce(R) + Send>),
    /// The replier was dropped. If the handler has not returned yet, the caller gets this reason later.
    Dropped(Unanswered),
    /// The caller has its reply or an error.
    Done,
}

impl<R: Send + 'static> Deferred<R> {
    /// Creates the two sides of a reply: the handler returns the second one, and the first one gives the reply.
    ///
    /// A drain doesn't wait for a [`Replier`], so an actor that keeps some in its state should reply in `on_stop`.
    pub fn channel() -> (Replier<R>, Self) {
        let state = Arc::new(Mutex::new(State::Empty));
        (Replier(Arc::clone(&state)), Self(state))
    }

    /// Connects the reply with its caller. It is called when the handler has returned.
    #[doc(hidden)]
    pub fn answer(self, port: Port<R>) {
        // The caller no longer waits for this actor's handler, which may even ask the caller.
        port.forget_edge();
        let mut state = self.0.lock();
        match std::mem::replace(&mut *state, State::Done) {
            State::Empty => *state = State::Waiting(port),
            State::Replied(reply) => {
                drop(state);
                port.reply(reply);
            }
            State::Dropped(reason) => {
                drop(state);
                drop_because(reason, port);
            }
            State::Waiting(_) | State::Inspected(_) | State::Done => {}
        }
    }

    /// Like [`answer`](Self::answer), for a message without a caller.
    pub(super) fn inspect(self, inspect: Box<dyn FnOnce(R) + Send>) {
        let mut state = self.0.lock();
        match std::mem::replace(&mut *state, State::Done) {
            State::Empty => *state = State::Inspected(inspect),
            State::Replied(reply) => {
                drop(state);
                inspect(reply);
            }
            State::Dropped(_) | State::Waiting(_) | State::Inspected(_) | State::Done => {}
        }
    }
}

impl<R: Send + 'static> Replier<R> {
    /// Sends the reply to the caller.
    pub fn reply(self, reply: R) {
        let mut state = self.0.lock();
        match std::mem::replace(&mut *state, State::Done) {
            State::Empty => *state = State::Replied(reply),
            State::Waiting(port) => {
                drop(state);
                port.reply(reply);
            }
            State::Inspected(inspect) => {
                drop(state);
                inspect(reply);
            }
            State::Replied(_) | State::Dropped(_) | State::Done => {}
        }
    }
}

impl<R: Send + 'static> Drop for Replier<R> {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        if matches!(*state, State::Replied(_)) {
            return;
        }
        // Dropping the port tells the caller.
        let before = std::mem::replace(&mut *state, State::Dropped(unanswered()));
        drop(state);
        if matches!(before, State::Waiting(_)) {
            let _ = DROPPED_REPLIERS.try_with(|count| count.set(count.get() + 1));
        }
        drop(before);
    }
}

impl<R: Send + 'static> fmt::Debug for Deferred<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Deferred(..)")
    }
}

impl<R: Send + 'static> fmt::Debug for Replier<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Replier(..)")
    }
}
