//! Measures the delays of reminders in simulated time, which no fault of a clock changes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::actor::{Actor, Ctx};

/// The delays that handlers have set on all nodes of a simulation. Each node provides a clone.
#[derive(Clone, Default)]
pub(in crate::testkit) struct TrueDelays(Arc<Mutex<Ends>>);

#[derive(Default)]
struct Ends {
    now: Duration,
    by_number: BTreeMap<u64, Duration>,
}

impl TrueDelays {
    /// Returns the value that the node of a handler provides. Outside a simulation, it knows no delay.
    pub(super) fn of<A: Actor>(ctx: &Ctx<A>) -> Self {
        ctx.provided::<Self>().map_or_else(Self::default, |delays| Self::clone(&delays))
    }

    pub(in crate::testkit) fn set_time(&self, now: Duration) {
        self.0.lock().now = now;
    }

    /// Notes that a delay begins. If its handler runs twice, either run may be the one that is committed, so the first counts.
    pub(super) fn begin(&self, number: u64, delay: Duration) {
        let mut ends = self.0.lock();
        let end = ends.now + delay;
        ends.by_number.entry(number).or_insert(end);
    }

    /// Returns how much of a delay has not passed yet.
    pub(super) fn rest(&self, number: u64) -> Option<Duration> {
        let ends = self.0.lock();
        Some(ends.by_number.get(&number)?.saturating_sub(ends.now))
    }
}
