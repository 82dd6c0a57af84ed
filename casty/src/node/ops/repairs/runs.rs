//! Cancels runs, and skips their undos.

use super::Repairs;
use crate::actor::{AskError, AskFailure};
use crate::base::line;
use crate::ledger::{Cancel, CancelCause, RunKey, RunState, Steer};
use crate::node::ops::monitor::inspect::runs::{CancelReport, RunDetails, RunName};
use crate::node::ops::report::MonitorError;

impl Repairs {
    pub(crate) async fn cancel_run(&self, name: &RunName, is_forced: bool) -> Result<RunDetails, MonitorError> {
        let too_late = |state| {
            MonitorError::Refused(format!(
                "cannot cancel {name}: its outcome is fixed already, and its state is `{state}`"
            ))
        };
        let mut before = self.monitoring.inspectors.run_details(name).await?;
        if !matches!(before.state, RunState::Queued | RunState::Open) {
            return Err(too_late(before.state));
        }
        self.steer(name, Steer::Cancel { name: RunKey::name_of_shown(&name.run), began: before.began_ms, is_forced })
            .await?;
        match self.monitoring.inspectors.run_details(name).await {
            // The run has returned between the first read and the cancel.
            Ok(after) if after.began_ms == before.began_ms && after.cancel.is_none() => Err(too_late(after.state)),
            Ok(after) if after.began_ms == before.began_ms => Ok(after),
            // Nothing remains of an ended run of a `#[message(flow)]`. In any case, the request is committed.
            Ok(_) | Err(_) => {
                let cancel =
                    CancelReport::of(Cancel { cause: CancelCause::Operator, is_forced }, before.bound_by.is_some());
                before.cancel = Some(cancel);
                Ok(before)
            }
        }
    }

    pub(crate) async fn skip_undo(&self, name: &RunName, number: u16) -> Result<RunDetails, MonitorError> {
        let run = self.monitoring.inspectors.run_details(name).await?;
        if run.skip != Some(number) {
            let why = format!(
                "cannot skip an undo of {name}: that undo does not fail, or the run has come further; read the run again"
            );
            return Err(MonitorError::Refused(why));
        }
        self.steer(name, Steer::Skip { name: RunKey::name_of_shown(&name.run), number }).await?;
        Ok(run)
    }

    async fn steer(&self, name: &RunName, steer: Steer) -> Result<(), MonitorError> {
        let steered = self.monitoring.inspectors.of(&name.entity_type)?.urgent().steer(&name.id, steer).await;
        // Even an order that has failed may be applied.
        self.monitoring.stuck.outdate();
        steered.map_err(|failure| {
            let may_be_applied =
                matches!(failure, AskFailure::Unknown { .. } | AskFailure::Timeout { .. } | AskFailure::Stopped);
            let why = format!(
                "cannot change {name}: {}; it is safe to repeat this",
                line(&AskError::<String>::from(failure))
            );
            if may_be_applied { MonitorError::Unknown(why) } else { MonitorError::Unavailable(why) }
        })
    }
}
