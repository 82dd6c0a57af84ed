//! The parts of a context that few actors need: children, timers, watched actors, and futures.

use std::future::poll_fn;
use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::task::{AbortHandle, JoinSet};

use super::reminders::Reminder;
use super::stash::Stash;
use super::timers::Timers;
use crate::actor::Actor;
use crate::actor::life::cell::{AnyCell, Cell, CellKey};
use crate::actor::life::supervision::Family;
use crate::actor::life::watch::{ActorId, Interest, StopReason};
use crate::base::StableMap;
use crate::ledger::{Ledger, Owner};

/// Everything of an actor's instance except its state. It ends with the instance, and dereferences to the part that
/// does not depend on the actor's type.
pub(super) struct Extras<A: Actor> {
    attached: Attached,
    /// Created for the first timer or the first stashed message. It is behind a trait object, so the code for timers and
    /// stashes is not compiled for actor types that use neither.
    ///
    /// The mutex never waits. It makes the field `Sync`, which an `async` handler that takes `&Ctx` requires.
    deferred: Mutex<Option<Box<dyn DeferredMessages<A>>>>,
}

/// Children, futures, and watched actors.
pub(super) struct Attached {
    /// Distinguishes the instances of one actor.
    pub(super) instance: u64,
    pub(super) family: Option<Arc<Family>>,
    pub(super) watched: StableMap<ActorId, Watch>,
    /// Futures whose output goes to the actor. Finished futures are removed when another one is added.
    futures: JoinSet<()>,
    pub(super) has_run_futures: bool,
    /// The futures of `reply_later`, for which a drain waits.
    replies: Option<JoinSet<()>>,
    /// Set for `on_stop`.
    pub(super) stop_reason: Option<Box<StopReason>>,
    /// `None` if the actor is no entity.
    entity: Option<Arc<dyn Owner>>,
    /// Tests that wait until the actor has nothing to do.
    #[cfg(feature = "testkit")]
    pub(super) when_idle: Vec<tokio::sync::oneshot::Sender<()>>,
}

/// Messages that the actor has deferred.
pub(super) struct Deferred<A: Actor> {
    pub(super) timers: Timers<A::Msg>,
    pub(super) stash: Stash<A>,
}

/// The interface of [`Deferred`] as a trait object.
pub(super) trait DeferredMessages<A: Actor>: Send {
    /// Returns the next message: the message of a timer that is due, or else the last message in the batch. Messages that
    /// must be stashed are moved to the stash.
    fn next(&mut self, cell: Option<&Cell<A>>, batch: &mut Vec<A::Msg>) -> Option<A::Msg>;

    /// Ready when a timer is due.
    fn poll_wait(&mut self, cx: &mut Context<'_>) -> Poll<()>;

    /// Moves the stashed messages back to the front of the batch.
    fn unstash_into(&mut self, batch: &mut Vec<A::Msg>);

    /// Returns the concrete type.
    fn concrete(&mut self) -> &mut Deferred<A>;
}

impl<A: Actor> DeferredMessages<A> for Deferred<A> {
    fn next(&mut self, cell: Option<&Cell<A>>, batch: &mut Vec<A::Msg>) -> Option<A::Msg> {
        let Self { timers, stash } = self;
        loop {
            let msg = timers.next(stash.source(batch))?;
            if let Some(msg) = stash.stash_if_needed(msg) {
                return Some(msg);
            }
            if let Some(cell) = cell
                && stash.len() > cell.mailbox.capacity()
                && let Some(msg) = stash.pop_newest()
            {
                cell.displace_and_warn(msg);
            }
        }
    }

    fn poll_wait(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.timers.poll_wait(cx)
    }

    fn unstash_into(&mut self, batch: &mut Vec<A::Msg>) {
        self.stash.unstash_into(batch);
    }

    fn concrete(&mut self) -> &mut Self {
        self
    }
}

/// How this actor watches another one.
pub(super) enum Watch {
    /// The cell of the other actor notifies the watcher with this key.
    Cell(Weak<dyn AnyCell>, CellKey),
    /// A task waits until the other actor stops.
    Task(AbortHandle),
}

impl<A: Actor> Extras<A> {
    pub(super) fn new(ledger: Option<&Ledger>) -> Self {
        Self { attached: Attached::new(ledger), deferred: Mutex::default() }
    }

