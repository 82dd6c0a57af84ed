//! The rare operations on a running actor, without its type.

use std::future::ready;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::task::JoinSet;

use super::cell::AnyCell;
use super::constructor::Constructor;
use super::supervision::{Attempts, Family};
use super::watch::{ActorId, StopReason, Terminated};
use super::{AsActor, Runner, started_or_failed};
use crate::actor::{Actor, Directive, Failure};

/// A running actor without its type, for operations that are rare. Many of these methods run the user's code. They return
/// its panics as failures.
pub(super) trait AnyRunner: Send {
    /// Returns the cell, which the actor shares with its references.
    fn cell(&self) -> &dyn AnyCell;
    /// Returns the cell for work that outlasts the borrow of the runner.
    fn shared_cell(&self) -> Arc<dyn AnyCell>;
    /// Returns the actor's children, if it ever had any.
    fn children(&self) -> Option<Arc<Family>>;
    /// [`End::set_reason`](super::End::set_reason).
    fn set_reason(&mut self, reason: StopReason);
    /// [`End::drop_remaining`](super::End::drop_remaining), including the stashed messages.
    fn drop_remaining(&mut self);
    /// Returns whether any instance has handled a message.
    fn has_handled(&self) -> bool;
    /// Returns whether a message waits to be handled.
    fn has_messages(&self) -> bool;
    /// [`Ctx::has_background_work`](crate::actor::Ctx::has_background_work).
    fn has_background_work(&mut self) -> bool;
    /// [`Ctx::take_owed_replies`](crate::actor::Ctx::take_owed_replies).
    fn take_owed_replies(&mut self) -> Option<JoinSet<()>>;

    /// Returns the record of the actor's restarts, or `None` if it was spawned by value.
    fn attempts(&mut self) -> Option<&mut Attempts>;
    /// Returns whether there is an instance.
    fn has_instance(&self) -> bool;
    /// Creates an instance, unless there is one.
    fn make(&mut self) -> BoxFuture<'_, Result<(), Failure>>;
    /// Runs `on_start`, if the actor has one.
    fn started(&mut self) -> BoxFuture<'_, Result<(), Failure>>;
    /// Runs `on_stop`, if the actor has one.
    fn stopped(&mut self, reason: StopReason) -> BoxFuture<'_, Result<(), Failure>>;
    /// Runs `on_error`.
    fn failed(&mut self, failure: &Failure) -> Result<Directive, Failure>;
    /// Drops the instance.
    fn drop_instance(&mut self) -> Result<(), Failure>;
    /// Drops what the instance had besides its state. Its stashed messages are handled by the next instance.
    fn renew(&mut self) -> Result<(), Failure>;

    /// Runs `on_terminated`, if the actor still watches the one that has stopped.
    fn terminated(&mut self, terminated: Terminated) -> BoxFuture<'_, ()>;
    /// Removes the link with an actor that has stopped. Returns `false` if the two actors are no longer linked.
    fn remove_link(&mut self, other: &ActorId) -> bool;
    /// Returns whether `instance` is the current instance.
    fn is_current(&self, instance: u64) -> bool;
    /// Gives a test access to the actor.
    #[cfg(feature = "testkit")]
    fn look(&mut self, look: super::inspect::Look);
    /// Notifies a test when the actor next has nothing to do.
    #[cfg(feature = "testkit")]
    fn when_idle(&mut self, notify: tokio::sync::oneshot::Sender<()>);
}

impl<A: Actor> AnyRunner for Runner<A> {
    fn cell(&self) -> &dyn AnyCell {
        &*self.end.cell
    }

    fn shared_cell(&self) -> Arc<dyn AnyCell> {
        Arc::clone(&self.end.cell) as _
    }

    fn children(&self) -> Option<Arc<Family>> {
        self.ctx.family().cloned()
    }

    fn set_reason(&mut self, reason: StopReason) {
        self.end.set_reason(reason);
    }

    fn drop_remaining(&mut self) {
        self.ctx.unstash_into(&mut self.end.batch);
        self.end.drop_remaining();
    }

    fn has_handled(&self) -> bool {
        self.end.has_handled
    }

    fn has_messages(&self) -> bool {
        !self.end.batch.is_empty() || !self.end.cell.mailbox.is_empty()
    }

    fn has_background_work(&mut self) -> bool {
        self.ctx.has_background_work()
    }

    fn take_owed_replies(&mut self) -> Option<JoinSet<()>> {
        self.ctx.take_owed_replies()
    }

    fn attempts(&mut self) -> Option<&mut Attempts> {
        self.factory.as_mut().map(|factory| &mut factory.attempts)
    }

    fn has_instance(&self) -> bool {
        self.actor.is_some()
    }

    fn make(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        let Self { actor: actor @ None, factory: Some(factory), ctx, end } = self else { return ready(Ok(())).boxed() };
        let constructing = async move {
            *actor = Some(match &mut factory.constructor {
                Constructor::Plain(make) => make(),
                Constructor::Async(make) => make(ctx).await?,
            });
            Ok(())
        };
        AsActor::new(end.cell.waiting_key(), constructing).map(started_or_failed).boxed()
    }

    fn started(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        match &mut self.actor {
            Some(actor) if A::HAS_START => {
                let started = AsActor::new(self.end.cell.waiting_key(), actor.started(&mut self.ctx));
                started.map(started_or_failed).boxed()
            }
            _ => ready(Ok(())).boxed(),
        }
    }

    fn stopped(&mut self, reason: StopReason) -> BoxFuture<'_, Result<(), Failure>> {
        match &mut self.actor {
            Some(actor) if A::HAS_STOP => {
                self.ctx.set_stop_reason(reason);
                let stopped = AsActor::new(self.end.cell.waiting_key(), actor.stopped(&mut self.ctx));
                stopped.map(|stopped| stopped.map_err(Failure::from_panic)).boxed()
            }
            _ => ready(Ok(())).boxed(),
        }
    }

    fn failed(&mut self, failure: &Failure) -> Result<Directive, Failure> {
        let Some(actor) = &mut self.actor else { return Ok(Directive::Stop) };
        caught(|| actor.failed(failure))
    }

    fn drop_instance(&mut self) -> Result<(), Failure> {
        let actor = self.actor.take();
        caught(|| drop(actor))
    }

    fn renew(&mut self) -> Result<(), Failure> {
        self.ctx.unstash_into(&mut self.end.batch);
        // This drops timers and futures, which can contain the user's code.
        caught(|| self.ctx.renew())
    }

    fn terminated(&mut self, terminated: Terminated) -> BoxFuture<'_, ()> {
        match &mut self.actor {
            Some(actor) if self.ctx.remove_watched(&terminated.who) => {
                actor.terminated(terminated, &mut self.ctx).boxed()
            }
            _ => ready(()).boxed(),
        }
    }

    fn remove_link(&mut self, other: &ActorId) -> bool {
        self.ctx.remove_link(other)
    }

    fn is_current(&self, instance: u64) -> bool {
        self.ctx.is_current(instance)
    }

    #[cfg(feature = "testkit")]
    fn look(&mut self, look: super::inspect::Look) {
        if let Some(actor) = &mut self.actor {
            look(actor);
        }
    }

    #[cfg(feature = "testkit")]
    fn when_idle(&mut self, notify: tokio::sync::oneshot::Sender<()>) {
        self.ctx.when_idle(notify);
    }
}

/// Runs the user's code, and converts a panic to a failure.
fn caught<T>(run: impl FnOnce() -> T) -> Result<T, Failure> {
    catch_unwind(AssertUnwindSafe(run)).map_err(Failure::from_panic)
}
