//! Ends a cell: in order, after an error, or when its effects can no longer be committed.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;

use super::CellTask;
use crate::actor::Failure;
use crate::actor::scope::Held;
use crate::actor::system::stop_queue::STOP_MAX;
use crate::base::{BoxError, Lineage, label, line};
use crate::cell::hung::watched;
use crate::cell::last_sends::warn_of_loss;
use crate::cell::observed::observed;
use crate::cell::recorder::{Stores, caught, panicked};
use crate::cell::states::{End, Phase};
use crate::cell::unwinding::refusal_after;
use crate::cell::{Cause, Reply, Report, last_sends};
use crate::ledger::{Asker, Owner, Refusal};

impl CellTask {
    pub(super) async fn end(mut self, ended: std::thread::Result<Result<End, BoxError>>) {
        self.leave_gate();
        match ended.unwrap_or_else(|panic| Err(panicked(panic))) {
            Ok(End::Passivated) => return self.passivate().await,
            Ok(End::Stopped) => {}
            Err(error) => self.end_after(&error),
        }
        if self.phase == Phase::Running {
            self.run_on_stop_in_vain().await;
        }
    }

    /// Ends the cell after an error. Refuses all requests that still wait.
    fn end_after(&mut self, error: &BoxError) {
        if !self.has_lost_group() {
            tracing::error!(
                target: "casty::cell::task",
                actor = %label(&self.instance.name()),
                entity = %label(self.id()),
                error = %line(&error),
                "stopped an entity, because it failed"
            );
        }
        let why = refusal_after(error, self.id());
        if matches!(why, Refusal::NewerEntry(_)) {
            // The group should move even if no request waits, as for a singleton.
            self.refuse(Cause::Start, Reply::Refused(why.clone()));
        }
        let queued = self.instance.take_remaining();
        for request in self.current.take().into_iter().chain(queued) {
            self.refuse(Cause::Request(request), Reply::Refused(why.clone()));
        }
        self.host.report(Report::Gone);
    }

    /// Stops the instance and then reports [`Report::Gone`]. Until then, new requests wait, and the entity is not loaded again.
    async fn passivate(mut self) {
        // The next leader gets a request whose guard was checked, and whose handler has not run.
        self.asker = Asker::Plain;
        self.ledger().discard();
        let before = self.records.version();
        let ran = self.run_on_stop(End::Passivated).await;
        let sends = self.last_sends();
        // A run that `on_stop` woke would load the entity again, which would stop again, without end.
        self.ledger().wake_none();
        let recorded = match ran {
            Ok(false) => Ok(()),
            Ok(true) => caught(|| Ok(self.record_hook(Cause::Stop, sends, Stores::Changed)?)),
            Err(why) => Err(why),
        };
        let Self { scope, instance, shared, host, records, .. } = self;
        let actor = instance.name();
        let version = records.version();
        // A `Drop` is the user's code, and may panic.
        let _ = catch_unwind(AssertUnwindSafe(|| drop(instance)));
        // The region has counted the cells that it stopped. After the report, it stops this one without counting it.
        if recorded.is_err() && shared.progress.incarnation().is_some() {
            shared.env.count_failure();
            host.lost_on_stop();
        }
        host.report(Report::Gone);
        if let Err(why) = recorded {
            warn_of_loss(actor, scope.id(), &why);
        } else if version > before && poll_fn(|cx| shared.progress.poll(cx, version, 0)).await.is_err() {
            warn_of_loss(actor, scope.id(), &"this node no longer leads the entity's group");
        }
    }

    /// Runs `on_stop` when nothing can be committed any more. Its sends go to dead letters.
    async fn run_on_stop_in_vain(&mut self) {
        // These belong to a handler that was cancelled. It runs again on the next leader.
        drop(self.scope.take());
        self.ledger().discard();
        let ran = self.run_on_stop(End::Stopped).await;
        let has_sent = !self.last_sends().is_empty() || self.ledger().has_own();
        let mut is_unchanged =
            || caught(|| Ok(self.recorder().next_change(&[], Stores::Changed)?)).is_ok_and(|change| change.is_none());
        let why = match ran {
            Ok(true) if has_sent || !is_unchanged() => {
                "the entity has failed, or this node no longer leads its group".into()
            }
            Ok(_) => return,
            Err(panic) => panic,
        };
        warn_of_loss(self.instance.name(), self.id(), &why);
    }

    /// Runs `on_stop`. Returns whether the actor has one, or why it has not finished. The wait for a thread does not
    /// count towards its time.
    async fn run_on_stop(&mut self, end: End) -> Result<bool, BoxError> {
        if self.phase == Phase::New {
            return Ok(false);
        }
        let Some(stopped) = self.instance.on_stop() else { return Ok(false) };
        self.shared.may_block.begin(&self.scope, None).await;
        self.scope.begin(self.records.version(), self.sends, self.scope.next_hook(), None, "on_stop");
        let stopped = observed(stopped, &Lineage::default(), &self.scope, &*self.host, &self.shared.env);

        let hook = pin!(watched(stopped, &self.scope, &*self.host));
        let ended = match end {
            End::Passivated => self.shared.env.stop_queue.run(hook, || self.host.extended_on_stop()).await,
            // No request waits for this instance.
            End::Stopped => Some(hook.await),
        };
        match ended {
            Some(Ok(())) => Ok(true),
            Some(Err(panic)) => Err(format!("on_stop panicked: {}", Failure::from_panic(panic).reason).into()),
            None => Err(format!("on_stop was cancelled, because it took more than {STOP_MAX:?}").into()),
        }
    }

    fn last_sends(&self) -> Vec<Held> {
        last_sends::watched(self.scope.take(), &self.shared.env, self.id())
    }
}
