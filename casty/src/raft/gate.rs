//! Stops the proposals of a group for a moment.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Notify;

/// One hold in the count of a gate. The lower bits count the passes.
const HOLD: u64 = 1 << 32;

/// Counts the proposals that are under way, and admits no more while there is a [`Hold`].
#[derive(Default)]
pub(super) struct Gate {
    count: AtomicU64,
    /// Notified when a pass ends during a hold.
    passed: Notify,
    /// Notified when a hold ends.
    opened: Notify,
}

/// The admission of one proposal. It is dropped when the proposal has its result.
pub(super) struct Pass(Arc<Gate>);

/// The group takes no proposals on this node until this is dropped.
#[must_use = "the group continues when this is dropped"]
pub(crate) struct Hold(Arc<Gate>);

impl Gate {
    /// Admits a proposal, unless there is a hold.
    pub(super) fn try_pass(self: &Arc<Self>) -> Option<Pass> {
        let is_open = self.count.fetch_add(1, Ordering::AcqRel) < HOLD;
        let pass = Pass(self.clone());
        is_open.then_some(pass)
    }

    /// Admits a proposal as soon as there is no hold.
    pub(super) async fn pass(self: &Arc<Self>) -> Pass {
        loop {
            let opened = self.opened.notified();
            match self.try_pass() {
                Some(pass) => return pass,
                None => opened.await,
            }
        }
    }

    /// Waits until the next hold ends.
    pub(super) async fn reopened(&self) {
        self.opened.notified().await;
    }

    /// Admits no more proposals.
    pub(super) fn close(self: &Arc<Self>) -> Hold {
        self.count.fetch_add(HOLD, Ordering::AcqRel);
        Hold(self.clone())
    }

    /// Admits no more proposals, and waits until all admitted ones have their results.
    pub(super) async fn hold(self: &Arc<Self>) -> Hold {
        let hold = self.close();
        loop {
            let passed = self.passed.notified();
            if self.count.load(Ordering::Acquire).is_multiple_of(HOLD) {
                return hold;
            }
            passed.await;
        }
    }
}

impl Drop for Pass {
    fn drop(&mut self) {
        if self.0.count.fetch_sub(1, Ordering::AcqRel) > HOLD {
            self.0.passed.notify_waiters();
        }
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.0.count.fetch_sub(HOLD, Ordering::AcqRel);
        self.0.opened.notify_waiters();
    }
}
