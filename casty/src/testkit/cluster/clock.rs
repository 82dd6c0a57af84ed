//! Pauses tokio's clock.

use std::time::Duration;

use futures_util::FutureExt;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, advance, sleep, sleep_until};

/// The resolution of tokio's timers.
const TICK: Duration = Duration::from_millis(1);

/// Pauses the clock of the current runtime, unless it is paused already, and moves it to a tick of its timers.
pub(super) async fn pause() {
    assert!(
        Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread,
        "cannot start a test cluster: the clock of a runtime with several threads cannot be paused; use a plain `#[tokio::test]`"
    );
    if !is_paused() {
        tokio::time::pause();
    }
    // A clock that stands between two ticks stays between them, and each sleep would take a millisecond too long.
    sleep(TICK).await;
    advance(TICK - time_since_tick()).await;
}

/// tokio has no getter for this, and a second `pause` panics.
fn is_paused() -> bool {
    let before = Instant::now();
    std::thread::sleep(Duration::from_micros(1));
    Instant::now() == before
}

/// Finds the last tick. It is the latest deadline for which a sleep is ready at once.
fn time_since_tick() -> Duration {
    let now = Instant::now();
    let mut shortest = 0;
    let mut longest = TICK.as_nanos() as u64;
    while shortest < longest {
        let middle = shortest.midpoint(longest);
        if unconstrained(sleep_until(now - Duration::from_nanos(middle))).now_or_never().is_some() {
            longest = middle;
        } else {
            shortest = middle + 1;
        }
    }
    Duration::from_nanos(shortest)
}
