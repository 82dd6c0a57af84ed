//! Limits how fast the `on_stop` hooks of a region start.
//!
//! Hooks that only wait can all run together. Hooks that share something, such as the CPU or a connection pool, queue
//! for it, and keep the callers of their entities waiting. So the region compares the duration of the latest hooks
//! with that of the first ones, and starts more only while that makes them no slower.

use std::time::Duration;

use tokio::time::Instant;

use super::CellKey;
use crate::base::StableMap;

/// How many cells of a region may always end at the same time.
pub(in crate::entity::region) const ENDING_AT_ONCE_MIN: usize = 1_024;

/// While more than that are ending, this many begin to end in each [`ENDINGS_PERIOD`].
const ENDINGS_PER_PERIOD_MAX: usize = 128;

pub(in crate::entity::region) const ENDINGS_PERIOD: Duration = Duration::from_millis(10);

/// How many endings are timed for one comparison.
const SAMPLE_SIZE: usize = 256;

/// A comparison does not wait for the slowest endings of a sample, because their handlers may hang.
const STRAGGLERS: usize = 16;

pub(super) struct Pace {
    /// How many cells may end at the same time. It has no upper limit.
    window: usize,
    begun_in_period: usize,
    has_timer: bool,
    /// The first endings, which had few others ahead of them.
    first: Sample,
    /// Endings that began when the current window was nearly full.
    latest: Sample,
}

#[derive(Default)]
struct Sample {
    began_at: StableMap<CellKey, Instant>,
    ended: usize,
    total: Duration,
}

impl Default for Pace {
    fn default() -> Self {
        Self {
            window: ENDING_AT_ONCE_MIN,
            begun_in_period: 0,
            has_timer: false,
            first: Sample::default(),
            latest: Sample::default(),
        }
    }
}

impl Pace {
    pub(super) fn window(&self) -> usize {
        self.window
    }

    /// Returns whether another cell may begin to end.
    pub(super) fn has_room(&self, under_way: usize) -> bool {
        under_way < ENDING_AT_ONCE_MIN || under_way < self.window && self.begun_in_period < ENDINGS_PER_PERIOD_MAX
    }

    pub(super) fn began(&mut self, key: CellKey, under_way: usize, now: Instant) {
        self.begun_in_period += 1;
        if self.first.has_room() {
            self.first.began_at.insert(key, now);
        } else if self.latest.has_room() && under_way >= self.window / 4 * 3 {
            self.latest.began_at.insert(key, now);
        }
    }

    pub(super) fn ended(&mut self, key: CellKey, now: Instant) {
        self.first.end(key, now);
        self.latest.end(key, now);
        let (Some(first), Some(latest)) = (self.first.complete_total(), self.latest.complete_total()) else { return };

        // Hooks differ, so a small difference between two samples means nothing.
        if latest <= first + first / 8 {
            self.window = self.window.saturating_mul(2);
        } else if latest > first + first / 4 {
            self.window = ENDING_AT_ONCE_MIN.max(self.window / 2);
        }
        self.latest = Sample::default();
    }

    /// Returns `true` once when a period is used up. The caller then has to schedule the [next](Self::next_period).
    pub(super) fn needs_timer(&mut self) -> bool {
        self.begun_in_period >= ENDINGS_PER_PERIOD_MAX && !std::mem::replace(&mut self.has_timer, true)
    }

    pub(super) fn next_period(&mut self) {
        self.begun_in_period = 0;
        self.has_timer = false;
    }
}

impl Sample {
    fn has_room(&self) -> bool {
        self.ended + self.began_at.len() < SAMPLE_SIZE
    }

    fn end(&mut self, key: CellKey, now: Instant) {
        if self.complete_total().is_none()
            && let Some(began_at) = self.began_at.remove(&key)
        {
            self.ended += 1;
            self.total += now.duration_since(began_at);
        }
    }

    /// Returns the sum of the durations, once enough are known.
    fn complete_total(&self) -> Option<Duration> {
        (self.ended == SAMPLE_SIZE - STRAGGLERS).then_some(self.total)
    }
}
