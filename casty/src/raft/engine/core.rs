//! The library's handle to the core of a group, which can be closed.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use pin_project_lite::pin_project;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, WaitForCancellationFuture};

use super::quiet::{Quiet, quiet};
use super::types::{LogId, Raft};

/// How long an election may take after this node has voted, as a multiple of the time in which the vote was saved.
const SETTLE_FACTOR: u32 = 3;

/// A vote that took longer to save counts as one that took this long. The process was paused meanwhile, or its disk was full.
const SLOWEST_SAVE: Duration = Duration::from_secs(1);

/// Returns how long an election may take if a voter needed so long to save its vote. The candidate has to save its vote too before it
/// can lead, so it needs a similar time.
fn election_time(took: Duration) -> Duration {
    SETTLE_FACTOR * took.min(SLOWEST_SAVE)
}

/// The handle to the core of a group.
///
/// A core that waits for a full disk answers no call, and does not end. So every call ends when the group is closed.
#[derive(Clone)]
pub(super) struct Core {
    pub(super) raft: Raft,
    closed: CancellationToken,
    /// Until then, this node does not support another election.
    settles_until: Arc<Mutex<Option<Instant>>>,
}

impl Core {
    pub(super) fn new(raft: Raft) -> Self {
        Self { raft, closed: CancellationToken::new(), settles_until: Arc::default() }
    }

    /// Notes that this node needed so long to save its vote.
    pub(super) fn voted(&self, took: Duration) {
        *self.settles_until.lock() = Some(Instant::now() + election_time(took));
    }

    /// Returns whether the last election may still be going on, because votes are saved slowly.
    pub(super) fn settles(&self) -> bool {
        self.settles_until.lock().is_some_and(|until| Instant::now() < until)
    }

    /// Ends all running calls, and all later ones.
    pub(super) fn close(&self) {
        self.closed.cancel();
    }

    pub(super) fn is_closed(&self) -> bool {
        self.closed.is_cancelled()
    }

    /// Returns the result of a call, or `None` if the group is closed before the call ends.
    pub(super) fn unless_closed<F: Future>(&self, call: F) -> UnlessClosed<'_, F> {
        UnlessClosed { closed: self.closed.cancelled(), call: quiet(call) }
    }

    /// Waits until the machine has applied an entry that is far enough. Returns `false` if the group stops first.
    pub(super) async fn applies(&self, is_far_enough: impl Fn(&LogId) -> bool) -> bool {
        let mut metrics = self.raft.data_metrics();
        while !metrics.borrow_watched().last_applied.as_ref().is_some_and(&is_far_enough) {
            if metrics.changed().await.is_err() {
                return false;
            }
        }
        true
    }
}

pin_project! {
    /// The future of [`Core::unless_closed`]. An `async fn` would have twice the size of the call.
    pub(super) struct UnlessClosed<'a, F> {
        #[pin]
        closed: WaitForCancellationFuture<'a>,
        #[pin]
        call: Quiet<F>,
    }
}

impl<F: Future> Future for UnlessClosed<'_, F> {
    type Output = Option<F::Output>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        if this.closed.poll(cx).is_ready() { Poll::Ready(None) } else { this.call.poll(cx).map(Some) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_paused_voter_does_not_prevent_elections_for_long() {
        assert_eq!(election_time(Duration::from_millis(250)), Duration::from_millis(750));
        assert_eq!(election_time(Duration::from_secs(3_600)), Duration::from_secs(3));
    }
}
