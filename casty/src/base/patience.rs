//! A reusable timeout, for many waits in a row of which most end in time.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::task::unconstrained;
use tokio::time::{Instant, Sleep, sleep_until};

use super::time::saturating_add;

/// Does the same as [`tokio::time::timeout`], but can be reused.
///
/// Creating, resetting or dropping a timer takes the lock of all timers. So a wait that ends in time leaves the timer
/// running for the next wait. A wait resets the timer only if the timer fires too early for it, or would fire too late.
/// If all waits have the same time limit, that happens at most once per time limit, however many waits there are. The
/// timer is polled only when it may have fired, or when the waiting task has changed.
#[derive(Default)]
pub(crate) struct ReusableTimeout {
    timer: Option<Pin<Box<Sleep>>>,
    /// The task that the timer wakes.
    woken: Option<Waker>,
}

/// The time limit has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Elapsed;

impl ReusableTimeout {
    /// Waits for `future`, but not longer than `max` from when the future is first pending.
    pub(crate) async fn within<F: Future>(&mut self, max: Duration, future: F) -> Result<F::Output, Elapsed> {
        let (mut future, mut until) = (pin!(future), None);
        poll_fn(|cx| {
            if let Poll::Ready(output) = future.as_mut().poll(cx) {
                return Poll::Ready(Ok(output));
            }
            let now = Instant::now();
            let until = *until.get_or_insert_with(|| saturating_add(now, max));
            self.poll_reached(cx, now, until).map(|()| Err(Elapsed))
        })
        .await
    }

    /// Lets other tasks run, like tokio's `yield_now`. With that alone, only the same worker thread could continue the task, and a
    /// handler may block this thread first. The timer wakes the task on another one.
    pub(crate) async fn yield_now(&mut self) {
        const AT_MOST: Duration = Duration::from_millis(5);
        let _ = self.within(AT_MOST, tokio::task::yield_now()).await;
    }

    fn poll_reached(&mut self, cx: &mut Context<'_>, now: Instant, until: Instant) -> Poll<()> {
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep_until(until)));
        if timer.deadline() > until {
            timer.as_mut().reset(until);
        }
        if now < timer.deadline() && self.woken.as_ref().is_some_and(|waker| waker.will_wake(cx.waker())) {
            return Poll::Pending;
        }
        self.woken = Some(cx.waker().clone());
        // Without `unconstrained`, tokio's budget may be exhausted, and the timer would not learn which task to wake.
        while pin!(unconstrained(timer.as_mut())).poll(cx).is_ready() {
            if timer.deadline() >= until {
                return Poll::Ready(());
            }
            timer.as_mut().reset(until);
        }
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::task::consume_budget;
    use tokio::time::{sleep, timeout};

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_task_that_yields_continues_while_the_next_one_blocks_its_thread() {
        let (continued, has_continued) = std::sync::mpsc::channel();
        let yielding = async move {
            let blocking = tokio::spawn(async move {
                // As before a handler that may block, this wakes the other worker.
                tokio::spawn(async {});
                tokio::spawn(async {});
                has_continued.recv_timeout(Duration::from_secs(20))
            });
            ReusableTimeout::default().yield_now().await;
            continued.send(()).unwrap();
            blocking.await
        };
        assert_eq!(tokio::spawn(yielding).await.unwrap().unwrap(), Ok(()));
    }

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn each_wait_has_the_full_time_limit() {
        let (mut patience, started) = (ReusableTimeout::default(), Instant::now());
        for _ in 0..3 {
            assert_eq!(patience.within(SECOND, sleep(SECOND * 9 / 10)).await, Ok(()));
        }
        assert_eq!(patience.within(SECOND, pending::<()>()).await, Err(Elapsed));
        assert!(started.elapsed().abs_diff(SECOND * 37 / 10) < Duration::from_millis(10), "{:?}", started.elapsed());
    }

    #[tokio::test(start_paused = true)]
    async fn a_time_limit_may_be_shorter_than_the_previous_one() {
        let mut patience = ReusableTimeout::default();
        assert_eq!(patience.within(Duration::MAX, sleep(SECOND)).await, Ok(()));
        let started = Instant::now();
        assert_eq!(patience.within(SECOND, pending::<()>()).await, Err(Elapsed));
        assert_eq!(patience.within(SECOND, pending::<()>()).await, Err(Elapsed));
        assert!(started.elapsed().abs_diff(2 * SECOND) < Duration::from_millis(10), "{:?}", started.elapsed());
    }

    #[tokio::test(start_paused = true)]
    async fn a_wait_that_starts_without_budget_ends() {
        let mut patience = ReusableTimeout::default();
        let spending = async {
            let spent = poll_fn(|cx| {
                while pin!(consume_budget()).poll(cx).is_ready() {}
                Poll::Ready(())
            });
            spent.await;
            patience.within(SECOND, pending::<()>()).await
        };
        let started = Instant::now();
        // If the timer wakes no task, the outer timeout ends the test.
        assert_eq!(timeout(2 * SECOND, spending).await, Ok(Err(Elapsed)));
        assert!(started.elapsed().abs_diff(SECOND) < Duration::from_millis(10), "{:?}", started.elapsed());
    }

    #[tokio::test(start_paused = true)]
    async fn a_ready_future_never_times_out() {
        let mut patience = ReusableTimeout::default();
        assert_eq!(patience.within(SECOND, pending::<()>()).await, Err(Elapsed));
        assert_eq!(patience.within(Duration::ZERO, async { 7 }).await, Ok(7));
    }
}
