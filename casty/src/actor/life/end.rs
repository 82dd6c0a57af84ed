//! The clean-up that every end of an actor requires.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use super::cell::{AnyCell, Cell, CellCore};
use super::watch::{Ending, StopReason};
use crate::actor::Actor;
use crate::actor::system::dead_letters::DeadReason;
use crate::base::label;

/// Cleans up when it is dropped, so that the clean-up also happens when the runtime drops the task.
pub(super) struct End<A: Actor> {
    pub(super) cell: Arc<Cell<A>>,
    /// Messages that were taken out of the mailbox and are not handled yet. The next one to handle is the last one.
    pub(super) batch: Vec<A::Msg>,
    /// Why the actor stops, if it stops abnormally. If this is `None` and `normal` is `false`, the task was dropped.
    reason: Option<Box<StopReason>>,
    /// Whether the actor stops normally: it was stopped or drained, or lost its last reference.
    normal: bool,
    /// The number of messages that were handled since the last update of the metrics. The actor updates them when it yields or sleeps.
    pub(super) handled: u32,
    /// Whether any update of the metrics has counted a message.
    pub(super) has_handled: bool,
}

/// Stops an actor that was never started.
pub(in crate::actor) fn abort<A: Actor>(cell: Arc<Cell<A>>) {
    cell.mailbox.stop();
    drop(End::new(cell));
}

impl<A: Actor> End<A> {
    pub(super) fn new(cell: Arc<Cell<A>>) -> Self {
        Self { cell, batch: Vec::new(), reason: None, normal: false, handled: 0, has_handled: false }
    }

    /// Sets the reason that is reported to watchers.
    pub(super) fn set_reason(&mut self, reason: StopReason) {
        match reason {
            StopReason::Stopped => self.normal = true,
            other => self.reason = Some(Box::new(other)),
        }
    }

    /// Adds the handled messages to the metrics.
    #[inline]
    pub(super) fn count_handled(&mut self) {
        self.has_handled |= self.handled > 0;
        self.cell.kind.meters.count_handled(std::mem::take(&mut self.handled));
    }

    /// Closes the mailbox, and drops the messages that are left. Their callers get an error.
    pub(super) fn drop_remaining(&mut self) {
        let remaining = self.cell.mailbox.take_remaining(&mut self.batch);
        if !remaining.is_empty() {
            warn_if_lost_with_parent(&self.cell, remaining.len());
        }

        for msg in remaining {
            self.cell.dead_letter(DeadReason::LeftBehind, A::message_name(&msg));
            // If the destructor of a message panics, the others must still be dropped.
            if catch_unwind(AssertUnwindSafe(|| drop(msg))).is_err() {
                log_drop_panic(&self.cell);
            }
        }
    }
}

/// Warns once for each type if a child loses messages because its parent ends. Other causes are the program's choice, or are logged already.
fn warn_if_lost_with_parent(cell: &CellCore, messages: usize) {
    let is_ending = cell.family().is_some_and(|family| family.is_closed());
    if is_ending && cell.shared().env().is_first_warning(cell.actor(), "parent") {
        tracing::warn!(
            target: "casty::actor::life::end",
            actor = %label(&cell.address()),
            messages,
            "a child stops with its parent, and its queued messages go to dead letters; they are only handled if the parent drains"
        );
    }
}

fn log_drop_panic(cell: &CellCore) {
    tracing::error!(
        target: "casty::actor::life::end",
        actor = %label(&cell.address()),
        "the destructor of an unhandled message panicked"
    );
}

/// Notifies all watchers of the end, even if the destructor of a message panics.
struct NotifyOnDrop<'a>(&'a dyn AnyCell, Ending);

impl Drop for NotifyOnDrop<'_> {
    fn drop(&mut self) {
        let Self(cell, ending) = self;
        cell.kind.meters.actors.decrement(1.0);
        cell.shared().directory().remove(*cell);
        cell.end(std::mem::take(ending));
        if let Some(family) = cell.family() {
            family.remove(cell.number);
        }
    }
}

impl<A: Actor> Drop for End<A> {
    fn drop(&mut self) {
        let cell = Arc::clone(&self.cell);
        let ending = match self.reason.take() {
            Some(reason) => Ending::Other(reason),
            None if self.normal => Ending::Stopped,
            None => Ending::Aborted,
        };
        // The destructor of the actor has panicked.
        if std::thread::panicking() {
            cell.shared().env().count_failure();
        }
        let _notify = NotifyOnDrop(&*cell, ending);
        self.count_handled();
        self.drop_remaining();
    }
}
