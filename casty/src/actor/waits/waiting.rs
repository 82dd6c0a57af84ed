//! Edges of the wait-for graph for waits without an ask: for room in a mailbox, or for the start or the end of an actor.

use std::sync::Arc;
use std::task::{Poll, Waker};

use super::cycles::{self, Awaited, NO_ACTOR, Waits};
use crate::actor::error::AskFailure;
use crate::actor::life::cell::{AnyCell, CellCore, Local};
use crate::actor::reply::Sweeper;
use crate::actor::{Actor, Rejected};

/// A wait without a deadline in the wait-for graph. It ends when any of its clones is dropped.
#[derive(Clone)]
pub(in crate::actor) struct UnlimitedWait {
    sweeper: Arc<Sweeper>,
    waiter: u64,
    awaited: Awaited,
}

impl UnlimitedWait {
    /// Begins a lifecycle wait in the system of `cell`. It cannot be refused, so this wakes the handlers that may now be in a cycle.
    pub(in crate::actor) fn of_lifecycle(cell: &CellCore, waiter: u64, awaited: Awaited) -> Option<Self> {
        let (wait, waits) = Self::begin(cell, waiter, awaited)?;
        let callees = waits.callees_behind(waiter);
        if !callees.is_empty() {
            waits.check_again.notify_waiters();
        }
        for callee in callees.into_iter().filter_map(|key| cell.shared().directory().numbered(cell.number_of(key))) {
            let mut senders = Vec::new();
            callee.mailbox().with_line(&mut |line| senders = line.check_again());
            senders.into_iter().for_each(Waker::wake);
        }
        Some(wait)
    }

    /// Returns `None` if the system detects no cycles, or if the waiter is not an actor.
    fn begin(cell: &CellCore, waiter: u64, awaited: Awaited) -> Option<(Self, &Waits)> {
        let sweeper = cell.shared().env().sweeper();
        let waits = sweeper.waits().filter(|_| waiter != NO_ACTOR)?;
        waits.enter_unlimited(waiter, Arc::clone(&awaited));
        Some((Self { sweeper: Arc::clone(sweeper), waiter, awaited }, waits))
    }
}

impl Drop for UnlimitedWait {
    fn drop(&mut self) {
        if let Some(waits) = self.sweeper.waits() {
            waits.leave_unlimited(self.waiter, &self.awaited);
        }
    }
}

/// The wait of a handler for room or for the end of an actor. Removes its edge from the wait-for graph when it is dropped.
pub(in crate::actor) struct Edge {
    wait: UnlimitedWait,
    callee: u64,
}

impl Edge {
    /// Adds an edge from the actor whose handler is polled on this thread, if there is one, to `callee`. If `callee` already waits
    /// for the actor, directly or through others, returns the path as an error.
    pub(in crate::actor) fn to(callee: &CellCore) -> Result<Option<Self>, String> {
        let (caller, key) = (cycles::current(), callee.waiting_key());
        let begun = (caller != NO_ACTOR).then(|| UnlimitedWait::begin(callee, caller, [key].into()));
        let Some((wait, waits)) = begun.flatten() else { return Ok(None) };
        waits.enter(caller, key).map_err(|path| callee.describe(&path))?;
        let edge = Self { wait, callee: key };
        waits.unlimited_path(key, caller).map_or(Ok(Some(edge)), |path| Err(callee.describe(&path)))
    }
}

impl Drop for Edge {
    fn drop(&mut self) {
        if let Some(waits) = self.wait.sweeper.waits() {
            waits.leave(self.wait.waiter, self.callee);
        }
    }
}

/// Records that the calling actor waits for room in the mailbox of `cell`. Returns the path of waiting actors if there will never be room.
#[cold]
fn wait_for_room(cell: &dyn AnyCell, ticket: u64) -> Result<(), String> {
    let mut must_check = false;
    if cycles::current() != NO_ACTOR {
        cell.mailbox().with_line(&mut |line| must_check = line.begin_check(ticket));
    }
    if must_check {
        // The edge ends when the mailbox admits the message, and not when the sender continues. In between, the actor may already ask the
        // sender.
        let mut edge = Edge::to(cell.core())?.map(|edge| Box::new(edge) as _);
        cell.mailbox().with_line(&mut |line| line.keep(ticket, &mut edge));
    }
    Ok(())
}

impl<A: Actor> Local<A> {
    /// Handles a send that waits for room. If the actor waits for the sender, there will never be room, and the message
    /// is returned.
    #[cold]
    pub(in crate::actor) fn wait_for_room(&self, ticket: &mut Option<u64>) -> Poll<Result<(), Rejected<A::Msg>>> {
        let (cell, Some(number)) = (self.cell(), *ticket) else { return Poll::Pending };
        let Err(path) = wait_for_room(&**cell, number) else { return Poll::Pending };
        // If there is nothing to cancel, the message was admitted in the meantime, and the sender is already woken.
        let Some(message) = cell.mailbox.cancel(number) else { return Poll::Pending };
        *ticket = None;
        Poll::Ready(Err(Rejected::Refused { message: Some(message), failure: Box::new(AskFailure::Cycle { path }) }))
    }
}
