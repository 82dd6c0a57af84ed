//! Runs the requests of an HTTP/2 connection. Each has a task of its own, and a client can stop one response without stopping the socket.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use tokio::time::{Instant, sleep};

use super::activity::WRITE_TIMEOUT;

tokio::task_local! {
    /// Since when the response of this task waits for its client.
    static UNREAD_SINCE: Cell<Option<Instant>>;
}

/// Notes whether the response of the current task waits for its client.
pub(super) fn set_unread(is_unread: bool) {
    // With HTTP/1.1, the socket shows this.
    _ = UNREAD_SINCE.try_with(|since| since.set(is_unread.then(Instant::now)));
}

/// Spawns the task of each request, and ends it if its client takes nothing of the response. That resets only its stream.
#[derive(Clone, Copy)]
pub(super) struct Executor;

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Executor {
    fn execute(&self, request: F) {
        tokio::spawn(UNREAD_SINCE.scope(Cell::default(), until_unread(request)));
    }
}

async fn until_unread(request: impl Future<Output = ()>) {
    let mut request = pin!(request);
    let mut timer = pin!(sleep(WRITE_TIMEOUT));
    poll_fn(|cx| {
        if request.as_mut().poll(cx).is_ready() {
            return Poll::Ready(());
        }
        let Some(since) = UNREAD_SINCE.with(Cell::get) else { return Poll::Pending };
        timer.as_mut().reset(since + WRITE_TIMEOUT);
        timer.as_mut().poll(cx)
    })
    .await;
}
