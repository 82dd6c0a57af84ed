//! Tells a test cluster whether subscriptions and followers are still behind their entities.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

/// The reads and the pauses of the streams of one process.
#[derive(Default)]
pub(crate) struct StreamActivity {
    /// Each round that is under way holds a clone.
    rounds: Arc<()>,
    /// Each feed that pauses holds a receiver.
    pauses: watch::Sender<()>,
}

impl StreamActivity {
    /// Counts a round of reads as under way until the result is dropped.
    pub(super) fn begin_round(&self) -> Arc<()> {
        self.rounds.clone()
    }

    /// Sleeps between two rounds of a feed, unless a test cluster ends the pause.
    pub(super) async fn pause(&self, time: Duration) {
        _ = timeout(time, self.pauses.subscribe().changed()).await;
    }

    /// Returns the number of rounds that are under way.
    #[cfg(feature = "testkit")]
    pub(crate) fn open_rounds(&self) -> usize {
        Arc::strong_count(&self.rounds) - 1
    }

    /// Ends all pauses, so that feeds read their changes while no time passes. Returns whether there were any.
    #[cfg(feature = "testkit")]
    pub(crate) fn end_pauses(&self) -> bool {
        self.pauses.send(()).is_ok()
    }
}
