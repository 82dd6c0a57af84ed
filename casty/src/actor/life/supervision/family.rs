//! The children of one actor.

use std::any::TypeId;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;

use super::slow_waits::SlowWarning;
use super::{Failure, Strategy};
use crate::actor::life::cell::{AnyCell, CellCore};
use crate::actor::life::watch::Signal;
use crate::actor::waits::waiting::UnlimitedWait;
use crate::base::spawn_boxed_on;

/// The running children of one actor in the order in which they were spawned, and a reference to their parent.
pub(in crate::actor) struct Family {
    parent: Weak<dyn AnyCell>,
    /// The instance of the parent that spawned the children.
    instance: u64,
    /// The phase of a shutdown in which the parent stops.
    phase: u8,
    state: Mutex<State>,
    /// Notified when the last child of a type has stopped.
    type_ended: Notify,
    /// Held while a group of children restarts, so that only one group restart runs at a time.
    pub(super) group_restart: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct State {
    strategy: Strategy,
    /// Whether the parent or its instance is ending. No more children can be added.
    closed: bool,
    /// The children by number. Numbers increase with every spawn.
    children: BTreeMap<u64, Child>,
    /// The types of all children so far, in the order in which the first child of each type was spawned, and how many
    /// children of the type are running. A type keeps its place when its children are replaced.
    types: Vec<(TypeId, usize)>,
}

impl State {
    fn running(&mut self, of: TypeId) -> &mut usize {
        let at = self.types.iter().position(|(id, _)| *id == of).unwrap_or_else(|| {
            self.types.push((of, 0));
            self.types.len() - 1
        });
        &mut self.types[at].1
    }

    /// Returns the children of the newest type that has any.
    fn newest_type(&self) -> Option<Vec<Arc<dyn AnyCell>>> {
        let (newest, _) = self.types.iter().rfind(|(_, running)| *running > 0)?;
        let children = self.children.values().filter(|child| child.cell.kind.id == *newest);
        Some(children.map(|child| Arc::clone(&child.cell)).collect())
    }
}

struct Child {
    cell: Arc<dyn AnyCell>,
    /// How often the child was halted for a group restart.
    epoch: u64,
}

impl Family {
    pub(in crate::actor) fn new(parent: &Arc<dyn AnyCell>, instance: u64) -> Arc<Self> {
        let (parent, phase) = (Arc::downgrade(parent), parent.phase());
        let (type_ended, group_restart) = (Notify::new(), tokio::sync::Mutex::new(()));
        Arc::new(Self { parent, instance, phase, state: Mutex::default(), type_ended, group_restart })
    }

    /// Returns the phase of a shutdown in which the parent stops. The children stop before it.
    pub(in crate::actor) fn phase(&self) -> u8 {
        self.phase
    }

    pub(in crate::actor) fn set_strategy(&self, strategy: Strategy) {
        self.state.lock().strategy = strategy;
    }

    pub(in crate::actor) fn strategy(&self) -> Strategy {
        self.state.lock().strategy
    }

    /// Adds a new child. Returns `false` if the parent is about to end.
    pub(in crate::actor) fn add(&self, cell: Arc<dyn AnyCell>) -> bool {
        let mut state = self.state.lock();
        if !state.closed {
            *state.running(cell.kind.id) += 1;
            state.children.insert(*cell.number(), Child { cell, epoch: 0 });
        }
        !state.closed
    }

    /// Returns whether the parent or its instance is ending.
    pub(in crate::actor) fn is_closed(&self) -> bool {
        self.state.lock().closed
    }

    /// Removes a child that has stopped.
    pub(in crate::actor) fn remove(&self, number: u64) {
        let mut state = self.state.lock();
        let Some(removed) = state.children.remove(&number) else { return };
        let running = state.running(removed.cell.kind.id);
        *running -= 1;
        let was_last = *running == 0;
        drop(state);
        drop(removed);
        if was_last {
            self.type_ended.notify_waiters();
        }
    }

    /// Returns the text that identifies the parent in the log, unless the parent is gone.
    pub(super) fn parent_address(&self) -> Option<String> {
        self.parent.upgrade().map(|parent| parent.address())
    }

