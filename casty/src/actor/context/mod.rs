//! The context that a handler gets.

mod children;
#[cfg(feature = "cron")]
mod cron;
mod deleting;
mod emitting;
mod ending;
mod extras;
pub(super) mod firings;
pub(crate) mod invocation;
mod later;
pub(crate) mod reminders;
pub(super) mod stash;
mod stashing;
mod streams;
pub(super) mod timers;
mod undo;
mod watching;

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::SystemTime;

use tokio::task::JoinSet;

pub(crate) use self::deleting::Existence;
use self::extras::Extras;
pub use self::undo::Undo;
pub use self::watching::WatchError;
use super::life::cell::Cell;
use super::life::supervision::Family;
use super::remote::Sender;
use super::reply::Port;
use super::{Actor, ActorRef, ActorSystem, Env};
use crate::base::{EntityId, label};
use crate::ledger::Ledger;
use crate::state::Emitted;

/// The context of an actor. Handlers that declare a `ctx` parameter receive it.
pub struct Ctx<A: Actor> {
    home: Home<A>,
    /// The sender of the current message.
    sender: Option<Sender>,
    /// Created when the actor first needs something besides its state, for example a child, a timer, or an actor to watch.
    extras: Option<Box<Extras<A>>>,
}

enum Home<A: Actor> {
    /// A cell on this node.
    Local(Arc<Cell<A>>),
    /// An entity.
    Entity(Box<Entity<A>>),
}

struct Entity<A: Actor> {
    ledger: Ledger,
    myself: ActorRef<A>,
    system: ActorSystem,
    stop: bool,
    /// Whether the current handler has to be undone.
    undo: bool,
    /// Whether the current message was sent. It has a port all the same, because the reply is recorded.
    handles_send: bool,
    existence: Existence,
    /// The events that the current handler has emitted.
    emitted: Emitted,
}

impl<A: Actor> Ctx<A> {
    pub(super) fn local(cell: Arc<Cell<A>>) -> Self {
        Self { home: Home::Local(cell), sender: None, extras: None }
    }

    /// Creates the context of an entity. `myself` is a reference that reaches the entity from any node.
    pub(crate) fn for_entity(ledger: Ledger, myself: ActorRef<A>, system: ActorSystem) -> Self {
        let (stop, undo, existence, emitted) = Default::default();
        let entity = Entity { ledger, myself, system, stop, undo, handles_send: false, existence, emitted };
        let home = Home::Entity(Box::new(entity));
        Self { home, sender: None, extras: None }
    }

    /// Returns a reference to this actor. The actor does not stop while this reference is kept, even if all others are
    /// dropped.
    ///
    /// That holds in the first `on_start` even if the spawner has already dropped its reference. Later, an actor that has lost its last
    /// reference is draining, and a new reference can't revive it.
    ///
    /// An entity's reference, and a [`Recipient`](super::Recipient) made from it, reach the entity from any node, and can be stored.
    pub fn myself(&self) -> ActorRef<A> {
        match &self.home {
            Home::Local(cell) => ActorRef::local(cell.reference()),
            Home::Entity(entity) => entity.myself.clone(),
        }
    }

    /// Returns the sender of the current message. Returns `None` if the sender was not named with
    /// [`Request::from`](super::Request::from), or is not a `B`.
    pub fn sender<B: Actor>(&self) -> Option<ActorRef<B>> {
        self.sender.as_ref()?.reference::<B>().cloned()
    }

    /// Stops the actor after the current message. Queued messages go to dead letters, and their callers get an error.
    ///
    /// An entity does not end: it is loaded again from its state, and continues with its queued messages.
    pub fn stop(&mut self) {
        match &mut self.home {
            Home::Local(cell) => cell.mailbox.stop(),
            Home::Entity(entity) => entity.stop = true,
        }
    }

    /// Returns the id of the entity. For other actors it returns the name, or a number if the actor has no name.
    pub fn id(&self) -> EntityId {
        match &self.home {
            Home::Local(cell) => match cell.name() {
                Some(name) => EntityId::from(&**name),
                None => EntityId::from(format!("#{}", cell.number)),
            },
            Home::Entity(entity) => entity.ledger.id().clone(),
        }
    }

