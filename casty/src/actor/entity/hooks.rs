//! Runs `on_start` and `on_stop` of an entity. Their changes and sends get a record, as those of a handler do.

use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::timeout;

use super::life::CellTask;
use super::{Cause, Report};
use crate::actor::scope::Held;
use crate::actor::{DeadReason, Env, Failure, scope};
use crate::base::{BoxError, EntityId, label, line};

/// How long `on_stop` may run when an entity is passivated. New requests for the entity wait meanwhile.
const STOP_MAX: Duration = Duration::from_secs(5);

/// Why the effects of `on_stop` are lost when the region has closed.
const NOT_LEADING: &str = "this node no longer leads the entity's group";

impl CellTask {
    /// Runs `on_start`, whose record precedes every reply. With `stores`, the state is stored even if nothing changes it.
    pub(super) async fn run_on_start(&mut self, stores: bool) -> Result<(), BoxError> {
        let callers = self.callers.take();
        let committed = self.core.progress.committed();
        self.ledger().committed(committed);
        self.ledger().drop_deferred();
        self.ledger().is_starting = true;
        let has_hook = if let Some(started) = self.instance.on_start() {
            // If the cell stops while it waits for a thread, `on_stop` must not run.
            self.has_begun = false;
            self.core.may_block.begin(None).await;
            self.has_begun = true;
            self.scope.begin(self.version, self.sends, self.scope.next_hook(), callers);
            let started = AssertUnwindSafe(scope::enter(self.scope.clone(), started)).catch_unwind().await;
            let started =
                started.map_err(|panic| format!("on_start panicked: {}", Failure::from_panic(panic).reason))?;
            started.map_err(|error| format!("on_start failed: {error}"))?;
            true
        } else {
            false
        };
        if self.is_deleted() {
            return Err("on_start has called `ctx.delete()`; delete the entity in a handler".into());
        }
        if has_hook && !stores && !self.has_state {
            self.ledger().defer_reminders().map_err(|why| format!("on_start failed: {why}"))?;
        }
        if has_hook || stores {
            self.record_hook(Cause::Start, self.scope.take(), stores)
                .map_err(|why| format!("on_start failed: {why}"))?;
        }
        self.ledger().is_starting = false;
        Ok(())
    }

    /// Stops the instance and then reports [`Report::Gone`]. Until then, new requests wait, and the entity is not loaded again.
    pub(super) async fn passivate(mut self) {
        // The next leader gets a request whose guard was checked, and whose handler has not run.
        self.guard = None;
        self.ledger().discard();
        let (before, ran) = (self.version, timeout(STOP_MAX, self.run_on_stop()).await);
        let sends = self.last_sends();
        // A run that `on_stop` woke would load the entity again, which would stop again, without end.
        self.ledger().wake_none();
        let recorded = match ran {
            Ok(Ok(false)) => Ok(()),
            Ok(Ok(true)) => caught(|| self.record_hook(Cause::Stop, sends, false).map_err(|why| why.to_string())),
            Ok(Err(panic)) => Err(panic),
            Err(_) => {
                tracing::warn!(actor = %label(&self.instance.name()), entity = %label(&self.scope.id), after = ?STOP_MAX, "cancelled the on_stop of an entity, because it took too long");
                Ok(())
            }
        };
        let Self { scope, instance, core, host, version, .. } = self;
        let (actor, id) = (instance.name(), &scope.id);
        // A `Drop` is the user's code, and may panic.
        let _ = std::panic::catch_unwind(AssertUnwindSafe(|| drop(instance)));
        host.report(Report::Gone);
        if let Err(why) = recorded {
            warn_of_loss(actor, id, &why);
        } else if version > before && poll_fn(|cx| core.progress.poll(cx, version, 0)).await.is_err() {
            warn_of_loss(actor, id, NOT_LEADING);
        }
    }

    /// Runs `on_stop` when nothing can be committed any more. Its sends go to dead letters.
    pub(super) async fn run_on_stop_in_vain(&mut self) {
        // These belong to a handler that was cancelled. It runs again on the next leader.
        drop(self.scope.take());
        self.ledger().discard();
        self.guard = None;
        let ran = self.run_on_stop().await;
        let has_sent = !self.last_sends().is_empty() || self.ledger().has_own();
        let mut has_changed = || caught(|| self.next_change(&[], false).map_err(|why| why.to_string())) != Ok(None);
        match ran {
            Ok(true) if has_sent || has_changed() => warn_of_loss(
                self.instance.name(),
                &self.scope.id,
                "the entity has failed, or this node no longer leads its group",
            ),
            Ok(_) => {}
            Err(panic) => warn_of_loss(self.instance.name(), &self.scope.id, &panic),
        }
    }

    /// Runs `on_stop`. Returns whether the actor has one, or its panic.
    async fn run_on_stop(&mut self) -> Result<bool, String> {
        let Some(stopped) = self.has_begun.then(|| self.instance.on_stop()).flatten() else { return Ok(false) };
        self.core.may_block.begin(None).await;
        self.scope.begin(self.version, self.sends, self.scope.next_hook(), None);
        let ran = AssertUnwindSafe(scope::enter(self.scope.clone(), stopped)).catch_unwind().await;
        ran.map(|()| true).map_err(|panic| format!("on_stop panicked: {}", Failure::from_panic(panic).reason))
    }

    /// Takes the sends of `on_stop`. Unlike a handler, it does not run again, so a send that is dropped becomes a dead letter.
    fn last_sends(&self) -> Vec<Held> {
        let watched = |send: Held| -> Held {
            let mut unsent = Unsent(Some((self.core.env.clone(), self.scope.id.clone())));
            Box::new(move || {
                unsent.leaves();
                send()
            })
        };
        self.scope.take().into_iter().map(watched).collect()
    }
}

/// Records a dead letter when it is dropped before its message leaves.
struct Unsent(Option<(Arc<Env>, EntityId)>);

impl Unsent {
    fn leaves(&mut self) {
        self.0 = None;
    }
}

impl Drop for Unsent {
    fn drop(&mut self) {
        if let Some((env, id)) = self.0.take() {
            env.dead_letters()
                .record(DeadReason::Unavailable, "a message of `on_stop`", || format!("a target of {id}"));
        }
    }
}

/// Runs `work`, which calls the user's `Serialize`.
fn caught<T>(work: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    std::panic::catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| Err(Failure::from_panic(panic).reason))
}

fn warn_of_loss(actor: &str, id: &EntityId, why: &str) {
    tracing::warn!(actor = %label(&actor), entity = %label(&id), why = %line(&why), "the changes and sends of on_stop may be lost");
}
