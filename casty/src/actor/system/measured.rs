//! Measures handlers.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::Instant;

use crate::base::disk_wait;

/// A handler that is measured while it runs.
pub(crate) struct Measured<F> {
    handler: F,
    begun: Option<Instant>,
    blocked: Duration,
}

/// How long a handler took.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HandlerTime {
    /// From its begin to its end.
    pub total: Duration,
    /// The longest time for which it blocked its thread, without an `await` that lets other tasks run.
    pub blocked: Duration,
}

impl<F> Measured<F> {
    pub(crate) fn new(handler: F) -> Self {
        Self { handler, begun: None, blocked: Duration::ZERO }
    }
}

impl<F: Future + Unpin> Future for Measured<F> {
    type Output = (F::Output, HandlerTime);

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let polled = Instant::now();
        let begun = *self.begun.get_or_insert(polled);
        let waited = disk_wait::waited();
        let ended = self.handler.poll_unpin(cx);
        let took = polled.elapsed();
        let waited_now = disk_wait::waited();
        // A wait for the disk holds up no other task. If it counted, the handlers of this message would queue for the few threads that
        // they may block, also those of entities that read nothing.
        let blocked = if waited_now == waited { took } else { took.saturating_sub(waited_now - waited) };
        self.blocked = self.blocked.max(blocked);
        // Most handlers end in their first poll.
        let total = || if begun == polled { took } else { polled - begun + took };
        ended.map(|ended| (ended, HandlerTime { total: total(), blocked: self.blocked }))
    }
}
