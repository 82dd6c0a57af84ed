//! Judges a disk by the progress of its writes, also of one that has not ended.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::storage::DiskTrouble;

/// A disk hangs if a small write has not ended after this time.
const HANGS_AFTER: Duration = Duration::from_secs(3);

/// A small write that takes longer than this is very slow.
const VERY_SLOW: Duration = Duration::from_millis(500);

/// A disk is very slow after this many such writes in a row.
const VERY_SLOW_IN_A_ROW: u32 = 3;

/// Each write gets more time for its size, as if the disk wrote this many bytes in a second.
const BYTES_PER_SECOND: f64 = 10e6;

/// A disk that has written nothing for this time is tested with a write.
const PROBE_AFTER: Duration = Duration::from_secs(10);

/// The progress of the writer of a store.
pub(super) struct Pace {
    /// A simulated disk has the clock of its runtime.
    now: fn() -> Instant,
    state: Mutex<State>,
}

struct State {
    /// When the present write began, plus the time for its size.
    writes_since: Option<Instant>,
    last_ended: Instant,
    very_slow_in_a_row: u32,
}

impl Pace {
    pub(super) fn new(now: fn() -> Instant) -> Self {
        Self { now, state: Mutex::new(State { writes_since: None, last_ended: now(), very_slow_in_a_row: 0 }) }
    }

    /// Records that a write of this size begins.
    pub(super) fn begin(&self, bytes: u64) {
        self.state.lock().writes_since = Some((self.now)() + Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND));
    }

    /// Records that the write has ended.
    pub(super) fn end(&self) {
        let mut state = self.state.lock();
        let now = (self.now)();
        let was_very_slow = state.writes_since.take().is_some_and(|since| now > since + VERY_SLOW);
        state.very_slow_in_a_row = if was_very_slow { state.very_slow_in_a_row.saturating_add(1) } else { 0 };
        state.last_ended = now;
    }

    /// Returns what is wrong with the disk.
    pub(super) fn trouble(&self) -> Option<DiskTrouble> {
        let state = self.state.lock();
        if state.writes_since.is_some_and(|since| (self.now)() > since + HANGS_AFTER) {
            return Some(DiskTrouble::Hangs);
        }
        (state.very_slow_in_a_row >= VERY_SLOW_IN_A_ROW).then_some(DiskTrouble::IsVerySlow)
    }

    /// Returns whether only a further write can tell if the disk works.
    pub(super) fn needs_probe(&self) -> bool {
        let state = self.state.lock();
        state.writes_since.is_none() && (state.very_slow_in_a_row > 0 || (self.now)() > state.last_ended + PROBE_AFTER)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    fn pace() -> Pace {
        Pace::new(|| tokio::time::Instant::now().into_std())
    }

    async fn write(pace: &Pace, bytes: u64, millis: u64) {
        pace.begin(bytes);
        advance(Duration::from_millis(millis)).await;
        pace.end();
    }

    #[tokio::test(start_paused = true)]
    async fn a_write_that_does_not_end_is_a_hang_and_a_large_one_has_more_time() {
        let pace = pace();
        pace.begin(20_000_000);
        advance(Duration::from_secs(4)).await;
        assert_eq!(pace.trouble(), None);
        advance(Duration::from_secs(2)).await;
        assert_eq!((pace.trouble(), pace.needs_probe()), (Some(DiskTrouble::Hangs), false));
        pace.end();
        assert_eq!(pace.trouble(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn three_slow_writes_make_a_slow_disk_and_one_fast_write_clears_it() {
        let pace = pace();
        for _ in 0..3 {
            assert_eq!(pace.trouble(), None);
            write(&pace, 100, 600).await;
            assert!(pace.needs_probe());
        }
        assert_eq!(pace.trouble(), Some(DiskTrouble::IsVerySlow));
        write(&pace, 100, 5).await;
        assert_eq!((pace.trouble(), pace.needs_probe()), (None, false));
        advance(2 * PROBE_AFTER).await;
        assert!(pace.needs_probe(), "an idle disk may hang too");
    }
}
