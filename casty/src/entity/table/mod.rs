//! The replicated state of entities: the log entries of a data group, and how to apply them.
//!
//! A log entry is a batch of [records](Record). The result of applying it depends only on the [table](GroupState) and
//! the entry, so every replica has the same rows and the same replies.

mod dedup;
mod external;
mod ids;
mod record;
mod replay;
mod row;
mod snapshot;
mod state;
mod writer;

pub(crate) use dedup::{Kept, Recorded, SessionTable};
pub(crate) use external::ExternalRow;
pub(crate) use ids::{IdPage, IdRange};
#[cfg(feature = "sim")]
pub(crate) use record::{Command, decode_command, is_known};
pub(crate) use record::{Record, Reply, encode_batch_header, encode_expire};
pub(crate) use replay::Replay;
use row::describe_row;
pub(crate) use row::{Row, RowInfo};
pub(crate) use state::{BatchOutcome, GroupState, SharedState};
