//! The loop of a cell: it waits for messages and timers, and decides when the cell ends.

use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::Instant;

use super::{CellTask, TICKS_AHEAD_MAX};
use crate::actor::mailbox::Received;
use crate::base::{BoxError, ReusableTimeout, deadline};
use crate::cell::Report;
use crate::cell::states::{Begin, End, Pace};

/// How long a cell that has to finish continues with its mailbox. The next instance gets the rest, so that `on_stop` has time.
const BACKLOG_MAX: Duration = Duration::from_secs(2);

impl CellTask {
    /// Handles messages until the region stops or passivates the cell, or until the actor fails for good.
    ///
    /// Every idle entity has this future, so all work is in boxes that exist only while it is done.
    #[expect(clippy::manual_async_fn, reason = "an `async fn` keeps its arguments twice")]
    pub(super) fn run(mut self, begin: Begin) -> impl Future<Output = ()> {
        async move {
            let progress = self.shared.progress.clone();
            let ended = tokio::select! {
                biased;
                () = progress.stopped() => Ok(Ok(End::Stopped)),
                ended = AssertUnwindSafe(self.handle_messages(begin)).catch_unwind() => ended,
            };
            Box::pin(self.end(ended)).await;
        }
    }

    async fn handle_messages(&mut self, begin: Begin) -> Result<End, BoxError> {
        match begin {
            Begin::AtOnce => Box::pin(self.begin()).await?,
            Begin::WithFirstHandler => {}
            Begin::AfterRepair => {
                if let Some(end) = Box::pin(self.begin_after_repair()).await? {
                    return Ok(end);
                }
            }
        }
        loop {
            match poll_fn(|cx| self.poll_next(cx)).await {
                Received::Batch => {
                    if self.pace == Pace::Busy {
                        self.pace = Pace::Idle;
                    }
                    if let Some(end) = Box::pin(self.handle_fetched()).await? {
                        return Ok(end);
                    }
                }
                Received::Signal => {
                    self.instance.take_signal();
                    // An `on_start` may have changed state or sent messages after the region asked.
                    let is_settled = self.shared.progress.has_come_to(self.records.version(), self.sends);
                    let would_queue = self.instance.has_on_stop() && self.shared.env.stop_queue.is_backed_up();
                    if is_settled && !self.instance.is_busy() && !would_queue {
                        return Ok(End::Passivated);
                    }
                    self.host.report(Report::Stays);
                }
                Received::Closed if self.shared.progress.is_finishing() => return Ok(End::Passivated),
                Received::Closed | Received::Stop => return Ok(End::Stopped),
            }
        }
    }

    /// Waits for messages, a signal, or a timer.
    pub(super) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Received> {
        if let Poll::Ready(received) = self.instance.poll_recv(cx) {
            return Poll::Ready(received);
        }
        self.pace = Pace::Idle;
        // The entries of a record can take megabytes, and no message may come for minutes.
        if self.records.has_data()
            && let Some(version) = self.ledger().large_record()
            && self.shared.progress.poll(cx, version, 0).is_ready()
        {
            self.note_commits();
        }
        if self.ticks >= TICKS_AHEAD_MAX
            && ready!(self.shared.progress.poll(cx, self.last_tick.0, self.last_tick.1)).is_err()
        {
            return Poll::Ready(Received::Stop);
        }
        self.instance.poll_timers(cx).map(|()| Received::Batch)
    }

    /// Handles the fetched messages and the timers that are due, unless the cell has to end before.
    pub(super) async fn handle_fetched(&mut self) -> Result<Option<End>, BoxError> {
        while self.handle_next().await? {
            self.leave_gate();
            self.shared.may_block.end();
            if self.shared.progress.awaits_verdict() && self.shared.progress.ends_after_verdict().boxed().await {
                return Ok(Some(End::Passivated));
            }
            if self.shared.progress.is_finishing()
                && *self.finish_at.get_or_insert_with(|| deadline(BACKLOG_MAX)) <= Instant::now()
            {
                return Ok(Some(End::Passivated));
            }
            self.handled = self.handled.wrapping_add(1);
            if self.handled == 0 {
                ReusableTimeout::default().yield_now().boxed().await;
            }
            if !self.instance.may_have_next() {
                break;
            }
        }
        Ok(None)
    }

    pub(super) fn leave_gate(&mut self) {
        if let Some(message) = self.passed.take()
            && let Some(gate) = self.host.gate()
        {
            gate.leave(message);
        }
    }
}
