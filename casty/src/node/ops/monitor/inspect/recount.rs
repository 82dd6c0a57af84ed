//! Paces a count that reads many rows.

use std::time::Duration;

use tokio::time::Instant;

/// The shortest time between two counts.
const COUNT_PERIOD: Duration = Duration::from_secs(10);

/// A count is followed by a pause that is at least this many times as long.
const PAUSE_FACTOR: u32 = 20;

/// Decides when a count runs again. At most one is under way.
#[derive(Default)]
pub(super) struct Recount {
    /// When the next count may begin.
    next: Option<Instant>,
    /// When the count began that is under way.
    begun: Option<Instant>,
    /// Whether an operator has changed the counted things since the last count began.
    is_outdated: bool,
}

impl Recount {
    /// Returns whether a count has to begin now.
    pub(super) fn begin(&mut self) -> bool {
        let now = Instant::now();
        let is_due = self.begun.is_none() && (self.is_outdated || self.next.is_none_or(|next| next <= now));
        if is_due {
            self.begun = Some(now);
            self.is_outdated = false;
        }
        is_due
    }

    pub(crate) fn end(&mut self, is_complete: bool) {
        debug_assert!(self.is_running(), "a count ends that has not begun");
        let took = self.begun.take().map_or(Duration::ZERO, |begun| begun.elapsed());
        // A count that has waited for a group in vain was no work.
        let pause = if is_complete { PAUSE_FACTOR * took } else { Duration::ZERO };
        self.next = Some(Instant::now() + pause.max(COUNT_PERIOD));
    }

    pub(super) fn outdate(&mut self) {
        self.is_outdated = true;
    }

    pub(super) fn is_running(&self) -> bool {
        self.begun.is_some()
    }
}
