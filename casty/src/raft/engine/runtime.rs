//! The runtime of the consensus library. It is tokio with two differences: simulations can seed its random numbers, and
//! the timers of all groups fire together.

use std::future::Future;
use std::sync::OnceLock;
use std::time::Duration;

use futures_util::FutureExt;
use openraft::impls::TokioRuntime;
use openraft::{AsyncRuntime, Instant as _, OptionalSend};

use super::quiet::quiet;
use crate::base::{ThreadRng, runs_test_cluster};

/// The interval of the common ticks, counted from the first tick of the process. The library checks elections and
/// heartbeats at the same interval by default.
///
/// Each group has its own timer for these checks. If the timers fired at different times, a node with 13 groups would
/// wake up 650 times a second, and this would be most of the work of an idle node.
const TICK: Duration = Duration::from_millis(20);

/// Waits that are shorter than this do not end at a tick. The library uses them to let other tasks catch up.
const CATCH_UP: Duration = Duration::from_micros(100);

/// A timer that is due less than this after a tick fires at that tick and not at the next one. At the next one, its task
/// might be woken a little late. The following due time would then have passed, and the library would skip it, so the
/// timer would miss every second tick.
const TICK_TOLERANCE: Duration = Duration::from_millis(5);

/// How long a candidate waits for a vote. The library waits only for the shortest election timeout, but a voter with a slow disk
/// needs longer to save its vote.
pub(super) const VOTE_WAIT: Duration = Duration::from_secs(5);

/// A part of the name of the library's calls for votes.
const VOTE_CALL: &str = "::vote::";

type Instant = <TokioRuntime as AsyncRuntime>::Instant;

/// [`TokioRuntime`] with random numbers that can be seeded, with common ticks, and with less in the log.
#[derive(Debug)]
pub(super) struct Runtime(TokioRuntime);

impl AsyncRuntime for Runtime {
    type JoinError = <TokioRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <TokioRuntime as AsyncRuntime>::Sleep;
    type Instant = Instant;
    type TimeoutError = <TokioRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = <TokioRuntime as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = ThreadRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        // Without the box, the compiler would copy the code of each task for both schedulers of tokio.
        TokioRuntime::spawn(quiet(future.boxed()))
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        TokioRuntime::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        static FIRST_TICK: OnceLock<Instant> = OnceLock::new();
        // Simulations must be repeatable, and their runtimes do not start at a common time, so they get no common
        // ticks.
        if ThreadRng::is_seeded() {
            return TokioRuntime::sleep_until(deadline);
        }
        let now = Instant::now();
        // A test cluster gets no common ticks either. They can fire early, and the library then waits again for the rest of the time.
        // If that wait were skipped like the one below, the library would repeat it without end, and the paused clock would stand still.
        if runs_test_cluster() {
            // tokio would round a short wait up to a millisecond. In a test cluster, a commit takes no time.
            let is_short = deadline < now + CATCH_UP;
            return TokioRuntime::sleep_until(if is_short { now } else { deadline });
        }
        TokioRuntime::sleep_until(align_to_tick(deadline, now, *FIRST_TICK.get_or_init(|| now)))
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(duration: Duration, future: F) -> Self::Timeout<R, F> {
        let asks_for_vote = std::any::type_name::<F>().contains(VOTE_CALL);
        TokioRuntime::timeout(if asks_for_vote { duration.max(VOTE_WAIT) } else { duration }, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(deadline: Self::Instant, future: F) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(deadline, future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        TokioRuntime::is_panic(join_error)
    }

    fn thread_rng() -> ThreadRng {
        ThreadRng
    }

    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.0.block_on(future)
    }
}

/// Returns when a timer with this `deadline` fires: at a common tick, counted from `first`, but not before `now`.
fn align_to_tick(deadline: Instant, now: Instant, first: Instant) -> Instant {
    // Tests can pause tokio's clock. Its time may then be before the first tick, which was taken from a running clock.
    if deadline < now + CATCH_UP || now < first {
        return deadline;
    }
    let nanos = |duration: Duration| duration.as_nanos() as u64;
    let past_tick = nanos(deadline - first) % nanos(TICK);
    let before = first + Duration::from_nanos(nanos(deadline - first) - past_tick);
    if past_tick < nanos(TICK_TOLERANCE) && before > now { before } else { before + TICK }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_fire_together() {
        let first = Instant::now();
        let after = |micros| first + Duration::from_micros(micros);
        for (deadline, tick) in
            [(20_000, 20_000), (24_999, 20_000), (25_000, 40_000), (39_999, 40_000), (44_000, 40_000)]
        {
            assert_eq!(align_to_tick(after(deadline), after(10_000), first), after(tick), "{deadline}");
        }
        assert_eq!(
            align_to_tick(after(24_000), after(21_000), first),
            after(40_000),
            "the previous tick is in the past"
        );
    }

    #[test]
    fn a_timer_that_is_woken_late_misses_no_tick() {
        let first = Instant::now();
        for phase in (0..20_000).step_by(500) {
            for woken_late in [50, 700, 1_500, 4_500] {
                let (mut now, mut at) = (first, first + Duration::from_micros(phase) + TICK);
                let own = at;
                for beat in 0..100 {
                    let tick = align_to_tick(at, now, first);
                    let due = Duration::from_micros(20_000 * beat);
                    assert!(tick - first <= due + 2 * TICK, "beat {beat} with phase {phase}, woken {woken_late} late");
                    now = tick + Duration::from_micros(woken_late);
                    // The library computes the next deadline like this.
                    let periods = if now < own { 0 } else { (now - own).as_micros() / TICK.as_micros() + 1 };
                    at = own + TICK * periods as u32;
                }
            }
        }
    }

    #[cfg(feature = "testkit")]
    #[tokio::test(start_paused = true)]
    async fn no_timer_of_a_test_cluster_fires_early() {
        crate::base::note_test_cluster();
        for phase in (0..20_000).step_by(50) {
            let deadline = Instant::now() + TICK + Duration::from_micros(phase);
            Runtime::sleep_until(deadline).await;
            assert!(Instant::now() >= deadline, "phase {phase}");
        }
    }

    #[test]
    fn short_and_expired_waits_are_not_delayed() {
        let now = Instant::now();
        for micros in [0, 1, 99] {
            let deadline = now + Duration::from_micros(micros);
            assert_eq!(align_to_tick(deadline, now, now), deadline);
        }
        assert_eq!(align_to_tick(now, now + TICK, now), now, "the deadline has passed");
        assert_eq!(align_to_tick(now + TICK / 2, now, now + TICK), now + TICK / 2, "before the first tick");
    }
}
