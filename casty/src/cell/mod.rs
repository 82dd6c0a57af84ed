//! The cell of an entity: the task that runs its handlers, and holds back their effects until they are committed.
//!
//! The cell passes the effects of each handler (changed state, reply, sent messages) to its region, which decides when to release them.
//! The state in memory may be ahead of the committed state, but nothing that depends on uncommitted state leaves the cell.
//!
//! The region puts a request into the [`inbox`]. The [`task`] takes it, lets the [ledger](crate::ledger) judge its guard, and runs the
//! handler of the [`instance`]. The [`recorder`] turns the changes into a record, which the task [reports](interface) to the region.

mod access;
mod deep;
mod entity_type;
mod flow;
mod gate;
mod hung;
mod inbox;
mod instance;
mod interface;
mod keep;
mod last_sends;
mod may_block;
mod observed;
mod progress;
mod recorder;
mod replacement;
mod scope;
mod states;
mod task;
mod threads;
mod unwinding;

#[cfg(all(test, feature = "cluster"))]
mod tests;

pub(crate) use self::entity_type::{EntityType, Of};
pub use self::flow::{
    AttemptStep, AttemptUndo, CallStep, EndRun, HandlesFlow, ParseRunIdError, Run, RunId, end_run, handle_run,
};
pub use self::flow::{Call, Flow, FlowOutput, IntoStep, Step, Then, await_step, handle_flow, in_order, poll_flow};
pub use self::flow::{ChildStep, FanOutStep, FlowInput, OtherSlot, Slot, StoredSlot, describe_flow, show_result};
pub(crate) use self::flow::{Children, Targets, outcome_of};
pub(crate) use self::gate::HandlerGate;
pub(crate) use self::hung::{HungEntry, HungHandlers};
pub(crate) use self::interface::{Cause, CellHandle, CellParts, Delivery, HOOK_SHARD, Handled, Host};
pub(crate) use self::interface::{HandlerOutcome, Reply, Report, Undelivered, Write};
pub(crate) use self::keep::{Fields, Keep, Nothing};
pub(crate) use self::progress::Progress;
pub(crate) use self::recorder::SNAPSHOT_BYTES_MAX;
pub(crate) use self::threads::HandlerThreads;
