//! Names an actor in the log if one of its hooks takes long, or if its parent or its siblings wait for it for long.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::task::AbortHandle;
use tokio::time::sleep;

use crate::actor::life::cell::AnyCell;
use crate::base::{label, spawn_boxed};

const SLOW_AFTER: Duration = Duration::from_secs(10);

/// Logs a warning, unless it is dropped in time.
pub(super) struct SlowWarning(AbortHandle);

impl SlowWarning {
    /// Starts the time. `awaited` returns the child that is being waited for when the time is over.
    pub(super) fn of_child(awaited: impl FnOnce() -> Option<Arc<dyn AnyCell>> + Send + 'static) -> Self {
        Self::start(move || {
            let Some(child) = awaited() else { return };
            let parent = child.family().and_then(|family| family.parent_address());
            tracing::warn!(
                target: "casty::actor::supervision",
                actor = %label(&child.address()),
                parent = %label(&parent.unwrap_or_default()),
                after = ?SLOW_AFTER,
                "a child holds up its supervisor; it may hang in a handler or a hook, and `stop_within` can limit its stop"
            );
        })
    }

    fn of_hook(cell: Arc<dyn AnyCell>, hook: &'static str) -> Self {
        Self::start(move || {
            tracing::warn!(
                target: "casty::actor::supervision",
                actor = %label(&cell.address()),
                hook = %label(&hook),
                after = ?SLOW_AFTER,
                "an actor takes long to start or to stop, and handles no message meanwhile; give its waits a timeout"
            );
        })
    }

    fn start(warn: impl FnOnce() + Send + 'static) -> Self {
        // In a task of its own, the timer doesn't harm an actor whose runtime has no timers.
        let task = spawn_boxed(async move {
            sleep(SLOW_AFTER).await;
            warn();
        });
        Self(task.abort_handle())
    }
}

impl Drop for SlowWarning {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Runs a constructor or a hook, and warns if that takes long.
pub(in crate::actor) async fn warn_if_hook_is_slow<T>(
    cell: &Arc<dyn AnyCell>,
    hook: &'static str,
    mut running: BoxFuture<'_, T>,
) -> T {
    // Most hooks never wait, and need no timer.
    let mut warning = None;
    poll_fn(|cx| {
        let polled = running.as_mut().poll(cx);
        if polled.is_pending() && warning.is_none() {
            warning = Some(SlowWarning::of_hook(Arc::clone(cell), hook));
        }
        polled
    })
    .await
}
