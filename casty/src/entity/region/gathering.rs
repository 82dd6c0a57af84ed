//! Lets the next batch of a region wait for the callers that the last one has answered.
//!
//! Without this, a batch leaves as soon as the last one is committed. A few callers then fall into two halves that take turns, and each
//! half has its own log entry and its own syncs.

use std::time::Duration;

use tokio::time::Instant;

/// A batch with this many records waits for no more.
const GATHERED_MAX: usize = 32;

/// The longest wait of a batch for further records.
const GATHERING_MAX: Duration = Duration::from_millis(2);

/// The most batches between two waits, if waiting is in vain.
const UNGATHERED_MAX: u32 = 255;

/// Decides whether the next batch waits for further records.
///
/// That gains nothing if callers do not wait for their answers, or go on to other groups. Their waits still end in time now and then. So each
/// wait in vain doubles the number of batches until the next wait, and each other one lowers it only by one.
#[derive(Default)]
pub(super) struct Gathering {
    wanted: Option<Wanted>,
    /// The number of batches between two waits.
    interval: u32,
    /// The number of batches until the next wait.
    remaining: u32,
}

struct Wanted {
    records: usize,
    until: Instant,
    /// Whether a record has had to wait.
    has_delayed: bool,
}

impl Gathering {
    /// Takes the news that a batch is committed. `seen` counts its records, and those that have arrived since it was proposed.
    pub(super) fn committed(&mut self, now: Instant, seen: usize) {
        self.wanted = None;
        if self.remaining > 0 {
            self.remaining -= 1;
        } else if seen > 1 {
            self.wanted =
                Some(Wanted { records: seen.min(GATHERED_MAX), until: now + GATHERING_MAX, has_delayed: false });
        }
    }

    /// Returns until when a batch with this many records waits. `None` if it does not.
    pub(super) fn holds(&mut self, now: Instant, records: usize) -> Option<Instant> {
        let wanted = self.wanted.as_mut().filter(|_| records > 0)?;
        let is_late = now >= wanted.until;
        if records < wanted.records && !is_late {
            wanted.has_delayed = true;
            return Some(wanted.until);
        }
        if wanted.has_delayed {
            self.interval =
                if is_late { (2 * self.interval + 1).min(UNGATHERED_MAX) } else { self.interval.saturating_sub(1) };
            self.remaining = if is_late { self.interval } else { 0 };
        }
        self.wanted = None;
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lone_caller_never_waits() {
        let (mut gathering, now) = (Gathering::default(), Instant::now());
        assert_eq!(gathering.holds(now, 1), None);
        gathering.committed(now, 1);
        assert_eq!(gathering.holds(now, 1), None);
    }

    #[test]
    fn a_batch_waits_for_as_many_records_as_were_seen_up_to_a_limit() {
        let (mut gathering, now) = (Gathering::default(), Instant::now());
        for (seen, wanted) in [(4, 4), (1_000, GATHERED_MAX), (2, 2)] {
            gathering.committed(now, seen);
            assert_eq!(gathering.holds(now, wanted - 1), Some(now + GATHERING_MAX));
            assert_eq!(gathering.holds(now, wanted), None);
        }
    }

    #[test]
    fn a_caller_that_has_stopped_delays_the_other_one_once() {
        let (mut gathering, now) = (Gathering::default(), Instant::now());
        gathering.committed(now, 2);
        let until = gathering.holds(now, 1).unwrap();
        assert_eq!(gathering.holds(until, 1), None);
        for _ in 0..10 {
            gathering.committed(until, 1);
            assert_eq!(gathering.holds(until, 1), None);
        }
    }

    #[test]
    fn waits_in_vain_become_rare_and_waits_that_help_are_repeated() {
        let (mut gathering, now) = (Gathering::default(), Instant::now());
        let mut waits = |batches: usize, helps: bool| {
            let has_waited = |_: &usize| {
                gathering.committed(now, 2);
                let Some(until) = gathering.holds(now, 1) else { return false };
                let (now, records) = if helps { (now, 2) } else { (until, 1) };
                gathering.holds(now, records).is_none()
            };
            (0..batches).filter(has_waited).count()
        };
        // Between the waits there are 1, 3, 7, 15, 31, 63 and 127 batches.
        assert_eq!(waits(255, false), 8);
        assert_eq!(waits(2_560, false), 10);
        assert_eq!(waits(255 + 3, true), 3);
        assert_eq!(waits(256, false), 1, "a few waits that ended in time were luck");
        assert_eq!(waits(300, true), 300);
        assert_eq!(waits(3, false), 2);
    }
}
