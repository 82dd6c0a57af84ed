//! Consensus: one host runs many groups, and each group has a log, a state machine and a leader (Ongaro and Ousterhout,
//! "In Search of an Understandable Consensus Algorithm", 2014). Only the folder `engine` names the consensus library.
//!
//! This module is for code that builds on consensus directly: a [`Group`] of a [`Host`] replicates a [`Machine`].
//! Ordinary programs only see the [`GroupStatus`] that [`Node::groups`](crate::cluster::Node::groups) returns.

mod elections;
mod engine;
mod error;
mod gate;
mod group;
mod host;
mod leader;
mod leadership;
mod links;
mod lost;
mod machine;
mod meters;
mod retention;
mod roster;
mod settings;
#[cfg(test)]
mod tests;

pub(crate) use engine::{Birth, Freezing, Frozen, Parent, Replayed, apply_splits, begin, stored_voters, take_over};
#[cfg(feature = "sim")]
pub(crate) use engine::{Envelope, samples};
pub use error::{NotLeader, ProposeError, RaftError, Refusal};
pub(crate) use gate::Hold;
pub use group::{Group, GroupStatus, ProposalDone, Proposed};
pub use host::Host;
pub(crate) use host::Start;
pub use leader::{LeaderId, Leadership};
pub use links::{DataSent, Links};
pub(crate) use lost::{LOST_TWICE, LostLeaders};
pub use machine::{Machine, MachineSnapshot, Read};
pub(crate) use retention::{Demand, Retention};
pub use roster::{Roster, RosterChange};
pub use settings::RaftSettings;

/// The largest command, in bytes. The message that carries the command can also carry earlier entries, and it must fit
/// in the peer's consensus lane, which is twice as large.
pub const COMMAND_BYTES_MAX: usize = 8 << 20;