    /// Makes the parent fail with the failure of its child. Returns `false` if the parent no longer exists.
    pub(in crate::actor) fn escalate(&self, failure: Failure) -> bool {
        self.parent.upgrade().is_some_and(|parent| parent.signal(Signal::Failed(failure, self.instance)))
    }

    /// Records in the wait-for graph that the parent waits for all its children. It handles no message meanwhile.
    pub(in crate::actor) fn awaited_by(&self, parent: &CellCore) -> Option<UnlimitedWait> {
        let children = self.state.lock().children.values().map(|child| child.cell.waiting_key()).collect();
        UnlimitedWait::of_lifecycle(parent, parent.waiting_key(), children)
    }

    /// Stops the children after their queued messages, and waits for them. See [`end`](Self::end).
    pub(in crate::actor) async fn drain(self: &Arc<Self>) {
        self.end(|cell| cell.drain()).await;
    }

    /// Stops the children after their current messages, and waits for them. See [`end`](Self::end).
    pub(in crate::actor) async fn stop(self: &Arc<Self>) {
        self.end(|cell| cell.stop()).await;
    }

    /// Ends the children type by type, and waits for them. No more children can be added.
    ///
    /// A child can depend on children that were spawned before it, for example on a store. So the newest type ends first,
    /// while all others still handle messages. The children of one type end at the same time, so that many end as fast as one.
    async fn end(self: &Arc<Self>, end: fn(&dyn AnyCell)) {
        self.state.lock().closed = true;
        loop {
            let type_ended = self.type_ended.notified();
            let Some(children) = self.state.lock().newest_type() else { return };
            children.iter().for_each(|cell| end(&**cell));
            drop(children);

            let family = Arc::clone(self);
            let _warning = SlowWarning::of_child(move || family.state.lock().newest_type()?.into_iter().next());
            type_ended.await;
        }
    }

    /// Stops the children in a task of their own, because the task of their parent was dropped or does not continue.
    pub(in crate::actor) fn stop_without_parent(self: &Arc<Self>) {
        let mut state = self.state.lock();
        state.closed = true;
        if state.children.is_empty() {
            return;
        }
        drop(state);
        let rest = StopTogether(Arc::clone(self));
        if let Ok(runtime) = Handle::try_current() {
            drop(spawn_boxed_on(&runtime, async move { rest.0.stop().await }));
        }
    }

    /// Stops the children if their parent has to stop, but has not begun to stop them. Its handler may take long.
    pub(in crate::actor) fn stop_for_late_parent(self: &Arc<Self>) {
        if !self.is_closed() && self.parent.upgrade().is_some_and(|parent| parent.mailbox().is_stopping()) {
            self.stop_without_parent();
        }
    }

    /// Returns how often the child was halted, or `None` if it has stopped.
    pub(super) fn epoch(&self, number: u64) -> Option<u64> {
        self.state.lock().children.get(&number).map(|child| child.epoch)
    }

    /// Counts that the child has received the signal to halt.
    pub(in crate::actor) fn next_epoch(&self, number: u64) {
        if let Some(child) = self.state.lock().children.get_mut(&number) {
            child.epoch += 1;
        }
    }

    /// Returns the children that restart together with this one, from the oldest to the newest. This child is among them.
    pub(super) fn affected(&self, number: u64) -> Vec<Arc<dyn AnyCell>> {
        let state = self.state.lock();
        let range = match state.strategy {
            Strategy::OneForAll => 0..=u64::MAX,
            Strategy::RestForOne => number..=u64::MAX,
            Strategy::OneForOne => number..=number,
        };
        state.children.range(range).map(|(_, child)| Arc::clone(&child.cell)).collect()
    }
}

/// Stops the remaining children at the same time when it is dropped. So they also stop if there is no runtime that could stop
/// them one type after the other.
struct StopTogether(Arc<Family>);

impl Drop for StopTogether {
    fn drop(&mut self) {
        let children: Vec<_> = self.0.state.lock().children.values().map(|child| Arc::clone(&child.cell)).collect();
        children.iter().for_each(|cell| cell.stop());
    }
}
