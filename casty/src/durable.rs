//! The types of entities that act by themselves: times of reminders, flows, keys of requests, stuck work, subscriptions and listings.
//! [The guide](crate::guide::durable) shows how to use them.

pub use crate::actor::flow::{Attempt, Call, Flow, Step};
pub use crate::actor::reminders::Reminder;
#[cfg(feature = "cron")]
pub use crate::actor::stored::CronError;
pub use crate::actor::stored::{InvocationId, When};
#[cfg(feature = "cluster")]
pub use crate::entity::{Ids, Key, ScanError, Stuck, StuckKind, Subscription};
