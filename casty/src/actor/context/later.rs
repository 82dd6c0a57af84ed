//! Messages that an actor sends to itself later: after a delay, or when a future completes.

use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::MissedTickBehavior;

use super::timers::Timer;
use super::{Ctx, Home, warn_of_unsupported};
use crate::actor::generated::RepeatedMessage;
use crate::actor::life::cell::AnyCell;
use crate::actor::life::watch::Signal;
use crate::actor::reference::send::deliver;
use crate::actor::system::dead_letters::DeadReason;
use crate::actor::{Actor, ActorRef, Deferred, Failure, Handles, Message, Port, SentTo};
use crate::base::{label, line};

impl<A: Actor> Ctx<A> {
    /// Sends `msg` to this actor after `delay`. The actor handles it before the messages in its mailbox.
    ///
    /// The timer is cancelled when the actor stops or restarts. In an entity, it is also cancelled when the entity moves to
    /// another node. While the timer runs, the entity does not
    /// [leave memory](crate::cluster::StartEntities::passivate_after).
    pub fn after<M: Message>(&mut self, delay: Duration, msg: impl SentTo<A, Message = M>) -> Timer
    where
        A: Handles<M>,
    {
        self.extras().deferred().timers.once(delay, A::wrap(msg.into(), Port::none()))
    }

    /// Sends `msg` to this actor every `period`. The first message arrives after one period. Missed ticks are skipped; use
    /// [`every_with`](Self::every_with) to change that.
    pub fn every<M: Message + RepeatedMessage>(&mut self, period: Duration, msg: impl SentTo<A, Message = M>) -> Timer
    where
        A: Handles<M>,
    {
        let msg: M = msg.into();
        self.every_with(period, MissedTickBehavior::Skip, move || msg.clone())
    }

    /// Like [`every`](Self::every), but `make` creates the message for each tick, and `missed` sets what happens to ticks
    /// that were missed while the actor was busy. The shortest period is one millisecond.
    pub fn every_with<M: Message>(
        &mut self,
        period: Duration,
        missed: MissedTickBehavior,
        mut make: impl FnMut() -> M + Send + 'static,
    ) -> Timer
    where
        A: Handles<M>,
    {
        self.extras().deferred().timers.every(period, missed, Box::new(move || A::wrap(make(), Port::none())))
    }

    /// Cancels a timer, so that it sends no more messages. Returns `false` if the timer was already over.
    pub fn cancel(&mut self, timer: Timer) -> bool {
        let deferred = self.extras.as_mut().and_then(|extras| extras.deferred_if_any());
        deferred.is_some_and(|deferred| deferred.concrete().timers.cancel(timer))
    }

    /// Sends `msg` to this actor whenever it has handled no message for the duration `after`. In an entity, it only logs a
    /// warning: use [`after`](Self::after), or `passivate_after` with an `on_stop`.
    pub fn set_receive_timeout<M: Message + RepeatedMessage>(
        &mut self,
        after: Duration,
        msg: impl SentTo<A, Message = M>,
    ) where
        A: Handles<M>,
    {
        if let Home::Entity(entity) = &self.home {
            return warn_of_unsupported(A::NAME, entity.ledger.id(), "set_receive_timeout");
        }
        let msg: M = msg.into();
        let make = Box::new(move || A::wrap(msg.clone(), Port::none()));
        self.extras().deferred().timers.set_idle(Some((after, make)));
    }

    /// Cancels [`set_receive_timeout`](Self::set_receive_timeout).
    pub fn clear_receive_timeout(&mut self) {
        if let Some(deferred) = self.extras.as_mut().and_then(|extras| extras.deferred_if_any()) {
            deferred.concrete().timers.set_idle(None);
        }
    }

    /// Runs `future` in the background, and sends this actor the message that `then` creates from its output.
    ///
    /// The actor handles other messages in the meantime. The new message goes to the end of the mailbox, even if the mailbox
    /// is full. If the future or `then` panics, the actor fails with that panic. The future is dropped when the actor stops
    /// or restarts.
    pub fn pipe_to_self<F, M>(&mut self, future: F, then: impl FnOnce(F::Output) -> M + Send + 'static)
    where
        F: Future + Send + 'static,
        M: Message,
        A: Handles<M>,
    {
        let made = AssertUnwindSafe(async move { then(future.await) }).catch_unwind();
        match &self.home {
            Home::Local(cell) => {
                let (cell, instance) = (cell.clone(), self.extras().instance);
                let piped = async move {
                    match made.await {
                        Ok(msg) => {
                            if let Err(msg) = cell.mailbox.force_push(A::wrap(msg, Port::none())) {
                                let letters = cell.shared().env().dead_letters();
                                letters.record(DeadReason::Stopped, A::message_name(&msg), || cell.id().to_string());
                            }
                        }
                        Err(panic) => {
                            cell.signal(Signal::Failed(Failure::from_panic(panic), instance));
                        }
                    }
                };
                self.extras().run(piped.boxed());
            }
            Home::Entity(entity) => {
                let (myself, id) = (entity.myself.clone(), entity.ledger.id().clone());
                let piped = async move {
                    match made.await {
                        Ok(msg) => send_to_self(&myself, msg).await,
                        Err(panic) => {
                            let panic = Failure::from_panic(panic).reason;
                            tracing::error!(
                                target: "casty::actor::context::later",
                                actor = A::NAME,
                                entity = %label(&id),
                                panic = %line(&panic),
                                "a future of the entity panicked in `pipe_to_self`"
                            );
                        }
                    }
                };
                self.extras().run(piped.boxed());
            }
        }
    }

    /// Runs `future` in the background, and sends its output to the caller of the current message as the reply. The handler returns the
    /// [`Deferred`], and the actor handles other messages in the meantime.
    ///
    /// If the future panics, the caller gets `AskError::Failed`. The future is dropped when the actor stops or restarts, and the caller
    /// then gets `AskError::Stopped`. An actor that drains first waits up to one second for its replies.
    pub fn reply_later<F>(&mut self, future: F) -> Deferred<F::Output>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let (replier, deferred) = Deferred::channel();
        let replying = async move { replier.reply(future.await) }.boxed();
        let replying = match &self.home {
            Home::Local(cell) => report_panic_of_reply(Arc::clone(cell) as _, replying),
            Home::Entity(_) => replying,
        };
        self.extras().run_reply(replying);
        deferred
    }
}

/// Logs and counts a panic of a future of `reply_later`.
fn report_panic_of_reply(cell: Arc<dyn AnyCell>, replying: BoxFuture<'static, ()>) -> BoxFuture<'static, ()> {
    async move {
        let Err(panic) = AssertUnwindSafe(replying).catch_unwind().await else { return };
        cell.shared().env().count_failure();
        tracing::error!(
            target: "casty::actor::context::later",
            actor = %label(&cell.address()),
            panic = %line(&Failure::from_panic(panic)),
            "a future of `reply_later` panicked"
        );
    }
    .boxed()
}

/// Sends a message from a task of the actor. A message that cannot be delivered goes to dead letters.
fn send_to_self<A: Handles<M>, M: Message>(myself: &ActorRef<A>, msg: M) -> BoxFuture<'static, ()> {
    deliver(myself.target().clone(), A::wrap(msg, Port::none()))
}
