//! Early attempts to connect. A request of a client without a node starts one, and waits for it.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// How long requests wait for an early attempt.
const REDIAL_MAX: Duration = Duration::from_secs(1);

/// The shortest time between two early attempts, so that busy clients do not flood nodes that start.
const REDIAL_AFTER: Duration = Duration::from_secs(2);

/// The last early attempt of a client.
#[derive(Default)]
pub(crate) struct Redial {
    last: Mutex<Option<Attempt>>,
    requested: Notify,
}

#[derive(Clone, Copy)]
struct Attempt {
    requested_at: Instant,
    has_failed: bool,
}

impl Redial {
    /// Ends the pause before the next attempt, unless the last early attempt is recent.
    pub(crate) fn request(&self) {
        let mut last = self.last.lock();
        if last.is_none_or(|last| last.requested_at.elapsed() >= REDIAL_AFTER) {
            *last = Some(Attempt { requested_at: Instant::now(), has_failed: false });
            self.requested.notify_one();
        }
    }

    /// Returns whether requests should wait for an early attempt.
    pub(crate) fn is_running(&self) -> bool {
        self.last.lock().is_some_and(|last| !last.has_failed && last.requested_at.elapsed() < REDIAL_MAX)
    }

    /// Waits until an early attempt is requested.
    pub(super) async fn requested(&self) {
        self.requested.notified().await;
    }

    /// Records that no node has accepted the attempt that began at this time.
    pub(super) fn failed(&self, begun: Instant) {
        if let Some(last) = self.last.lock().as_mut().filter(|last| last.requested_at <= begun) {
            last.has_failed = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn requests_wait_until_an_attempt_that_began_after_them_has_failed() {
        let (redial, earlier) = (Redial::default(), Instant::now());
        advance(Duration::from_millis(1)).await;
        redial.request();
        redial.failed(earlier);
        assert!(redial.is_running());
        redial.failed(Instant::now());
        assert!(!redial.is_running());
    }

    #[tokio::test(start_paused = true)]
    async fn further_requests_neither_dial_nor_extend_the_wait() {
        let redial = Redial::default();
        let request = || {
            redial.request();
            (redial.requested().now_or_never().is_some(), redial.is_running())
        };
        assert_eq!([request(), request()], [(true, true), (false, true)]);
        advance(REDIAL_MAX).await;
        assert_eq!(request(), (false, false));
        advance(REDIAL_AFTER - REDIAL_MAX).await;
        assert_eq!(request(), (true, true));
    }
}
