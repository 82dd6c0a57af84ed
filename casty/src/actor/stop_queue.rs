//! Tells an `on_stop` that hangs from one that waits behind the hooks of other entities.
//!
//! A node ends many entities together, and their hooks may queue for something that they share, such as a connection
//! pool. That wait is not their fault. So the time of a hook restarts whenever an earlier hook finishes. Later hooks do
//! not count, because a busy node never runs out of them.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

/// How long `on_stop` may run while no earlier one finishes. New requests for its entity wait meanwhile.
pub(crate) const STOP_MAX: Duration = Duration::from_secs(5);

/// The hooks of a node that finished within [`STOP_MAX`], in the order of both their beginnings and their ends.
#[derive(Default)]
pub(crate) struct StopQueue(Mutex<VecDeque<Finished>>);

struct Finished {
    began_at: Instant,
    ended_at: Instant,
}

impl StopQueue {
    /// Runs a hook, and calls `on_extension` whenever it gets more time. Returns `None` if its time runs out.
    pub(crate) async fn run<F: Future + Unpin>(&self, mut hook: F, on_extension: impl Fn()) -> Option<F::Output> {
        let began_at = Instant::now();
        let mut since = began_at;
        loop {
            if let Ok(output) = timeout_at(since + STOP_MAX, &mut hook).await {
                self.finish(began_at);
                return Some(output);
            }

            since = self.last_end_ahead_of(began_at).filter(|ended_at| *ended_at > since)?;
            on_extension();
        }
    }

    fn finish(&self, began_at: Instant) {
        let mut finished = self.0.lock();
        let ended_at = Instant::now();

        // This hook gives more time than those that began after it, and to more hooks.
        let earlier = finished.partition_point(|hook| hook.began_at < began_at);
        finished.truncate(earlier);
        let outdated = finished.partition_point(|hook| hook.ended_at + STOP_MAX < ended_at);
        finished.drain(..outdated);

        finished.push_back(Finished { began_at, ended_at });
    }

    fn last_end_ahead_of(&self, began_at: Instant) -> Option<Instant> {
        let finished = self.0.lock();
        let ahead = finished.partition_point(|hook| hook.began_at <= began_at);
        finished.range(..ahead).next_back().map(|hook| hook.ended_at)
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
    async fn only_an_earlier_hook_that_finishes_gives_more_time() {
        assert_eq!(ends_of(&[(0, 4), (1, 8), (2, 99), (6, 7), (9, 10)]).await, [4, 8, 13, 7, 10]);
        assert_eq!(ends_of(&[(0, 99), (1, 99), (2, 4)]).await, [5, 6, 4]);
    }
}
