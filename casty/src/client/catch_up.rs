//! Finds out whether the client has received what its node knew at some time.
//!
//! News of leaders share the connection with replies, and can wait for seconds behind large ones. So before a client concludes that
//! a group has no leader, it asks its node a question. The answer arrives after everything that the node has sent before.

use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

/// How long a client waits for the answer. Then it relies on the news that it has.
const CATCH_UP_MAX: Duration = Duration::from_secs(10);

/// How recent the client's news are.
#[derive(Default)]
pub(super) struct CatchUp {
    /// When the last question began that has ended.
    reached: watch::Sender<Option<Instant>>,
    requested: Notify,
}

impl CatchUp {
    /// Returns whether the news until `time` have arrived. If that is not known, the client asks. `time` must not be in the future.
    pub(super) fn has_reached(&self, time: Instant) -> bool {
        let has_reached = *self.reached.borrow() >= Some(time);
        if !has_reached {
            self.requested.notify_one();
        }
        has_reached
    }

    /// Waits until the news until now have arrived.
    pub(super) async fn wait(&self) {
        let now = Instant::now();
        self.requested.notify_one();
        // `self` keeps the sender, so the wait cannot fail.
        let _ = self.reached.subscribe().wait_for(|reached| *reached >= Some(now)).await;
    }

    /// Runs a `round_trip` to the node when one is requested, one at a time.
    pub(super) async fn run<F: Future<Output = ()>>(&self, round_trip: impl Fn() -> F) {
        loop {
            self.requested.notified().await;
            let begun = Instant::now();
            let _ = timeout(CATCH_UP_MAX, round_trip()).await;
            self.reached.send_replace(Some(begun));
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    /// Returns how long `test` takes if each round trip takes `latency`.
    async fn time_of(latency: Duration, test: impl AsyncFnOnce(&CatchUp)) -> Duration {
        let (catch_up, start) = (CatchUp::default(), Instant::now());
        tokio::select! {
            () = catch_up.run(|| sleep(latency)) => {}
            () = test(&catch_up) => {}
        }
        start.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn the_answer_to_an_earlier_question_does_not_count() {
        let latency = Duration::from_secs(3);
        let took = time_of(latency, async |catch_up| {
            let start = Instant::now();
            assert!(!catch_up.has_reached(start));
            sleep(latency / 2).await;
            catch_up.wait().await;
            assert!(catch_up.has_reached(start));
        });
        assert_eq!(took.await, 2 * latency);
    }

    #[tokio::test(start_paused = true)]
    async fn the_wait_for_a_node_that_does_not_answer_is_limited() {
        assert_eq!(time_of(100 * CATCH_UP_MAX, async |catch_up| catch_up.wait().await).await, CATCH_UP_MAX);
    }
}
