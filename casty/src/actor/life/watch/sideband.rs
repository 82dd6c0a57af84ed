//! The signals of an actor, and the actors and tasks that are notified when it stops.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::Future;
use std::pin::Pin;
use std::sync::Weak;
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;

use super::{ActorId, Ending, RemoteKey, Signal, StopReason, Terminated};
use crate::actor::Failure;
use crate::actor::life::cell::{AnyCell, CellKey};

/// The waiting signals of one actor, and everyone who waits for its end.
///
/// The number of signals is limited by the number of actors that the actor watches and is linked with, its children, its own
/// futures, and one group restart. Waiters are removed when they stop waiting.
#[derive(Default)]
pub(in crate::actor) struct Sideband(Mutex<State>);

#[derive(Default)]
enum State {
    #[default]
    Empty,
    /// Boxed, because most actors have no watchers and no signals.
    Active(Box<Active>),
    Ended(Ending),
}

#[derive(Default)]
struct Active {
    signals: VecDeque<Signal>,
    next: u64,
    wakers: Vec<(u64, Waker)>,
    /// Ordered, so that a simulation can be repeated exactly.
    actors: BTreeMap<(CellKey, Interest), Weak<dyn AnyCell>>,
    /// Why `on_start` failed, while the actor's children are still stopping.
    start_failure: Option<Failure>,
    /// Linked actors on other nodes. This node notifies them when the actor stops.
    remote_links: BTreeSet<RemoteKey>,
}

/// An actor that is notified when another one stops.
pub(in crate::actor) struct Watcher {
    pub(in crate::actor) key: CellKey,
    pub(in crate::actor) cell: Weak<dyn AnyCell>,
    pub(in crate::actor) interest: Interest,
}

/// The kind of notification that a watcher gets when the actor stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(in crate::actor) enum Interest {
    /// That the actor has stopped.
    Watch,
    /// That the actor has stopped, and whether it stopped normally. If not, the watcher stops too.
    Link,
}

impl Sideband {
    /// Sends a signal. Returns `false` if the actor has stopped.
    pub(in crate::actor) fn push(&self, signal: Signal) -> bool {
        match self.0.lock().active() {
            Ok(active) => {
                active.signals.push_back(signal);
                true
            }
            Err(_) => false,
        }
    }

    /// Removes and returns the oldest signal.
    pub(in crate::actor) fn pop(&self) -> Option<Signal> {
        match &mut *self.0.lock() {
            State::Active(active) => active.signals.pop_front(),
            State::Empty | State::Ended(_) => None,
        }
    }

    /// Removes the signals of failures, and returns each with the instance that it was meant for.
    pub(in crate::actor) fn take_failures(&self) -> Vec<(Failure, u64)> {
        let mut failures = Vec::new();
        if let State::Active(active) = &mut *self.0.lock() {
            for signal in std::mem::take(&mut active.signals) {
                match signal {
                    Signal::Failed(failure, instance) => failures.push((failure, instance)),
                    other => active.signals.push_back(other),
                }
            }
        }
        failures
    }

    /// Returns whether a signal is waiting.
    pub(in crate::actor) fn has_signal(&self) -> bool {
        matches!(&*self.0.lock(), State::Active(active) if !active.signals.is_empty())
    }

    /// Notes that `on_start` failed, so that callers get the reason.
    pub(in crate::actor) fn start_failed(&self, failure: &Failure) {
        if let Ok(active) = self.0.lock().active() {
            active.start_failure = Some(failure.clone());
        }
    }

    /// Returns why `on_start` failed, if that is why the actor does not run.
    pub(in crate::actor) fn start_failure(&self) -> Option<Failure> {
        match &*self.0.lock() {
            State::Active(active) => active.start_failure.clone(),
            State::Ended(Ending::Other(reason)) => match &**reason {
                StopReason::StartFailed(failure) => Some(failure.clone()),
                _ => None,
            },
            State::Empty | State::Ended(_) => None,
        }
    }

    /// Returns whether the actor has stopped.
    pub(in crate::actor) fn has_ended(&self) -> bool {
        matches!(&*self.0.lock(), State::Ended(_))
    }

