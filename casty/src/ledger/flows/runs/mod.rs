//! The runs of a `#[flow]`. They belong to level 3.
//!
//! A run has one row at a time, whose name is its [key](RunKey). It waits for its turn in the [queue], and is then *open*: its row stands
//! among the reminders, so the runner fires it like one. Each firing [plans](plan) its next step or undo, by the table in [`cancel`]. The
//! last record replaces the row by the [`History`] of the run, which expires like a key.
//!
//! A step with many items is a [`fan`]-out. Its items may be [`children`], whose answers are the outcomes of their own runs.

mod cancel;
mod children;
mod course;
mod fan;
mod first;
mod history;
mod interruption;
mod items;
mod key;
mod past;
mod plan;
mod queue;
mod rate;
mod retry;
#[cfg(feature = "sim")]
pub(crate) mod samples;
mod schedule;
mod story;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;

pub use self::cancel::CancelCause;
pub(in crate::ledger) use self::cancel::{At, Order};
pub(crate) use self::cancel::{Cancel, Steer};
pub(crate) use self::course::{Course, STUCK_AFTER, StepEnd, Undo};
pub(in crate::ledger) use self::course::{Ending, shortened};
pub(crate) use self::fan::Fan;
pub(in crate::ledger) use self::fan::{Item, ItemEnd};
pub(crate) use self::first::Beginning;
pub use self::history::{Cancelled, FanOutCount, LeftStep, Outcome, RunState};
pub(crate) use self::history::{History, ItemState, Items, StepRecord, UndoState};
pub(crate) use self::items::Batch;
pub(in crate::ledger) use self::items::ITEM_BYTES_MAX;
pub(crate) use self::key::RunKey;
pub(in crate::ledger) use self::past::{Note, step_with_undo};
pub(in crate::ledger) use self::plan::Plan;
pub use self::retry::{GaveUp, Retry};
pub(crate) use self::story::{Input, Origin, StartedBy, Story};
use super::RunRow;
use crate::ledger::{Operation, Space, posts, unpack};

/// Panics unless a record leaves each run in one place, ends a run only after its undos, and posts no call of a run that has to stop.
pub(super) fn check_runs(operations: &[Operation]) {
    let last = |space, name: &[u8]| operations.iter().rfind(|it| it.is_on(space, name))?.row().map(|row| row.2);
    for (space, name, content) in operations.iter().filter_map(Operation::row) {
        if RunKey::of_name(name).is_none() {
            continue;
        }
        match (space, content) {
            (Space::Reminders, None) => assert!(last(Space::Ended, name).is_some(), "a run ends without an outcome"),
            (Space::Queued, None) => assert!(last(Space::Reminders, name).is_some(), "a queued run is dropped"),
            (Space::Ended, Some(content)) => {
                assert_eq!(last(Space::Reminders, name), Some(None), "an ended run stays open");
                let steps = unpack::<History>(content).map(|history| history.steps).unwrap_or_default();
                assert!(steps.iter().all(|step| step.end.is_some()), "a run ends in an open step");
                assert!(!steps.iter().any(StepRecord::awaits_undo), "a run ends before its undos");
            }
            _ => {}
        }
    }
    for caller in posts::made_by(operations).filter_map(|post| post.message.caller().ok()?.0) {
        let row = last(Space::Reminders, caller.step.row().as_bytes()).flatten();
        let run = row.and_then(|row| RunRow::of(row).ok().flatten());
        assert!(run.as_ref().is_some_and(|run| run.awaits(&caller.step)), "no step waits for a call");
        assert!(!run.is_some_and(|run| run.withdraws()), "work begins after a cancel");
    }
}
