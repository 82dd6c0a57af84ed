//! Decides when a busy actor yields to the other tasks of its thread.
//!
//! A yield makes tokio poll its sockets and timers, which takes as long as dozens of small messages. So an actor yields only if its thread
//! has run for a while since the last yield. The thread keeps this time, because it would take memory in every idle actor.

use std::cell::Cell;
use std::time::Duration;

use tokio::time::Instant;

use crate::base::ThreadRng;

/// An actor checks the time after this many messages. A task that reads a tokio channel yields as often.
pub(super) const BUDGET: u32 = 128;

/// The shortest time between two yields of one thread.
const TIME_SLICE: Duration = Duration::from_micros(100);

thread_local! {
    static LAST_YIELD: Cell<Option<Instant>> = const { Cell::new(None) };
    static LAST_CHECK: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Returns whether an actor that has used its [`BUDGET`] has to yield now.
pub(super) fn must_yield() -> bool {
    // The nodes of a simulation share a thread, but not a clock.
    ThreadRng::is_seeded() || must_yield_at(Instant::now())
}

fn must_yield_at(now: Instant) -> bool {
    // On a paused clock, the time slice would never end.
    let clock_runs = LAST_CHECK.replace(Some(now)) != Some(now);
    let continues = clock_runs && LAST_YIELD.get().is_some_and(|last| last < now && now < last + TIME_SLICE);
    if !continues {
        LAST_YIELD.set(Some(now));
    }
    !continues
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_yields_once_in_each_time_slice_and_always_on_a_paused_clock() {
        let start = Instant::now();
        let yields_after = |micros| must_yield_at(start + Duration::from_micros(micros));
        assert_eq!([0, 1, 99, 100, 199, 5_000].map(yields_after), [true, false, false, true, false, true]);
        assert_eq!([5_000, 5_050, 5_050, 5_050].map(yields_after), [true, false, true, true]);
    }
}
