//! The types of entities that act by themselves: times of reminders, flows and their runs, keys of requests, stuck work, subscriptions and
//! listings. The guides to [durable work](crate::guide::durable) and to [flows](crate::guide::flows) show how to use them.

pub use crate::actor::reminders::Reminder;
pub use crate::base::Interruption;
pub use crate::cell::{
    AttemptStep, AttemptUndo, Call, CallStep, ChildStep, FanOutStep, Flow, HandlesFlow, ParseRunIdError, Run, RunId,
    Step,
};
#[cfg(feature = "cluster")]
pub use crate::entity::{Ids, Key, ListedRun, OutcomeError, Runs, ScanError, Stuck, StuckKind, Subscription};
#[cfg(feature = "cron")]
pub use crate::ledger::CronError;
pub use crate::ledger::{
    Attempt, CancelCause, Cancelled, FanOutCount, GaveUp, InvocationId, LeftStep, Outcome, Retry, RunState, When,
};
