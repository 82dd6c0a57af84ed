//! Notices a silent node as quickly as the other nodes do, while a client has calls.
//!
//! Pings on the connection of a client are rare, because a node may have thousands of idle clients. So a client that has lately sent
//! something asks for an echo whenever nothing arrives.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::SILENCE_MAX;
use crate::net::transport::Outbox;
use crate::net::wire::FrameError;

const PROBE_PERIOD: Duration = Duration::from_millis(200);

/// How long after its last frame a client assumes that it waits for an answer.
const CALLING_FOR: Duration = Duration::from_secs(60);

/// The `link_timeout` of the node at the other end of a connection, in milliseconds. It is 0 until the node has named it.
#[derive(Default)]
pub(super) struct Pulse(AtomicU64);

impl Pulse {
    pub(super) fn set_link_timeout(&self, millis: u64) {
        self.0.store(millis, Ordering::Relaxed);
    }

    /// Returns how long an idle connection may be silent.
    pub(super) fn idle_silence_max(&self) -> Duration {
        SILENCE_MAX.max(self.link_timeout())
    }

    /// Waits until the node has left a calling client without any frame for its `link_timeout`.
    pub(super) async fn stops(&self, outbox: &Outbox) -> FrameError {
        let mut pushed = 0;
        let mut arrived = 0;
        let mut pushed_at = Instant::now();
        // This counts periods, because nothing is read while the client's own thread is held up.
        let mut silence = Duration::ZERO;
        loop {
            sleep(PROBE_PERIOD).await;
            let pushed_now = outbox.pushed();
            if std::mem::replace(&mut pushed, pushed_now) != pushed_now {
                pushed_at = Instant::now();
            }

            let arrived_now = outbox.arrivals();
            let has_heard = std::mem::replace(&mut arrived, arrived_now) != arrived_now;
            if has_heard || pushed_at.elapsed() >= CALLING_FOR || self.link_timeout().is_zero() {
                silence = Duration::ZERO;
                continue;
            }

            // The first probe needs time for its echo, however short the timeout is.
            if !silence.is_zero() && silence + PROBE_PERIOD >= self.link_timeout() {
                return FrameError::Silent { after: self.link_timeout() };
            }
            silence += PROBE_PERIOD;
            outbox.probe();
        }
    }

    fn link_timeout(&self) -> Duration {
        Duration::from_millis(self.0.load(Ordering::Relaxed))
    }
}