    /// Waits until the actor has stopped, and returns the reason.
    pub(in crate::actor) fn ended(&self) -> Ended<'_> {
        Ended { sideband: self, ticket: None }
    }

    /// Notifies the watcher when the actor stops, or now if it has already stopped.
    pub(in crate::actor) fn add(&self, watcher: Watcher, who: impl FnOnce() -> ActorId) {
        let Watcher { key, cell, interest } = watcher;
        let mut state = self.0.lock();
        let ended = match state.active() {
            Ok(active) => {
                active.actors.insert((key, interest), cell);
                return;
            }
            Err(ending) => ending.clone(),
        };
        drop(state);
        notify(&cell, interest, who(), ended);
    }

    /// Removes a watcher. Returns `false` if it was not registered.
    pub(in crate::actor) fn remove(&self, watcher: CellKey, interest: Interest) -> bool {
        match &mut *self.0.lock() {
            State::Active(active) => active.actors.remove(&(watcher, interest)).is_some(),
            State::Empty | State::Ended(_) => false,
        }
    }

    /// Links the actor with an actor on another node.
    pub(in crate::actor) fn link_remote(&self, with: RemoteKey) {
        if let Ok(active) = self.0.lock().active() {
            active.remote_links.insert(with);
        }
    }

    /// Removes the link with an actor on another node. Returns `false` if there was none.
    pub(in crate::actor) fn unlink_remote(&self, with: RemoteKey) -> bool {
        match &mut *self.0.lock() {
            State::Active(active) => active.remote_links.remove(&with),
            State::Empty | State::Ended(_) => false,
        }
    }

    /// Marks the actor as stopped, and notifies all watchers. From now on, new watchers are notified at once, and signals
    /// are refused.
    pub(in crate::actor) fn end(&self, ending: Ending, who: impl Fn() -> ActorId) {
        let state = std::mem::replace(&mut *self.0.lock(), State::Ended(ending.clone()));
        if let State::Active(active) = state {
            for ((_, interest), cell) in active.actors {
                notify(&cell, interest, who(), ending.clone());
            }
            active.wakers.into_iter().for_each(|(_, waker)| waker.wake());
        }
    }
}

impl State {
    /// Returns the active state, which is created when it is first needed. If the actor has stopped, returns how it ended.
    fn active(&mut self) -> Result<&mut Active, &Ending> {
        if let Self::Empty = self {
            *self = Self::Active(Box::default());
        }
        match self {
            Self::Active(active) => Ok(active),
            Self::Ended(ending) => Err(ending),
            // Unreachable, because an empty state was replaced above.
            Self::Empty => Err(&Ending::Aborted),
        }
    }
}

fn notify(cell: &Weak<dyn AnyCell>, interest: Interest, who: ActorId, ending: Ending) {
    if let Some(cell) = cell.upgrade() {
        cell.signal(interest.signal(Terminated { who, reason: ending.into() }));
    }
}

/// The future of [`Sideband::ended`].
pub(in crate::actor) struct Ended<'a> {
    sideband: &'a Sideband,
    ticket: Option<u64>,
}

impl Future for Ended<'_> {
    type Output = StopReason;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<StopReason> {
        let mut state = self.sideband.0.lock();
        let active = match state.active() {
            Ok(active) => active,
            Err(ending) => return Poll::Ready(ending.clone().into()),
        };
        match active.wakers.iter_mut().find(|(ticket, _)| Some(*ticket) == self.ticket) {
            Some((_, waker)) => waker.clone_from(cx.waker()),
            None => {
                let ticket = active.next;
                active.next += 1;
                active.wakers.push((ticket, cx.waker().clone()));
                drop(state);
                self.ticket = Some(ticket);
            }
        }
        Poll::Pending
    }
}

impl Drop for Ended<'_> {
    fn drop(&mut self) {
        let Some(mine) = self.ticket else { return };
        if let State::Active(active) = &mut *self.sideband.0.lock() {
            active.wakers.retain(|(ticket, _)| *ticket != mine);
        }
    }
}
