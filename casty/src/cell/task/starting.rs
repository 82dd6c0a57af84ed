//! Begins an actor: at the start of its cell, after a failure, and after a delete.

use std::future::poll_fn;
use std::time::Duration;

use tokio::time::timeout;

use super::CellTask;
use crate::actor::mailbox::Received;
use crate::base::{BoxError, Lineage};
use crate::cell::hung::watched;
use crate::cell::observed::observed;
use crate::cell::recorder::{Stores, Unrecorded};
use crate::cell::states::{End, Kind, Phase};
use crate::cell::unwinding::{hook_unwound, start_failed};
use crate::cell::{Cause, Report};
use crate::ledger::Refusal;

/// The region delivers a waiting repair at once, unless it has no room for it. A singleton then begins without it.
const REPAIR_ARRIVES_WITHIN: Duration = Duration::from_millis(100);

impl CellTask {
    /// Begins to run the actor.
    pub(super) async fn begin(&mut self) -> Result<(), BoxError> {
        self.records.check_readable()?;
        self.phase = Phase::Running;
        self.run_on_start(if self.kind == Kind::Singleton { Stores::Revealed } else { Stores::Changed }).await?;
        if self.kind == Kind::Singleton {
            self.host.singleton_started();
        }
        self.shared.may_block.end();
        Ok(())
    }

    pub(super) async fn begin_after_repair(&mut self) -> Result<Option<End>, BoxError> {
        if let Ok(Received::Batch) = timeout(REPAIR_ARRIVES_WITHIN, poll_fn(|cx| self.poll_next(cx))).await
            && let Some(end) = self.handle_fetched().await?
        {
            return Ok(Some(end));
        }
        if self.phase == Phase::New {
            self.begin().await?;
        }
        Ok(None)
    }

    /// Restarts the actor from its last record.
    pub(super) async fn restart(&mut self) -> Result<(), BoxError> {
        self.recorder().restart()?;
        self.host.report(Report::Restarted);
        match self.phase {
            Phase::Running => self.run_on_start(Stores::Changed).await,
            // The run of a deleted entity needs no `on_start`, which might store state.
            Phase::New => Ok(()),
        }
    }

    /// Replaces a deleted actor by a new one.
    pub(super) async fn forget(&mut self) -> Result<(), BoxError> {
        self.phase = Phase::New;
        self.recorder().forget()?;
        match self.kind {
            Kind::Singleton => self.begin().await,
            // Its `on_start` may store state, so it waits for the next message.
            Kind::Entity => Ok(()),
        }
    }

    /// Runs `on_start`, whose record precedes every reply.
    async fn run_on_start(&mut self, stores: Stores) -> Result<(), BoxError> {
        let callers = self.callers.take();
        self.note_commits();
        self.ledger().begin_start();
        let has_hook = if let Some(started) = self.instance.on_start() {
            // If the cell stops while it waits for a thread, `on_stop` must not run.
            self.phase = Phase::New;
            self.shared.may_block.begin(&self.scope, None).await;
            self.phase = Phase::Running;
            self.scope.begin(self.records.version(), self.sends, self.scope.next_hook(), callers, "on_start");
            let started = observed(started, &Lineage::default(), &self.scope, &*self.host, &self.shared.env);
            match watched(started, &self.scope, &*self.host).await {
                Ok(started) => started.map_err(start_failed)?,
                Err(panic) => return Err(hook_unwound("on_start", panic)),
            }
            true
        } else {
            false
        };
        if self.instance.existence().is_deleted {
            return Err("on_start has called `ctx.delete()`; delete the entity in a handler".into());
        }
        if has_hook && stores == Stores::Changed && !self.records.has_state() {
            self.ledger().defer_reminders().map_err(start_failed)?;
        }
        if has_hook || stores != Stores::Changed {
            self.record_hook(Cause::Start, self.scope.take(), stores).map_err(|why| match why {
                // The function of an index has read it. The type of this error lets the group move.
                Unrecorded::Refused(Refusal::NewerEntry(entry)) => entry.into(),
                why => start_failed(why),
            })?;
        }
        self.ledger().end_start();
        Ok(())
    }
}
