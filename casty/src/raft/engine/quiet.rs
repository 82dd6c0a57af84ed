//! Drops the log of the consensus library, unless the level `debug` is enabled for `openraft`.
//!
//! The library reports each message to an unreachable node as a warning: 180 lines a second for one dead node of three. It reports
//! the end of each transfer as an error, and most calls as information. casty reports what an operator has to know.

use std::cell::RefCell;
use std::pin::Pin;
use std::task::{Context, Poll};

use pin_project_lite::pin_project;
use tracing::instrument::{WithDispatch, WithSubscriber};
use tracing::{Dispatch, Level, dispatcher};

thread_local! {
    /// The log that [`quiet`] hides at the moment.
    static HIDDEN: RefCell<Option<Dispatch>> = const { RefCell::new(None) };
}

/// Runs a task of the library, or a call to it, without a log.
pub(super) fn quiet<F: Future>(task: F) -> Quiet<F> {
    Quiet { task }
}

pin_project! {
    /// The future of [`quiet`]. An `async fn` would have twice the size of the task.
    pub(super) struct Quiet<F> {
        #[pin]
        task: F,
    }
}

impl<F: Future> Future for Quiet<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let task = self.project().task;
        if !tracing::enabled!(target: "openraft", Level::ERROR) || tracing::enabled!(target: "openraft", Level::DEBUG) {
            return task.poll(cx);
        }
        let outer = HIDDEN.replace(Some(dispatcher::get_default(Dispatch::clone)));
        let polled = dispatcher::with_default(&Dispatch::none(), || task.poll(cx));
        HIDDEN.set(outer);
        polled
    }
}

/// Gives the log back to code of casty or of the program that the library calls.
pub(super) fn aloud<F: Future>(work: F) -> WithDispatch<F> {
    work.with_subscriber(HIDDEN.with_borrow(Clone::clone).unwrap_or_else(|| dispatcher::get_default(Dispatch::clone)))
}
