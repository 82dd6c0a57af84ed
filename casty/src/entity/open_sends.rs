//! Counts the sends that a node has accepted and not finished, so that it can wait for them before it stops.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// How long a node or a client that stops waits for its open sends.
pub(crate) const LAST_SENDS_MAX: Duration = Duration::from_secs(10);

/// The weight of a send that began after [`OpenSends::earlier_ones_ended`] was called. Both kinds share one number, so that
/// a send which causes another one cannot be missed between two loads.
const LATER: u64 = 1 << 32;

tokio::task_local! {
    /// Set while a send of a committed handler is performed. It says whether the send waits in the window of a group.
    pub(super) static RELEASED: Cell<bool>;
}

/// The sends to entities that have no answer yet, and the handlers whose sends have not left.
#[derive(Default)]
pub(crate) struct OpenSends {
    weights: AtomicU64,
    is_awaited: AtomicBool,
    ended: Notify,
}

/// Counts as one open send until it is dropped.
pub(crate) struct OpenSend {
    of: Arc<OpenSends>,
    weight: u64,
}

impl OpenSends {
    pub(super) fn open(self: &Arc<Self>) -> OpenSend {
        let weight = if self.is_awaited.load(Ordering::SeqCst) { LATER } else { 1 };
        self.weights.fetch_add(weight, Ordering::SeqCst);
        OpenSend { of: self.clone(), weight }
    }

    pub(crate) fn count(&self) -> u64 {
        let weights = self.weights.load(Ordering::SeqCst);
        weights / LATER + weights % LATER
    }

    /// Waits until the sends have ended that were open at the first wait. Later ones do not count, because they may never cease.
    pub(crate) async fn earlier_ones_ended(&self, deadline: Instant) {
        self.wait(deadline, |weights| weights % LATER == 0).await;
    }

    /// Waits until no send is open.
    pub(crate) async fn all_ended(&self, deadline: Instant) {
        self.wait(deadline, |weights| weights == 0).await;
    }

    /// Logs the sends that are still open, because the node stops without them.
    pub(crate) fn log_the_rest(&self) {
        let sends = self.count();
        if sends > 0 {
            tracing::warn!(
                target: "casty::entity::open_sends",
                requests = sends,
                "stopping although sends have not ended; their messages may not be handled"
            );
        }
    }

    async fn wait(&self, deadline: Instant, is_over: fn(u64) -> bool) {
        self.is_awaited.store(true, Ordering::SeqCst);
        loop {
            let ended = self.ended.notified();
            if is_over(self.weights.load(Ordering::SeqCst)) || timeout_at(deadline, ended).await.is_err() {
                return;
            }
            // Sends that end all the time would keep the timeout from being checked.
            if Instant::now() >= deadline {
                return;
            }
        }
    }
}

impl Drop for OpenSend {
    fn drop(&mut self) {
        self.of.weights.fetch_sub(self.weight, Ordering::SeqCst);
        if self.of.is_awaited.load(Ordering::SeqCst) {
            self.of.ended.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn later_sends_do_not_prolong_the_wait_for_earlier_ones() {
        let (sends, deadline) = (Arc::<OpenSends>::default(), Instant::now() + LAST_SENDS_MAX);
        let earlier = sends.open();
        let mut waiting = Box::pin(sends.earlier_ones_ended(deadline));
        assert!((&mut waiting).now_or_never().is_none());
        let _later = sends.open();
        drop(earlier);
        assert!(waiting.now_or_never().is_some());
        sends.all_ended(deadline).await;
        assert_eq!((sends.count(), Instant::now()), (1, deadline));
    }
}
