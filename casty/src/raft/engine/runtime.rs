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

/// The interval of the common ticks, counted from the first tick of the process.
///
/// Each group has its own timer for elections. If they fire together, an idle node wakes up less often.
const TICK: Duration = Duration::from_millis(20);

/// The library uses waits that are shorter than this to let other tasks catch up.
const CATCH_UP: Duration = Duration::from_micros(100);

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
        // tokio would round a short wait up to a millisecond. In a test cluster, a commit takes no time.
        if runs_test_cluster() && !ThreadRng::is_seeded() && deadline < Instant::now() + CATCH_UP {
            return TokioRuntime::sleep_until(Instant::now());
        }
        TokioRuntime::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(duration: Duration, future: F) -> Self::Timeout<R, F> {
        TokioRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(deadline: Self::Instant, future: F) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(at_common_tick(deadline), future)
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

/// Returns when a timer of a group fires that is due at `deadline`.
fn at_common_tick(deadline: Instant) -> Instant {
    static FIRST_TICK: OnceLock<Instant> = OnceLock::new();
    // Simulations and test clusters must be repeatable, and their runtimes do not start at a common time.
    if ThreadRng::is_seeded() || runs_test_cluster() {
        return deadline;
    }
    next_tick(deadline, *FIRST_TICK.get_or_init(Instant::now))
}

/// Returns the first tick that is not before `deadline`.
fn next_tick(deadline: Instant, first: Instant) -> Instant {
    // Tests can pause tokio's clock. Its time may then be before the first tick, which was taken from a running clock.
    if deadline < first {
        return deadline;
    }
    first + Duration::from_nanos((deadline - first).as_nanos().next_multiple_of(TICK.as_nanos()) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_fire_together_and_never_early() {
        let first = Instant::now();
        let after = |micros| first + Duration::from_micros(micros);
        for (deadline, tick) in [(1, 20_000), (20_000, 20_000), (20_001, 40_000), (39_999, 40_000), (44_000, 60_000)] {
            assert_eq!(next_tick(after(deadline), first), after(tick), "{deadline}");
        }
    }

    #[test]
    fn a_timer_of_a_paused_clock_before_the_first_tick_is_not_delayed() {
        let now = Instant::now();
        assert_eq!(next_tick(now + TICK / 2, now + TICK), now + TICK / 2);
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
}
