//! The future of an ask.

use std::future::Future;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use super::postponed::Postponed;
use crate::actor::error::{AskError, AskFailure};
use crate::actor::remote::Sender;
use crate::actor::reply::{Answer, Due, Port, Wait, pair};
use crate::actor::scope::{self, Scope};
use crate::actor::system::meters;
use crate::actor::waits::cycles::{self, NO_ACTOR};
use crate::actor::{Actor, ActorRef, Handles, Message, SendRequest, Target};

/// A request to an actor. Await it to get the reply, or turn it into a [`send`](Self::send).
///
/// It is a plain future, so it works with `join!`, `select!` and similar macros. Nothing is sent before the first poll. If
/// it is dropped while its message waits for room in the mailbox, the message is withdrawn. If the message was already
/// delivered, it is handled and its reply is dropped.
#[must_use = "nothing is sent until it is awaited"]
pub struct Request<'a, A: Handles<M>, T: Target<A>, M> {
    to: &'a T,
    msg: Option<M>,
    from: Option<Sender>,
    timeout: Duration,
    wait: Option<Wait<A::Reply>>,
    ticket: Option<u64>,
    /// The time of the first poll, if asks are timed.
    started_at: Option<Instant>,
    /// Set in an entity's handler until the entity's earlier writes are committed. The message is sent after that.
    commit: Option<Box<Commit<A::Reply>>>,
    failure: Postponed<AskFailure>,
    actor: PhantomData<fn() -> A>,
}

struct Commit<R: Send + 'static> {
    scope: Arc<dyn Scope>,
    ticket: Option<u64>,
    port: Port<R>,
}

impl<'a, A: Handles<M>, T: Target<A>, M> Request<'a, A, T, M> {
    /// Creates a request to `to` with the default timeout of `to`.
    #[inline]
    pub fn new(to: &'a T, msg: M) -> Self {
        const {
            assert!(
                T::REPLIES_LATER || !A::REPLIES_LATER,
                "an entity cannot reply with a `ReplyStream` or `Deferred`, because its replies are stored with its state"
            );
        }
        let timeout = to.ask_timeout();
        let actor = PhantomData;
        Self {
            to,
            msg: Some(msg),
            from: None,
            timeout,
            wait: None,
            ticket: None,
            started_at: None,
            commit: None,
            failure: Postponed::NONE,
            actor,
        }
    }
}

impl<'a, A: Handles<M>, T: Target<A>, M: Message> Request<'a, A, T, M> {
    /// Sets how long to wait for the reply. This includes the wait for room in the mailbox.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Names the sender. The handler gets it with [`Ctx::sender`](crate::actor::Ctx::sender).
    ///
    /// If the receiver is on another node, `sender` no longer stops when its last reference is dropped. [`ActorRef`] explains
    /// why. If `sender` is an `#[actor(local)]`, a receiver on another node gets no sender.
    pub fn from<B: Actor>(mut self, sender: &ActorRef<B>) -> Self {
        self.from = Some(Sender::new(sender));
        self
    }

    /// Sends the message without a reply. The returned future completes when the message is queued.
    #[inline]
    pub fn send(mut self) -> SendRequest<'a, A, T, M> {
        let msg = self.msg.take().map(|msg| A::wrap(msg, Port::none().with_sender(self.from.take())));
        SendRequest::new(self.to, msg)
    }

    #[inline]
    fn poll_reply(&mut self, cx: &mut Context<'_>) -> Poll<Result<A::Reply, AskFailure>> {
        let mut first = None;
        if self.wait.is_none() && self.msg.is_some() {
            first = self.start()?;
        }
        if self.commit.is_some() {
            first = ready!(self.poll_commit(cx))?;
        }
        poll_ask::<A, T, A::Reply>(self.to, &mut first, &mut self.ticket, &mut self.wait, self.timeout, cx)
    }

    /// Creates the slot for the reply. Returns the message, or `None` if it must wait for a commit.
    #[inline]
    fn start(&mut self) -> Result<Option<A::Msg>, AskFailure> {
        if self.to.env().times_asks() {
            self.started_at = Some(Instant::now());
        }
        let (port, wait) = pair(self.to.env().sweeper(), Due::after(self.timeout));
        let caller = cycles::current();
        if caller != NO_ACTOR {
            declare::<A, T, A::Reply>(self.to, &wait, caller)?;
        }
        self.wait = Some(wait);
        Ok(match scope::current() {
            Some(scope) => {
                self.commit = Some(Box::new(Commit { scope, ticket: None, port }));
                None
            }
            None => self.wrap(port),
        })
    }

    #[inline]
    fn wrap(&mut self, port: Port<A::Reply>) -> Option<A::Msg> {
        let port = port.with_sender(self.from.take());
        self.msg.take().map(|msg| A::wrap(msg, port))
    }

    /// Waits until the earlier writes of the calling entity are committed, or the timeout is over.
    #[cold]
    fn poll_commit(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<A::Msg>, AskFailure>> {
        let Some(commit) = &mut self.commit else { return Poll::Ready(Ok(None)) };
        if let Poll::Ready(committed) = commit.scope.poll_committed(cx, &mut commit.ticket) {
            let port = self.commit.take().map(|commit| commit.port);
            committed?;
            return Poll::Ready(Ok(port.and_then(|port| self.wrap(port))));
        }
        match self.wait.as_mut().map(|wait| wait.poll(cx)) {
            Some(Poll::Ready(_)) => Poll::Ready(Err(uncommitted(self.timeout))),
            _ => Poll::Pending,
        }
    }
}

