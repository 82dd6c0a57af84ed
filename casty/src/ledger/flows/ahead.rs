//! Decides about a reminder whose planned time lies ahead. Only its row is read, so no entity is loaded.

use super::{RunRow, no_flow};
use crate::base::label;
use crate::codec::tag_of_version;
use crate::ledger::refusal::FlowFault;
use crate::ledger::{FlowOf, Refusal, StoredReminder, unpack};

/// The verdict on a reminder before its planned time.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Ahead {
    Waits,
    /// It is a run that names no time. Its time is "now" by a clock that was ahead, so it fires.
    Fires,
    /// It is a run that this program cannot continue. An operator has to learn that before the run wakes.
    Fails(Refusal),
}

impl Ahead {
    /// Judges the content of a row. `flows` are those of its entity type, if this node runs the type.
    pub(crate) fn of(content: &[u8], flows: Option<&[FlowOf]>, now: u64) -> Self {
        let Ok(Some(run)) = RunRow::of(content) else {
            let begins_now =
                unpack(content).is_ok_and(|it: StoredReminder| it.begins_run_now(flows.unwrap_or_default()));
            return if begins_now { Self::Fires } else { Self::Waits };
        };
        let (flow, version) = run.flow();
        match flows {
            _ if !run.awaits_its_time(now) => Self::Fires,
            // Undos are stored, or their firing says what they lack.
            _ if run.undoing().is_some() => Self::Waits,
            None => Self::Waits,
            Some(flows) => match (FlowOf::find(flows, tag_of_version(flow, version)), &run.open) {
                (None, _) => Self::Fails(no_flow(flow, version)),
                (Some(function), Some(open)) if !function.may_make(open.kind.name(), &open.name) => {
                    let step = open.name().to_string();
                    Self::Fails(FlowFault::NoOpenStep { flow: label(&flow).to_string(), version, step }.into())
                }
                (Some(_), _) => Self::Waits,
            },
        }
    }
}
