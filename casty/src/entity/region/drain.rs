//! Lets the calls and the handlers of regions end before their groups move, split or stop. Otherwise they would run twice.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::{OwnedMutexGuard, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

use super::{Region, Signal};
use crate::base::{deadline, join_all};
use crate::entity::runner::Course;

/// How long all entities wait for the running handlers. A handler that takes longer is slow.
const QUICK_HANDLERS_MAX: Duration = Duration::from_millis(30);

/// How long the asks of other groups' handlers wait at first. Each further wait is twice as long, so that the handlers of these asks
/// have time to end too.
const ASKS_WAIT_MIN: Duration = Duration::from_millis(50);

/// The longest of these waits.
const ASKS_WAIT_MAX: Duration = Duration::from_secs(1);

/// Regions whose runners begin no more firings. All their work continues when this is dropped, if the node still leads.
#[must_use = "the work continues when this is dropped"]
pub(crate) struct Drain {
    regions: Vec<Arc<Region>>,
    /// One for each region, because it has one drain at a time.
    turns: Vec<OwnedMutexGuard<()>>,
    deadline: Instant,
}

impl Drain {
    /// Waits until the open firings and then the running handlers of these regions have ended, within `patience`. Afterwards, only the
    /// handlers of slow messages wait. `course` says whether the attempts of flows are awaited or carried.
    pub(super) async fn begin(regions: Vec<Arc<Region>>, course: Course, patience: Duration) -> Self {
        let mut drain = Self { regions: Vec::new(), turns: Vec::new(), deadline: deadline(patience) };
        let mut beginnings = Vec::new();
        for region in &regions {
            drain.turns.push(region.draining.clone().lock_owned().await);
            drain.regions.push(region.clone());
            beginnings.push(region.winding_down.lock().await);
        }
        drain.deadline = deadline(patience);
        let wound_down = drain.steer(course);
        if timeout_at(drain.deadline, wound_down).await.is_err() && !patience.is_zero() {
            tracing::warn!(
                target: "casty::entity::region::drain",
                after = ?patience,
                "attempts of flows, or reminders and their `complete_later` calls have not ended in time, and may run again; see `NodeConfig::drain_timeout`"
            );
        }
        // Handlers have continued to begin while the calls took their time.
        drain.deadline = drain.deadline.max(deadline(patience / 2));
        drain.seal().await;
        drain.stop_only_slow_ones();
        drain
    }

    /// Begins like [`begin`](Self::begin), but leaves out the regions that are moving or splitting. It waits only for their calls and
    /// handlers, and not for their `on_stop`s and their commits.
    pub(crate) async fn begin_beside_others(regions: Vec<Arc<Region>>, patience: Duration) -> Self {
        let mut free = Vec::new();
        let mut taken = Vec::new();
        for region in regions {
            if region.draining.try_lock().is_ok() {
                free.push(region);
            } else {
                taken.push(region);
            }
        }
        let drain = Self::begin(free, Course::WindingDown, patience).await;
        for region in taken {
            drop(region.winding_down.lock().await);
        }
        drain
    }

    /// Adds the regions that are not part of this drain yet. Returns whether there were any.
    pub(crate) async fn add(&mut self, mut regions: Vec<Arc<Region>>, patience: Duration) -> bool {
        regions.retain(|region| !self.regions.iter().any(|known| Arc::ptr_eq(known, region)));
        if regions.is_empty() {
            return false;
        }
        let mut more = Self::begin(regions, Course::WindingDown, patience).await;
        self.regions.append(&mut more.regions);
        self.turns.append(&mut more.turns);
        true
    }

    /// Lets all handlers begin again. The runners still begin no firings.
    pub(crate) fn open(&self) {
        for region in &self.regions {
            region.gate.open();
        }
    }

    /// Waits until no handler runs, lets none begin, and stops the runners. The regions then have all reports and moves.
    pub(crate) async fn finish(&self) {
        self.seal().await;
        for region in &self.regions {
            let handlers = region.gate.seal();
            if handlers > 0 {
                tracing::warn!(
                    target: "casty::entity::region::drain",
                    group = %region.group,
                    handlers,
                    "handlers have not ended in time, and may run again; see `NodeConfig::drain_timeout`"
                );
            }
        }
        self.steer(Course::Stopped).await;
    }

    /// Waits for a moment at which no handler runs, until the deadline.
    async fn seal(&self) {
        while timeout(QUICK_HANDLERS_MAX, self.each(|region| region.gate.seal_when_idle().boxed())).await.is_err() {
            // A handler may wait for an entity behind one of the gates.
            self.stop_only_slow_ones();
            let mut wait = ASKS_WAIT_MIN;
            loop {
                if Instant::now() >= self.deadline {
                    return;
                }
                let ended = self.each(|region| region.gate.slow_ones_ended().boxed());
                if timeout_at(self.deadline.min(deadline(wait)), ended).await.is_ok() {
                    break;
                }
                for region in &self.regions {
                    region.gate.pass_asks();
                }
                wait = ASKS_WAIT_MAX.min(2 * wait);
            }
        }
    }

    fn stop_only_slow_ones(&self) {
        for region in &self.regions {
            region.gate.stop_only_slow_ones();
        }
    }

    async fn steer(&self, course: Course) {
        let waits: Vec<_> = self.regions.iter().map(|region| steer(region, course).boxed()).collect();
        join_all(waits).await;
    }

    async fn each(&self, wait: fn(&Region) -> BoxFuture<'_, ()>) {
        let waits: Vec<_> = self.regions.iter().map(|region| wait(region)).collect();
        join_all(waits).await;
    }
}

/// Waits until the runner of a region has reached a course, or has stopped.
async fn steer(region: &Region, course: Course) {
    let (reached, has_reached) = oneshot::channel();
    region.signal(Signal::Steer(course, reached));
    // The runner drops the sender.
    _ = has_reached.await;
}

impl Drop for Drain {
    fn drop(&mut self) {
        // The task opens the gate, because it first stops the cells if the node no longer leads.
        for (region, turn) in self.regions.iter().zip(self.turns.drain(..)) {
            region.signal(Signal::Continue(turn));
        }
    }
}
