//! Lets other tasks run while a task repeats asks or sends that are refused at once.
//!
//! Such a loop never waits, so not even a timeout around it would fire. Each refusal therefore spends a unit of tokio's budget for
//! the task, and one that finds none is returned at the next poll. The task yields after the attempt and not before it, because
//! messages leave in the order of their first polls.

use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::task::coop::poll_proceed;
use tokio::time::{Sleep, sleep};

use crate::base::ThreadRng;

/// The simulated time in which a task spends its budget. The clock of a simulation moves only while all tasks wait.
const SIMULATED_TURN: Duration = Duration::from_millis(1);

/// The place for an error that waits for the next turn of its task.
pub(super) struct Postponed<E>(Option<Box<(E, Pause)>>);

/// The wait for the next turn.
struct Pause(Option<AssertUnwindSafe<Pin<Box<Sleep>>>>);

impl<E> Postponed<E> {
    pub(super) const NONE: Self = Self(None);

    #[inline]
    pub(super) fn is_some(&self) -> bool {
        self.0.is_some()
    }

    /// Returns the error, or keeps it if the task has to yield first.
    #[cold]
    pub(super) fn begin(&mut self, error: E, cx: &mut Context<'_>) -> Poll<E> {
        let Some(pause) = Pause::if_due(cx) else { return Poll::Ready(error) };
        self.0 = Some(Box::new((error, pause)));
        Poll::Pending
    }

    /// Returns the kept error when the task has yielded.
    #[cold]
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<E> {
        if let Some(kept) = &mut self.0 {
            ready!(kept.1.poll(cx));
        }
        self.0.take().map_or(Poll::Pending, |kept| Poll::Ready(kept.0))
    }
}

impl Pause {
    /// Spends a unit of the budget. Returns a pause if there is none, and tokio then wakes the task.
    fn if_due(cx: &mut Context<'_>) -> Option<Self> {
        if let Poll::Ready(unit) = poll_proceed(cx) {
            unit.made_progress();
            return None;
        }
        Some(Self(ThreadRng::is_seeded().then(|| AssertUnwindSafe(Box::pin(sleep(SIMULATED_TURN))))))
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.0.as_mut().map_or(Poll::Ready(()), |simulated| simulated.0.as_mut().poll(cx))
    }
}
