//! The library's handle to the core of a group, which can be closed.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use openraft::async_runtime::WatchReceiver;
use pin_project_lite::pin_project;
use tokio_util::sync::{CancellationToken, WaitForCancellationFuture};

use super::quiet::{Quiet, quiet};
use super::types::{LogId, Raft};
use super::votes::VoteSaves;

/// The handle to the core of a group.
///
/// A core that waits for a full disk answers no call, and does not end. So every call ends when the group is closed.
#[derive(Clone)]
pub(super) struct Core {
    pub(super) raft: Raft,
    closed: CancellationToken,
    pub(super) votes: VoteSaves,
    /// Whether a confirmation of the leadership has needed heartbeats since their last round.
    has_confirmed: Arc<AtomicBool>,
}

impl Core {
    pub(super) fn new(raft: Raft, votes: VoteSaves) -> Self {
        Self { raft, closed: CancellationToken::new(), votes, has_confirmed: Arc::default() }
    }

    pub(super) fn note_confirmation(&self) {
        self.has_confirmed.store(true, Ordering::Relaxed);
    }

    /// Returns whether a confirmation was [noted](Self::note_confirmation) since the last call.
    pub(super) fn take_has_confirmed(&self) -> bool {
        self.has_confirmed.swap(false, Ordering::Relaxed)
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
