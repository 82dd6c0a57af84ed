//! The buffers of narrow links, and the number of bytes between any two hosts.

use std::task::Waker;
use std::time::Duration;

use super::links::{Bottleneck, Host};
use crate::base::StableMap;

/// The size of the buffer of a narrow link. At 5 Mbit/s, a full one delays each byte by longer than the election timeout.
const BUFFER_BYTES: usize = 512 << 10;

/// The most bytes that pass a narrow link as one.
const PACKET_BYTES: usize = 4 << 10;

#[derive(Default)]
pub(super) struct Traffic {
    /// When each narrow link has sent all that is in its buffer.
    empty_at: StableMap<Bottleneck, Duration>,
    /// The writers that have found a buffer full.
    waiting: Vec<Waker>,
    sent: StableMap<(Host, Host), u64>,
}

impl Traffic {
    /// Returns how many of these bytes a narrow link takes now, and when they will have left its buffer. If it takes none, the
    /// writer is woken in the next step.
    pub(super) fn room(
        &mut self,
        (bottleneck, rate): (Bottleneck, u64),
        now: Duration,
        bytes: usize,
        writer: &Waker,
    ) -> Option<(usize, Duration)> {
        let time_for = |bytes: usize| Duration::from_secs_f64(bytes as f64 / rate as f64);
        let taken = bytes.min(PACKET_BYTES);
        let left_at = self.empty_at.get(&bottleneck).map_or(now, |at| now.max(*at)) + time_for(taken);
        if left_at > now + time_for(BUFFER_BYTES) {
            self.waiting.push(writer.clone());
            return None;
        }
        Some((taken, left_at))
    }

    /// Records that a narrow link is busy until this time.
    pub(super) fn occupy(&mut self, bottleneck: Bottleneck, until: Duration) {
        self.empty_at.insert(bottleneck, until);
    }

    pub(super) fn count(&mut self, from: Host, to: Host, bytes: usize) {
        *self.sent.entry((from, to)).or_default() += bytes as u64;
    }

    /// Returns the bytes that were sent from one host to another since the last call.
    #[cfg(feature = "sim")]
    pub(super) fn take_counts(&mut self) -> StableMap<(Host, Host), u64> {
        std::mem::take(&mut self.sent)
    }

    pub(super) fn wake_writers(&mut self) {
        self.waiting.drain(..).for_each(Waker::wake);
    }
}
