//! The replicated state of entities: the log entries of a data group, and how to apply them.
//!
//! A log entry is a batch of [records](Record). The result of applying it depends only on the [table](GroupState) and
//! the entry, so every replica has the same rows and the same replies.

mod cold;
mod dedup;
mod entity_rows;
mod external;
mod handled;
mod ids;
mod indexes;
mod look;
#[cfg(feature = "sim-core")]
mod maps;
pub(crate) mod mirrors;
mod record;
mod remains;
mod replay;
mod row;
mod run_lists;
mod run_search;
mod runs;
mod sizes;
mod snapshot;
mod split;
mod state;
mod stuck;
mod variants;
mod versions;
mod writer;

pub(crate) use dedup::{Kept, Recorded, SessionTable};
pub(crate) use entity_rows::{
    END_OF_ID, EntityRow, Move, RowName, Timing, due_of, order_prefix, post_name, rows_prefix, type_of,
};
pub(crate) use external::ExternalRow;
pub(crate) use ids::{IdPage, IdRange};
pub(crate) use indexes::{IndexPage, IndexRange, LEFT_OUT_NAMED_MAX};
pub(crate) use look::EntryPage;
#[cfg(feature = "export")]
pub(crate) use look::STATES_AT_ONCE;
pub(crate) use look::{Committed, MapEnds};
#[cfg(feature = "sim")]
pub(crate) use record::is_known;
pub(crate) use record::{
    Command, Record, Reply, Step, add_steps, decode_command, encode_batch_header, encode_drop_replies,
    encode_end_sessions, encode_expire, encode_loss, encode_mirror_step, encode_split, is_split,
};
pub use remains::RemainsKind;
pub(crate) use remains::{Hits, Subject};
pub(crate) use replay::Replay;
use row::describe_row;
pub(crate) use row::{Row, RowInfo};
pub(crate) use run_lists::{RUN_SPACES, RunFilter, RunLine, RunPage, RunProgress, RunView};
pub(crate) use run_search::RunSearch;
pub(crate) use runs::{Place, RunCount, RunCounts, SeenRun};
pub(crate) use sizes::Sizes;
pub(crate) use split::Child;
pub(crate) use state::{BatchOutcome, GroupState, SharedState};
pub(crate) use stuck::{OF_RUN, STUCK_FAILURES, StuckCount, StuckRow};
pub(crate) use variants::{NAMED_USERS, VariantUsers};
pub(crate) use versions::VersionCounts;
