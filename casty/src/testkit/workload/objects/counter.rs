//! A counter that only grows.

use std::time::Duration;

use crate::prelude::*;
use crate::testkit::sim::hold_thread;

/// One of so many requests holds the thread of its handler.
const COMPUTED: u64 = 50;

#[message]
pub(in crate::testkit::workload) struct Add {
    pub(in crate::testkit::workload) ask: u64,
    pub(in crate::testkit::workload) amount: u64,
}

#[message]
pub(in crate::testkit::workload) struct Total {
    pub(in crate::testkit::workload) ask: u64,
}

/// The number of amounts that a counter keeps. They are enough for its records to have patches.
const AMOUNTS: usize = 150;

#[persistent(version = 2, renamed(earlier = total), default(amounts = no_amounts))]
pub(in crate::testkit::workload) struct Counter {
    /// The latest amounts, the oldest first.
    amounts: Vec<u64>,
    /// The sum of all earlier amounts.
    earlier: u64,
}

fn no_amounts() -> Vec<u64> {
    vec![0; AMOUNTS]
}

#[actor(name = "casty.testkit.Counter")]
impl Counter {
    fn new(_: EntityId) -> Self {
        Self { amounts: no_amounts(), earlier: 0 }
    }

    /// Yields in the middle of its change, so that a caller can cancel the request there. Some requests compute for a
    /// while.
    #[handler]
    async fn add(&mut self, msg: Add) -> (u64, u64) {
        if msg.ask.is_multiple_of(COMPUTED) {
            hold_thread(Duration::from_millis(50 + msg.ask / COMPUTED % 450));
        }
        let earlier = self.earlier + self.amounts.remove(0);
        tokio::task::yield_now().await;
        self.earlier = earlier;
        self.amounts.push(msg.amount);
        (msg.ask, self.sum())
    }

    #[handler]
    fn total(&self, msg: Total) -> (u64, u64) {
        (msg.ask, self.sum())
    }

    fn sum(&self) -> u64 {
        self.earlier + self.amounts.iter().sum::<u64>()
    }
}