/// Returns the error for a timeout before the earlier writes of the calling entity were committed.
fn uncommitted(timeout: Duration) -> AskFailure {
    let reason = format!("the earlier writes of the calling entity were not committed within {timeout:?}");
    AskFailure::Unavailable { reason }
}

impl<A: Handles<M>, T: Target<A>, M: Message> Future for Request<'_, A, T, M> {
    type Output = Result<A::Ok, AskError<A::Error>>;

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let me = self.get_mut();
        if me.failure.is_some() {
            return me.failure.poll(cx).map(|failure| Err(failure.into()));
        }
        match ready!(me.poll_reply(cx)) {
            Ok(reply) => {
                let outcome = A::outcome(reply).map_err(AskError::Handler);
                me.meter(if outcome.is_ok() { "replied" } else { "handler_error" });
                Poll::Ready(outcome)
            }
            Err(failure) => {
                (me.msg, me.commit, me.wait) = (None, None, None);
                me.meter(failure.name());
                me.failure.begin(failure, cx).map(|failure| Err(failure.into()))
            }
        }
    }
}

impl<A: Handles<M>, T: Target<A>, M> Request<'_, A, T, M> {
    /// Records the duration of the ask, unless it is recorded already.
    #[inline]
    fn meter(&mut self, outcome: &'static str) {
        if let Some(started_at) = self.started_at.take() {
            meters::ask(self.to.env().system(), A::NAME, outcome, started_at.elapsed());
        }
    }
}

impl<A: Handles<M>, T: Target<A>, M> Drop for Request<'_, A, T, M> {
    #[inline]
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket.take() {
            self.to.cancel(ticket);
        }
        self.meter("dropped");
    }
}

impl<A: Handles<M>, T: Target<A>, M> Unpin for Request<'_, A, T, M> {}

/// Polls the send and then the reply. This part does not depend on the message type, so one copy is compiled for each actor
/// and reply type when it is not inlined.
#[inline]
fn poll_ask<A: Actor, T: Target<A>, R: Send + 'static>(
    to: &T,
    first: &mut Option<A::Msg>,
    ticket: &mut Option<u64>,
    wait: &mut Option<Wait<R>>,
    timeout: Duration,
    cx: &mut Context<'_>,
) -> Poll<Result<R, AskFailure>> {
    if first.is_some() || ticket.is_some() {
        // An ask has its own edge in the wait-for graph. Its wait for room ends at the deadline, so it must not count as that of a send.
        let _outside = cycles::Entered::new(cycles::NO_ACTOR);
        if let Poll::Ready(Err(rejected)) = to.poll_send(cx, first, ticket) {
            *wait = None;
            return Poll::Ready(Err(explain::<A, T>(to, rejected.into_failure())));
        }
    }
    // The reply slot is polled even while the message waits for room, because the timeout starts with the first poll.
    let Some(waiting) = wait else { return Poll::Pending };
    let answer = ready!(waiting.poll(cx));
    *wait = None;
    Poll::Ready(match answer {
        Answer::Value(reply) => Ok(reply),
        Answer::Failure(failure) => Err(explain::<A, T>(to, *failure)),
        Answer::Overdue => Err(overdue::<A, T>(to, ticket, timeout)),
    })
}

/// Returns the error for a request without a reply at the end of its timeout.
#[cold]
fn overdue<A: Actor, T: Target<A>>(to: &T, ticket: &mut Option<u64>, timeout: Duration) -> AskFailure {
    // If the message can be withdrawn, it was certainly not handled. Otherwise it entered the mailbox in the meantime and
    // may be handled.
    match ticket.take().is_some_and(|ticket| to.cancel(ticket)) {
        true => AskFailure::MailboxFull,
        false => AskFailure::Timeout { after: timeout },
    }
}

/// Adds the reason to the failure if the actor did not start.
#[cold]
fn explain<A: Actor, T: Target<A>>(to: &T, failure: AskFailure) -> AskFailure {
    let started =
        to.local().filter(|_| failure == AskFailure::Stopped).and_then(|local| local.cell().sideband.start_failure());
    started.map_or(failure, |failure| AskFailure::StartFailed { reason: failure.to_string() })
}

/// Records that the actor `caller` waits for `to`. Returns an error if `to` already waits for `caller`, directly or through
/// others.
fn declare<A: Actor, T: Target<A>, R: Send + 'static>(to: &T, wait: &Wait<R>, caller: u64) -> Result<(), AskFailure> {
    let Some(callee) = to.local() else { return Ok(()) };
    let callee = callee.cell();
    wait.declare(caller, callee.waiting_key()).map_err(|path| AskFailure::Cycle { path: callee.describe(&path) })
}
