//! Lets other tasks run while a task repeats asks or sends that end at once.
//!
//! Such a loop never waits, so not even a timeout around it would fire. Each refusal therefore spends a unit of tokio's budget for
//! the task, and one that finds none is returned at the next poll. The task yields after the attempt and not before it, because
//! messages leave in the order of their first polls.
//!
//! A send that succeeds yields much more rarely, because its message stays queued if the send is then dropped.

use std::cell::Cell;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::task::coop::poll_proceed;
use tokio::time::{Sleep, sleep};

use crate::base::ThreadRng;

/// The simulated time in which a task spends its budget. The clock of a simulation moves only while all tasks wait.
const SIMULATED_TURN: Duration = Duration::from_millis(1);

/// This many sends that succeed spend one unit of the budget.
const SENDS_PER_UNIT: u32 = 32;

thread_local! {
    /// The number of sends that have succeeded on this thread.
    static SENT: Cell<u32> = const { Cell::new(0) };

    /// Whether the last unit that these sends wanted was missing.
    static WAS_MISSING: Cell<bool> = const { Cell::new(false) };
}

/// Counts a send that has succeeded. Returns whether its task has to yield.
#[inline]
pub(in crate::actor) fn has_sent_for_long(cx: &mut Context<'_>) -> bool {
    let sent = SENT.get();
    SENT.set(sent.wrapping_add(1));
    sent.is_multiple_of(SENDS_PER_UNIT) && lacks_second_unit(cx)
}

/// Spends a unit. If the previous one was missing too, no other operation of the task's loop yields.
#[cold]
fn lacks_second_unit(cx: &mut Context<'_>) -> bool {
    let was_missing = WAS_MISSING.get();
    let is_missing = !spend_unit(cx);
    WAS_MISSING.set(is_missing && !was_missing);
    is_missing && was_missing
}

/// Returns `false` if the task has no budget left. tokio then wakes it.
fn spend_unit(cx: &mut Context<'_>) -> bool {
    poll_proceed(cx).map(|unit| unit.made_progress()).is_ready()
}

/// The place for a result that waits for the next turn of its task.
pub(in crate::actor) struct Postponed<E>(Option<Box<(E, Pause)>>);

/// The wait for the next turn.
struct Pause(Option<AssertUnwindSafe<Pin<Box<Sleep>>>>);

impl<E> Postponed<E> {
    pub(in crate::actor) const NONE: Self = Self(None);

    #[inline]
    pub(in crate::actor) fn is_some(&self) -> bool {
        self.0.is_some()
    }

    /// Returns the result, or keeps it if the task has to yield first.
    #[cold]
    pub(in crate::actor) fn begin(&mut self, result: E, cx: &mut Context<'_>) -> Poll<E> {
        let Some(pause) = Pause::if_due(cx) else { return Poll::Ready(result) };
        self.0 = Some(Box::new((result, pause)));
        Poll::Pending
    }

    /// Returns the kept result when the task has yielded.
    #[cold]
    pub(in crate::actor) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<E> {
        if let Some(kept) = &mut self.0 {
            ready!(kept.1.poll(cx));
        }
        self.0.take().map_or(Poll::Pending, |kept| Poll::Ready(kept.0))
    }
}

impl Pause {
    /// Spends a unit of the budget. Returns a pause if there is none.
    fn if_due(cx: &mut Context<'_>) -> Option<Self> {
        if spend_unit(cx) {
            return None;
        }
        Some(Self(ThreadRng::is_seeded().then(|| AssertUnwindSafe(Box::pin(sleep(SIMULATED_TURN))))))
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.0.as_mut().map_or(Poll::Ready(()), |simulated| simulated.0.as_mut().poll(cx))
    }
}
