//! The future of a send without a reply.

use std::future::{Future, poll_fn};
use std::marker::PhantomData;
use std::mem::ManuallyDrop;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::future::BoxFuture;

use super::postponed::{Postponed, has_sent_for_long};
use crate::actor::error::AskFailure;
use crate::actor::error::SendError;
use crate::actor::scope::{self, Held};
use crate::actor::system::dead_letters::DeadReason;
use crate::actor::{Actor, Env, Handles, Message, Rejected, Target};

/// A send. It completes when the message is queued. Nothing is sent before the first poll. If it is dropped while it waits
/// for room, the message is withdrawn.
///
/// In a loop that waits for nothing else, one of about 4,000 sends lets other tasks run after it has queued its message.
#[must_use = "nothing is sent until it is awaited"]
pub struct SendRequest<'a, A: Handles<M>, T: Target<A>, M> {
    to: &'a T,
    // Most sends end with nothing left in these fields. `drop` checks that inline, and drops them in a cold function.
    msg: ManuallyDrop<Option<A::Msg>>,
    ticket: Option<u64>,
    result: ManuallyDrop<Postponed<Result<(), Rejected<A::Msg>>>>,
    message: PhantomData<fn() -> M>,
}

impl<'a, A: Handles<M>, T: Target<A>, M: Message> SendRequest<'a, A, T, M> {
    #[inline]
    pub(in crate::actor) fn new(to: &'a T, msg: Option<A::Msg>) -> Self {
        let result = ManuallyDrop::new(Postponed::NONE);
        Self { to, msg: ManuallyDrop::new(msg), ticket: None, result, message: PhantomData }
    }
}

impl<A: Handles<M>, T: Target<A>, M: Message> Future for SendRequest<'_, A, T, M> {
    type Output = Result<(), SendError<M>>;

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let me = self.get_mut();
        let result = if me.result.is_some() {
            me.result.poll(cx)
        } else {
            let sent = match me.msg.take_if(|_| me.ticket.is_none() && scope::is_nested()) {
                Some(msg) => hold::<A, T>(me.to, msg),
                None => ready!(me.to.poll_send(cx, &mut me.msg, &mut me.ticket)),
            };
            if sent.is_ok() && !has_sent_for_long(cx) {
                return Poll::Ready(Ok(()));
            }
            me.result.begin(sent, cx)
        };
        result.map_err(|rejected| send_error::<A, T, M>(me.to, rejected))
    }
}

impl<A: Handles<M>, T: Target<A>, M> Drop for SendRequest<'_, A, T, M> {
    #[inline]
    fn drop(&mut self) {
        if self.msg.is_some() || self.ticket.is_some() || self.result.is_some() {
            self.abandon();
        }
    }
}

impl<A: Handles<M>, T: Target<A>, M> SendRequest<'_, A, T, M> {
    #[cold]
    #[inline(never)]
    fn abandon(&mut self) {
        if let Some(ticket) = self.ticket.take() {
            self.to.cancel(ticket);
        }
        *self.msg = None;
        *self.result = Postponed::NONE;
    }
}

impl<A: Handles<M>, T: Target<A>, M> Unpin for SendRequest<'_, A, T, M> {}

/// Sends the message without waiting. In an entity's handler, the message is held back until the commit.
#[inline]
pub(in crate::actor) fn try_send<A: Handles<M>, T: Target<A>, M: Message>(
    to: &T,
    msg: A::Msg,
) -> Result<(), SendError<M>> {
    let sent = if scope::is_nested() { hold::<A, T>(to, msg) } else { to.try_send(msg) };
    sent.map_err(|rejected| send_error::<A, T, M>(to, rejected))
}

