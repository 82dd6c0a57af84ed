//! The types of entities that act by themselves: times of reminders, flows, keys of requests, stuck work, subscriptions and listings.
//! [The guide](crate::guide::durable) shows how to use them.

pub use crate::actor::reminders::Reminder;
pub use crate::cell::{Call, Flow, Step};
#[cfg(feature = "cluster")]
pub use crate::entity::{Ids, Key, ScanError, Stuck, StuckKind, Subscription};
pub use crate::ledger::Attempt;
#[cfg(feature = "cron")]
pub use crate::ledger::CronError;
pub use crate::ledger::{InvocationId, When};
