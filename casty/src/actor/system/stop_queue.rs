//! Tells an `on_stop` that hangs from one that waits behind the hooks of other entities.
//!
//! A node ends many entities together, and their hooks may queue for something that they share, such as a connection
//! pool. That wait is not their fault, so the time of a hook restarts:
//!
//! - whenever an earlier hook finishes. This ends by itself, because the earlier ones run out.
//! - whenever any hook continues after a wait. Hooks that queue twice need this, because none finishes until all have
//!   had their first turn. A loop of retries looks the same, so this has a limit.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

/// How long `on_stop` may run while the queue stands still. New requests for its entity wait meanwhile.
pub(crate) const STOP_MAX: Duration = Duration::from_secs(5);

/// How much longer a hook may run for each other hook, while the queue moves but no earlier hook finishes.
const WAIT_PER_HOOK_MAX: Duration = Duration::from_millis(200);

/// The limit of that time for all other hooks together.
const WAIT_FOR_HOOKS_MAX: Duration = Duration::from_secs(60);

/// The running `on_stop` hooks of a node's entities.
#[derive(Default)]
pub(crate) struct StopQueue {
    /// Each running hook holds a clone.
    running: Arc<()>,
    movement: Mutex<Movement>,
}

#[derive(Default)]
struct Movement {
    /// The hooks that finished within [`STOP_MAX`], in the order of both their beginnings and their ends.
    finished: VecDeque<Finished>,
    /// When a hook last continued after a wait.
    continued_at: Option<Instant>,
    /// The latest deadline of a hook that got more time.
    backed_up_until: Option<Instant>,
}

struct Finished {
    began_at: Instant,
    ended_at: Instant,
}

impl StopQueue {
    /// Runs a hook, and calls `on_extension` whenever it gets more time. Returns `None` if its time runs out.
    pub(crate) async fn run<F: Future + Unpin>(&self, mut hook: F, on_extension: impl Fn()) -> Option<F::Output> {
        let _running = Arc::clone(&self.running);
        let began_at = Instant::now();
        let mut deadline = began_at + STOP_MAX;
        let mut others = 0;

        loop {
            if let Some(output) = self.run_until(deadline, &mut hook).await {
                self.movement.lock().finish(began_at);
                return Some(output);
            }

            // The queue and this hook hold a reference each.
            others = others.max(Arc::strong_count(&self.running) as u32 - 2);
            deadline = self.movement.lock().extend(began_at, others)?;
            on_extension();
        }
    }

    /// Returns whether hooks are overdue. Another one would only make the callers of its entity wait.
    pub(crate) fn is_backed_up(&self) -> bool {
        self.movement.lock().backed_up_until.is_some_and(|until| Instant::now() <= until)
    }

    async fn run_until<F: Future + Unpin>(&self, deadline: Instant, hook: &mut F) -> Option<F::Output> {
        let mut has_waited = false;
        let watched = poll_fn(|cx| {
            // The poll at the deadline comes from the timer, and says nothing about the hook.
            let now = Instant::now();
            if has_waited && now < deadline {
                self.movement.lock().continued_at = Some(now);
            }
            has_waited = true;
            hook.poll_unpin(cx)
        });
        timeout_at(deadline, watched).await.ok()
    }
}

impl Movement {
    fn finish(&mut self, began_at: Instant) {
        let ended_at = Instant::now();

        // This hook gives more time than those that began after it, and to more hooks.
        let earlier = self.finished.partition_point(|hook| hook.began_at < began_at);
        self.finished.truncate(earlier);
        let outdated = self.finished.partition_point(|hook| hook.ended_at + STOP_MAX < ended_at);
        self.finished.drain(..outdated);

        self.finished.push_back(Finished { began_at, ended_at });
    }

    /// Returns the next deadline of a hook whose time is up, if it gets one.
    fn extend(&mut self, began_at: Instant, others: u32) -> Option<Instant> {
        let ahead = self.finished.partition_point(|hook| hook.began_at <= began_at);
        let earlier_ended_at = self.finished.range(..ahead).next_back().map(|hook| hook.ended_at);
        let wait_max = WAIT_FOR_HOOKS_MAX.min(WAIT_PER_HOOK_MAX * others);
        let continued_at = self.continued_at.map(|at| at.min(began_at + wait_max));

        let deadline = earlier_ended_at.max(continued_at)? + STOP_MAX;
        let now = Instant::now();
        if deadline <= now {
            return None;
        }

        if self.backed_up_until.is_none_or(|until| until + STOP_MAX < now) {
            tracing::warn!(
                target: "casty::actor::stop_queue",
                hooks = others + 1,
                "`on_stop` hooks are slow, so their entities keep callers waiting, and idle ones stay in memory; check \
                 what the hooks share, such as a connection pool"
            );
        }
        self.backed_up_until = self.backed_up_until.max(Some(deadline));
        Some(deadline)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::future::join_all;
    use tokio::time::sleep;

    use super::*;

    /// Runs hooks that each begin at one second and would end at another. Returns when they ended or were cancelled.
    async fn ends_of(hooks: &[(u64, u64)]) -> Vec<u64> {
        let queue = StopQueue::default();
        let start = Instant::now();
        join_all(hooks.iter().map(async |&(begins, ends)| {
            sleep(Duration::from_secs(begins)).await;
            queue.run(pin!(sleep(Duration::from_secs(ends - begins))), || ()).await;
            start.elapsed().as_secs()
        }))
        .await
    }

    #[tokio::test(start_paused = true)]
    async fn the_time_restarts_when_an_earlier_hook_finishes() {
        assert_eq!(ends_of(&[(0, 4), (1, 8), (2, 99), (6, 7), (9, 10)]).await, [4, 8, 13, 7, 10]);
        assert_eq!(ends_of(&[(0, 99), (1, 99), (2, 4)]).await, [5, 6, 4]);
    }

    #[tokio::test(start_paused = true)]
    async fn hooks_that_retry_forever_get_a_limited_time() {
        for (hooks, seconds) in [(1, 5), (11, 7), (1_000, 65)] {
            let queue = StopQueue::default();
            let start = Instant::now();
            let retry = async || loop {
                sleep(Duration::from_millis(700)).await;
            };
            join_all((0..hooks).map(|_| queue.run(Box::pin(retry()), || ()))).await;
            assert_eq!(start.elapsed().as_secs(), seconds);
        }
    }
}