    /// Returns the name that the actor was spawned with, or the id of the entity.
    pub fn name(&self) -> Option<&str> {
        match &self.home {
            Home::Local(cell) => cell.name().map(|name| &**name),
            Home::Entity(entity) => Some(entity.ledger.id().as_str()),
        }
    }

    /// Returns the system that the actor belongs to. An actor that keeps the returned value does not keep the system from
    /// being dropped.
    pub fn system(&self) -> ActorSystem {
        match &self.home {
            Home::Local(cell) => ActorSystem::from_shared(cell.shared()),
            Home::Entity(entity) => entity.system.inner(),
        }
    }

    /// Returns the value of this type that the program gives to its actors, with
    /// [`SystemBuilder::provide`](super::SystemBuilder::provide) or, on a node,
    /// [`NodeConfig::provide`](crate::cluster::NodeConfig::provide). Returns `None` if it gives none.
    ///
    /// ```
    /// # use casty::prelude::*;
    /// struct Db(String);
    ///
    /// struct Users;
    ///
    /// #[actor]
    /// impl Users {
    ///     #[message]
    ///     fn table(&self, ctx: &Ctx<Self>) -> Option<String> {
    ///         ctx.provided::<Db>().map(|db| format!("{}/users", db.0))
    ///     }
    /// }
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), BoxError> {
    /// let system = ActorSystem::builder("shop").provide(Db("postgres://db".to_owned())).build();
    /// let users = system.spawn(Users).await?;
    /// assert_eq!(users.table().await?.as_deref(), Some("postgres://db/users"));
    /// # Ok(())
    /// # }
    /// ```
    pub fn provided<T: Send + Sync + 'static>(&self) -> Option<Arc<T>> {
        self.env().provided().get()
    }

    /// Returns the time of day. Unlike [`SystemTime::now`], it is simulated in a simulation, and follows tokio's clock if a
    /// test has paused it.
    ///
    /// On a node it is the time of the cluster, which is the median of the clocks of its nodes. So one wrong clock does no harm. The time can
    /// go back a little, for example after an entity has moved.
    pub fn now(&self) -> SystemTime {
        self.env().now()
    }

    pub(crate) fn env(&self) -> &Env {
        match &self.home {
            Home::Local(cell) => cell.shared().env(),
            Home::Entity(entity) => entity.system.env(),
        }
    }

    /// Returns whether the actor stops after the current message.
    pub(crate) fn stop_requested(&self) -> bool {
        match &self.home {
            Home::Local(cell) => cell.mailbox.is_stopping(),
            Home::Entity(entity) => entity.stop,
        }
    }

    /// Prepares the context for the next instance. Drops everything that belonged to the old instance besides its state.
    pub(crate) fn renew(&mut self) {
        self.sender = None;
        let old = self.extras.take();
        // Tests that wait until the actor is idle now wait for the next instance.
        #[cfg(feature = "testkit")]
        if let Some(mut old) = old
            && !old.when_idle.is_empty()
        {
            self.extras().when_idle = std::mem::take(&mut old.when_idle);
        }
        #[cfg(not(feature = "testkit"))]
        drop(old);
        if let Home::Entity(entity) = &mut self.home {
            (entity.stop, entity.undo, entity.existence.is_deleted) = (false, false, false);
            entity.emitted.clear();
            entity.ledger.discard();
        }
    }

    /// Returns the next message: the message of a timer that is due, or else the last message in the batch.
    #[inline]
    pub(crate) fn next(&mut self, batch: &mut Vec<A::Msg>) -> Option<A::Msg> {
        match &mut self.extras {
            None => batch.pop(),
            Some(_) => self.next_with_timers(batch),
        }
    }

    /// Returns whether the instance may have children, timers, futures or watches.
    pub(crate) fn has_extras(&self) -> bool {
        self.extras.is_some()
    }

    fn next_with_timers(&mut self, batch: &mut Vec<A::Msg>) -> Option<A::Msg> {
        let Some(deferred) = self.extras.as_mut().and_then(|extras| extras.deferred_if_any()) else {
            return batch.pop();
        };
        let cell = if let Home::Local(cell) = &self.home { Some(&**cell) } else { None };
        deferred.next(cell, batch)
    }

    /// Moves the stashed messages back to the front of the batch.
    pub(super) fn unstash_into(&mut self, batch: &mut Vec<A::Msg>) {
        if let Some(deferred) = self.extras.as_mut().and_then(|extras| extras.deferred_if_any()) {
            deferred.unstash_into(batch);
        }
    }

    /// Called when the actor has nothing to do. Ready when a timer is due.
    #[inline]
    pub(crate) fn poll_timers(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(extras) = &mut self.extras else { return Poll::Pending };
        let due = extras.deferred_if_any().map_or(Poll::Pending, |deferred| deferred.poll_wait(cx));
        #[cfg(feature = "testkit")]
        if due.is_pending() {
            // Fails if the test no longer waits.
            extras.when_idle.drain(..).for_each(|notify| _ = notify.send(()));
        }
        due
    }

    /// Notifies `notify` when the actor next has nothing to do.
    #[cfg(feature = "testkit")]
    pub(super) fn when_idle(&mut self, notify: tokio::sync::oneshot::Sender<()>) {
        self.extras().when_idle.push(notify);
    }

    /// Returns whether the entity has a running timer or future.
    pub(crate) fn is_busy(&mut self) -> bool {
        self.extras.as_mut().is_some_and(|extras| {
            extras.is_busy() || extras.deferred_if_any().is_some_and(|deferred| deferred.concrete().timers.is_running())
        })
    }

    /// Returns whether the instance has a running timer, or has started a future, a stream or a child.
    pub(super) fn has_background_work(&mut self) -> bool {
        self.extras.as_ref().is_some_and(|extras| extras.has_run_futures || extras.family.is_some()) || self.is_busy()
    }

    /// Returns the unfinished futures of `reply_later`, if there are any.
    pub(super) fn take_owed_replies(&mut self) -> Option<JoinSet<()>> {
        self.extras.as_mut()?.take_owed_replies()
    }

    /// Returns the actor's children, if it ever had any.
    pub(super) fn family(&self) -> Option<&Arc<Family>> {
        self.extras.as_ref()?.family.as_ref()
    }

    /// Returns whether `instance` is the current instance.
    pub(super) fn is_current(&self, instance: u64) -> bool {
        self.extras.as_ref().is_some_and(|extras| extras.instance == instance)
    }

    /// Tells an entity whether its next message was sent.
    #[inline]
    pub(crate) fn set_handles_send(&mut self, handles_send: bool) {
        if let Home::Entity(entity) = &mut self.home {
            entity.handles_send = handles_send;
        }
    }

    pub(crate) fn ledger(&mut self) -> Option<&mut Ledger> {
        if let Home::Entity(entity) = &mut self.home { Some(&mut entity.ledger) } else { None }
    }

    /// Returns the ledger of an actor that runs a flow.
    pub(crate) fn flow_ledger(&mut self) -> &mut Ledger {
        self.ledger().unwrap_or_else(|| unreachable!("only an entity runs a flow"))
    }

    fn extras(&mut self) -> &mut Extras<A> {
        let ledger = if let Home::Entity(entity) = &self.home { Some(&entity.ledger) } else { None };
        self.extras.get_or_insert_with(|| Box::new(Extras::new(ledger)))
    }

    /// Takes the sender of the message out of the port. Generated code calls this before every handler.
    #[doc(hidden)]
    #[inline]
    pub fn accept<R: Send + 'static>(&mut self, port: Port<R>) -> Port<R> {
        let (port, sender) = port.split_sender();
        if sender.is_some() || self.sender.is_some() {
            self.sender = sender;
        }
        port
    }
}

#[cold]
fn warn_of_unsupported(actor: &'static str, entity: &EntityId, method: &'static str) {
    tracing::warn!(
        target: "casty::actor::context",
        actor = %label(&actor),
        entity = %label(&entity),
        method = %label(&method),
        "this method of `Ctx` has no effect in an entity"
    );
}