    /// Returns the deferred messages. Creates the collection if the actor does not have one.
    pub(super) fn deferred(&mut self) -> &mut Deferred<A> {
        let make = || Box::new(Deferred { timers: Timers::default(), stash: Stash::default() }) as _;
        self.deferred.get_mut().get_or_insert_with(make).concrete()
    }

    /// Returns the reminders of an actor that is no entity.
    pub(super) fn reminders(&self) -> Vec<Reminder> {
        self.deferred.lock().as_mut().map_or_else(Vec::new, |deferred| deferred.concrete().timers.reminders())
    }

    /// Returns the deferred messages, if the actor ever had any.
    #[inline]
    pub(super) fn deferred_if_any(&mut self) -> Option<&mut (dyn DeferredMessages<A> + 'static)> {
        self.deferred.get_mut().as_deref_mut()
    }
}

impl<A: Actor> Deref for Extras<A> {
    type Target = Attached;

    fn deref(&self) -> &Attached {
        &self.attached
    }
}

impl<A: Actor> DerefMut for Extras<A> {
    fn deref_mut(&mut self) -> &mut Attached {
        &mut self.attached
    }
}

impl Attached {
    fn new(ledger: Option<&Ledger>) -> Self {
        Self {
            instance: next_id(),
            family: None,
            watched: StableMap::default(),
            futures: JoinSet::new(),
            has_run_futures: false,
            replies: None,
            stop_reason: None,
            entity: ledger.map(Ledger::owner),
            #[cfg(feature = "testkit")]
            when_idle: Vec::new(),
        }
    }

    /// Returns the family to which the actor's next child is added.
    pub(super) fn family(&mut self, parent: &Arc<dyn AnyCell>) -> Arc<Family> {
        Arc::clone(self.family.get_or_insert_with(|| Family::new(parent, self.instance)))
    }

    /// Runs a future that belongs to the actor.
    pub(super) fn run(&mut self, mut future: BoxFuture<'static, ()>) -> AbortHandle {
        self.has_run_futures = true;
        remove_finished(&mut self.futures);
        if let Some(entity) = self.entity.clone() {
            // The next instance may already run while this one waits to be dropped.
            future = Box::pin(poll_fn(
                move |cx| if entity.is_abandoned() { Poll::Ready(()) } else { future.as_mut().poll(cx) },
            ));
        }
        self.futures.spawn(future)
    }

    /// Runs a future that ends with a reply.
    pub(super) fn run_reply(&mut self, future: BoxFuture<'static, ()>) {
        // An entity doesn't drain, and has to know of all its futures.
        if self.entity.is_some() {
            self.run(future);
            return;
        }

        let replies = self.replies.get_or_insert_default();
        remove_finished(replies);
        replies.spawn(future);
    }

    /// Returns the futures of the replies that are still owed, if there are any.
    pub(super) fn take_owed_replies(&mut self) -> Option<JoinSet<()>> {
        let mut replies = self.replies.take()?;
        remove_finished(&mut replies);
        if replies.is_empty() { None } else { Some(replies) }
    }

    /// Returns whether a future of the actor is running.
    pub(super) fn is_busy(&mut self) -> bool {
        remove_finished(&mut self.futures);
        !self.futures.is_empty()
    }
}

fn remove_finished(futures: &mut JoinSet<()>) {
    while futures.try_join_next().is_some() {}
}

impl Drop for Attached {
    fn drop(&mut self) {
        self.watched.drain().for_each(|(_, watch)| watch.end());
        // The children have already stopped, unless the task of this actor was dropped.
        if let Some(family) = &self.family {
            family.stop_without_parent();
        }
    }
}

impl Watch {
    /// Removes the watch.
    pub(super) fn end(self) {
        match self {
            Self::Task(task) => task.abort(),
            Self::Cell(cell, me) => {
                if let Some(cell) = cell.upgrade() {
                    cell.sideband().remove(me, Interest::Watch);
                }
            }
        }
    }
}

/// Returns a number that was not returned before in this process.
fn next_id() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}
