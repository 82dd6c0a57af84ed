//! Edges of the wait-for graph for waits without an ask: for room in a mailbox, or for the start or the end of an actor.

use std::sync::Arc;
use std::task::Poll;

use super::cell::{AnyCell, CellCore, Local};
use super::cycles::{self, Awaited, NO_ACTOR};
use super::refusal::reason_of_cycle;
use super::reply::Sweeper;
use super::{Actor, Rejected};

/// Removes its edge from the wait-for graph when it is dropped.
pub(super) struct Edge {
    sweeper: Arc<Sweeper>,
    caller: u64,
    callee: u64,
}

impl Edge {
    /// Adds an edge from the actor whose handler is polled on this thread, if there is one, to `callee`. If `callee` already waits
    /// for the actor, directly or through others, returns the path as an error.
    pub(super) fn to(callee: &CellCore) -> Result<Option<Self>, String> {
        let (caller, sweeper) = (cycles::current(), callee.shared().env().sweeper());
        let Some(waits) = sweeper.waits().filter(|_| caller != NO_ACTOR) else { return Ok(None) };
        let key = callee.waiting_key();
        waits.enter_without_deadline(caller, key).map_err(|path| callee.describe(&path))?;
        Ok(Some(Self { sweeper: Arc::clone(sweeper), caller, callee: key }))
    }
}

impl Drop for Edge {
    fn drop(&mut self) {
        if let Some(waits) = self.sweeper.waits() {
            waits.leave(self.caller, self.callee);
        }
    }
}

/// A wait that cannot be refused: for the end or the start of other actors. It ends when any of its clones is dropped.
#[derive(Clone)]
pub(super) struct LifecycleWait {
    sweeper: Arc<Sweeper>,
    waiter: u64,
    awaited: Awaited,
}

impl LifecycleWait {
    /// Records that `waiter` waits for `awaited`, in the system of `cell`. Wakes the handlers that may now be in a cycle.
    pub(super) fn begin(cell: &CellCore, waiter: u64, awaited: Awaited) -> Option<Self> {
        let sweeper = cell.shared().env().sweeper();
        let waits = sweeper.waits().filter(|_| waiter != NO_ACTOR)?;
        let callees = waits.enter_lifecycle(waiter, Arc::clone(&awaited));
        if !callees.is_empty() {
            waits.check_again.notify_waiters();
        }
        for callee in callees.into_iter().filter_map(|key| cell.shared().directory().numbered(cell.number_of(key))) {
            callee.mailbox().wake_senders();
        }
        Some(Self { sweeper: Arc::clone(sweeper), waiter, awaited })
    }
}

impl Drop for LifecycleWait {
    fn drop(&mut self) {
        if let Some(waits) = self.sweeper.waits() {
            waits.leave_lifecycle(self.waiter, &self.awaited);
        }
    }
}

/// Records that the calling actor waits for room in the mailbox of `cell`. Returns the path of waiting actors if there will never be room.
#[cold]
fn wait_for_room(cell: &dyn AnyCell, ticket: u64) -> Result<(), String> {
    // The edge ends when the mailbox admits the message, and not when the sender continues. In between, the actor may already ask the
    // sender.
    let edge = Edge::to(cell.core())?;
    edge.into_iter().for_each(|edge| cell.mailbox().keep_while_waiting(ticket, Box::new(edge)));
    Ok(())
}

impl<A: Actor> Local<A> {
    /// Handles a send that waits for room. If the actor waits for the sender, there will never be room, and the message
    /// is returned.
    #[cold]
    pub(super) fn wait_for_room(&self, ticket: &mut Option<u64>) -> Poll<Result<(), Rejected<A::Msg>>> {
        let (cell, Some(number)) = (self.cell(), *ticket) else { return Poll::Pending };
        let Err(path) = wait_for_room(&**cell, number) else { return Poll::Pending };
        // If there is nothing to cancel, the message was admitted in the meantime, and the sender is already woken.
        let Some(message) = cell.mailbox.cancel(number) else { return Poll::Pending };
        *ticket = None;
        Poll::Ready(Err(Rejected::Unavailable { message: Some(message), reason: reason_of_cycle(&path) }))
    }
}
