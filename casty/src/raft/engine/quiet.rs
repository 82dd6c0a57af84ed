//! Drops the log of the consensus library, unless the level `debug` is enabled for `openraft`.
//!
//! The library reports each message to an unreachable node as a warning: 180 lines a second for one dead node of three. It reports
//! the end of each transfer as an error, and most calls as information. casty reports what an operator has to know.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::pin;

use tracing::instrument::{WithDispatch, WithSubscriber};
use tracing::{Dispatch, Level, dispatcher};

thread_local! {
    /// The log that [`quiet`] hides at the moment.
    static HIDDEN: RefCell<Option<Dispatch>> = const { RefCell::new(None) };
}

/// Runs a task of the library, or a call to it, without a log.
pub(super) async fn quiet<F: Future>(task: F) -> F::Output {
    let mut task = pin!(task);
    poll_fn(|cx| {
        if !tracing::enabled!(target: "openraft", Level::ERROR) || tracing::enabled!(target: "openraft", Level::DEBUG) {
            return task.as_mut().poll(cx);
        }
        let outer = HIDDEN.replace(Some(dispatcher::get_default(Dispatch::clone)));
        let polled = dispatcher::with_default(&Dispatch::none(), || task.as_mut().poll(cx));
        HIDDEN.set(outer);
        polled
    })
    .await
}

/// Gives the log back to code of casty or of the program that the library calls.
pub(super) fn aloud<F: Future>(work: F) -> WithDispatch<F> {
    work.with_subscriber(HIDDEN.with_borrow(Clone::clone).unwrap_or_else(|| dispatcher::get_default(Dispatch::clone)))
}
