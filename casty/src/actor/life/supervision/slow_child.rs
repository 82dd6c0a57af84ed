//! Names a child in the log if its parent or its siblings wait for it for long.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::AbortHandle;
use tokio::time::sleep;

use crate::actor::life::cell::AnyCell;
use crate::base::{label, spawn_boxed};

const SLOW_CHILD_AFTER: Duration = Duration::from_secs(10);

/// Logs a warning, unless it is dropped in time.
pub(super) struct SlowChildWarning(AbortHandle);

impl SlowChildWarning {
    /// Starts the time. `awaited` returns the child that is being waited for when the time is over.
    pub(super) fn start(awaited: impl FnOnce() -> Option<Arc<dyn AnyCell>> + Send + 'static) -> Self {
        // In a task of its own, the timer doesn't harm a parent whose runtime has no timers.
        let task = spawn_boxed(async move {
            sleep(SLOW_CHILD_AFTER).await;
            let Some(child) = awaited() else { return };
            let parent = child.family().and_then(|family| family.parent_address());
            tracing::warn!(
                target: "casty::actor::supervision",
                actor = %label(&child.address()),
                parent = %label(&parent.unwrap_or_default()),
                after = ?SLOW_CHILD_AFTER,
                "a child holds up its supervisor; it may hang in a handler or a hook, and `stop_within` can limit its stop"
            );
        });
        Self(task.abort_handle())
    }
}

impl Drop for SlowChildWarning {
    fn drop(&mut self) {
        self.0.abort();
    }
}