#[cold]
fn hold<A: Actor, T: Target<A>>(to: &T, msg: A::Msg) -> Result<(), Rejected<A::Msg>> {
    // The handler would otherwise never learn that the actor is gone.
    if let Some(rejected) = to.__rejection() {
        return Err(rejected.of(msg));
    }
    scope::hold((to.clone(), msg), |(to, msg)| release::<A, T>(to, msg)).map_err(|(_, msg)| Rejected::Full(msg))
}

/// Returns a closure that [delivers](deliver) the message later.
fn release<A: Actor, T: Target<A>>(to: T, msg: A::Msg) -> Held {
    Box::new(move || deliver::<A, T>(to, msg))
}

/// Sends a message whose sender cannot get an error. A message that cannot be delivered goes to dead letters.
pub(in crate::actor) fn deliver<A: Actor, T: Target<A>>(to: T, msg: A::Msg) -> BoxFuture<'static, ()> {
    let name = A::message_name(&msg);
    let mut pending = PendingSend { to, ticket: None, actor: PhantomData::<fn() -> A> };
    let mut msg = Some(msg);
    Box::pin(async move {
        let PendingSend { to, ticket, .. } = &mut pending;
        let Err(rejected) = poll_fn(|cx| to.poll_send(cx, &mut msg, ticket)).await else { return };
        record_rejected(to.env(), rejected.into_parts().1, name, &|| address::<A, T>(to));
    })
}

/// Turns a message that was rejected after its sender had continued into a dead letter.
pub(in crate::actor) fn record_rejected(
    env: &Env,
    rejected: Rejected<()>,
    message: &'static str,
    actor: &dyn Fn() -> String,
) {
    let (reason, why) = match rejected {
        Rejected::Full(()) => (DeadReason::NoRoom, None),
        Rejected::Closed(_) => (DeadReason::Stopped, None),
        Rejected::Unavailable { reason, .. } => (DeadReason::Unavailable, Some(reason)),
        Rejected::Refused { failure, .. } => (DeadReason::Unavailable, Some(failure.to_string())),
    };
    env.dead_letters().record_because(reason, message, actor, why.as_deref());
}

/// Cancels the waiting send when it is dropped.
struct PendingSend<A: Actor, T: Target<A>> {
    to: T,
    ticket: Option<u64>,
    actor: PhantomData<fn() -> A>,
}

impl<A: Actor, T: Target<A>> Drop for PendingSend<A, T> {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket.take() {
            self.to.cancel(ticket);
        }
    }
}

#[cold]
fn send_error<A: Handles<M>, T: Target<A>, M: Message>(to: &T, rejected: Rejected<A::Msg>) -> SendError<M> {
    let lost = |reason: &str| SendError::Lost { reason: reason.to_owned() };
    let (message, failure) = match rejected {
        Rejected::Full(msg) => {
            return match A::unwrap(msg) {
                Ok((msg, _)) => SendError::Full(msg),
                Err(_) => lost("there was no room for it"),
            };
        }
        Rejected::Closed(msg) => {
            to.env().dead_letters().record(DeadReason::Stopped, A::message_type(), || address::<A, T>(to));
            return match msg.map(A::unwrap) {
                Some(Ok((msg, _))) => SendError::Stopped(msg),
                Some(Err(_)) | None => lost("the actor has stopped"),
            };
        }
        Rejected::Unavailable { message, reason } => (message, AskFailure::Unavailable { reason }),
        Rejected::Refused { message, failure } => (message, *failure),
    };
    let message = message.and_then(|message| A::unwrap(message).ok());
    SendError::refused(message.map(|(message, _)| message), failure)
}

/// Returns the text that identifies the actor in dead letters.
fn address<A: Actor, T: Target<A>>(to: &T) -> String {
    address_of(A::NAME, to.name())
}

/// Returns the text that identifies an actor in dead letters: its type, and its name if it has one.
pub(in crate::actor) fn address_of(actor: &str, name: Option<&str>) -> String {
    match name {
        Some(name) => format!("{actor} `{name}`"),
        None => actor.to_owned(),
    }
}
