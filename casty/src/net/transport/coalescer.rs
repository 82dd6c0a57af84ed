//! Lets a writer collect more frames before it writes.

use crate::base::ReusableTimeout;

/// The greatest number of writes between two yields if yielding brings no further frames.
const PAUSE_MAX: u32 = 127;

/// Decides whether a writer yields to other tasks before it writes a lane, so that they can queue more frames.
///
/// The first queued frame wakes the writer, which then runs before the tasks on its thread that are about to send the
/// next frames. Without a yield, it would write each frame separately. If only one task sends, yielding does not help.
/// So after each yield that brings no further frames, the number of writes until the next yield doubles.
#[derive(Default)]
pub(super) struct WriteCoalescer {
    /// The number of writes between two yields.
    interval: u32,
    /// The number of writes until the next yield.
    remaining: u32,
    timer: ReusableTimeout,
}

impl WriteCoalescer {
    /// Yields to other tasks if a yield is due. `queued` returns the number of bytes that wait to be written.
    pub(super) async fn maybe_yield(&mut self, queued: impl Fn() -> usize) {
        if self.remaining > 0 {
            self.remaining -= 1;
            return;
        }
        let before = queued();
        self.timer.yield_now().await;
        self.interval = if queued() > before { 0 } else { (2 * self.interval + 1).min(PAUSE_MAX) };
        self.remaining = self.interval;
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::FutureExt;

    use super::*;

    /// Returns how often the writer yields in `writes` writes, if each yield brings `more` bytes.
    async fn yields(coalescer: &mut WriteCoalescer, writes: usize, more: usize) -> usize {
        let mut yields = 0;
        for _ in 0..writes {
            let queued = Cell::new(1);
            let mut maybe_yield = Box::pin(coalescer.maybe_yield(|| queued.replace(queued.get() + more)));
            if maybe_yield.as_mut().now_or_never().is_none() {
                yields += 1;
                maybe_yield.await;
            }
        }
        yields
    }

    #[tokio::test]
    async fn the_writer_yields_before_each_write_only_while_that_brings_more_frames() {
        let mut coalescer = WriteCoalescer::default();
        assert_eq!(yields(&mut coalescer, 100, 1).await, 100);
        // Between the yields there are 1, 3, 7, 15, 31 and 63 writes.
        assert_eq!(yields(&mut coalescer, 127, 0).await, 7);
        assert_eq!(yields(&mut coalescer, 1280, 0).await, 10);
        assert_eq!(yields(&mut coalescer, 128 + 100, 1).await, 101);
    }
}
