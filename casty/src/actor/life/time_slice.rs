//! Decides when a busy actor yields to the other tasks of its thread.
//!
//! A yield makes tokio poll its sockets and timers, which takes as long as dozens of small messages. So an actor yields only if its thread
//! has run for a while since the last yield. The thread keeps this time, because it would take memory in every idle actor.

use std::cell::Cell;
use std::time::Duration;

use tokio::time::Instant;

use crate::actor::mailbox::MAILBOX_CAPACITY;
use crate::base::ThreadRng;

/// An actor checks the time after this many messages. A task that reads a tokio channel yields as often.
const BUDGET: u32 = 128;

/// An actor always yields after this many messages, so that a sender that waited for room can fill the mailbox again. Otherwise the actor
/// would sleep, the next message would wake it on another thread, and the two threads would compete for the lock at every message.
const FULL_MAILBOX: u32 = MAILBOX_CAPACITY as u32;

/// How long a thread runs before an actor yields with fewer messages.
const TIME_SLICE: Duration = Duration::from_micros(100);

thread_local! {
    static LAST_YIELD: Cell<Option<Instant>> = const { Cell::new(None) };
    static LAST_CHECK: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Returns whether an actor has to yield now. It has `handled` this many messages since it last yielded or slept.
#[inline]
pub(super) fn must_yield(handled: u32) -> bool {
    handled >= BUDGET && handled.is_multiple_of(BUDGET) && must_yield_now(handled)
}

fn must_yield_now(handled: u32) -> bool {
    // The nodes of a simulation share a thread, but not a clock.
    ThreadRng::is_seeded() || must_yield_at(Instant::now(), handled)
}

fn must_yield_at(now: Instant, handled: u32) -> bool {
    // On a paused clock, the time slice would never end.
    let clock_runs = LAST_CHECK.replace(Some(now)) != Some(now);
    let has_time = clock_runs && LAST_YIELD.get().is_some_and(|last| last < now && now < last + TIME_SLICE);
    let yields = !has_time || handled >= FULL_MAILBOX;
    if yields {
        LAST_YIELD.set(Some(now));
    }
    yields
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_yields_once_in_each_time_slice_and_always_on_a_paused_clock() {
        let start = Instant::now();
        let yields_after = |micros| must_yield_at(start + Duration::from_micros(micros), BUDGET);
        assert_eq!([0, 1, 99, 100, 199, 5_000].map(yields_after), [true, false, false, true, false, true]);
        assert_eq!([5_000, 5_050, 5_050, 5_050].map(yields_after), [true, false, true, true]);
    }

    #[test]
    fn an_actor_yields_after_a_full_mailbox_and_begins_a_new_time_slice() {
        let start = Instant::now();
        let yields = |(micros, handled)| must_yield_at(start + Duration::from_micros(micros), handled);
        let checks = [(0, BUDGET), (40, FULL_MAILBOX - BUDGET), (50, FULL_MAILBOX), (149, BUDGET)];
        assert_eq!(checks.map(yields), [true, false, true, false]);
    }
}
