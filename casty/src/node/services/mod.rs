//! The services of a node, for programs, clients and operators. Each one owns its state, its messages and its loop.

pub(crate) mod archive;
pub(crate) mod backup;
pub(super) mod builds;
pub(super) mod clock;
pub(super) mod compaction;
pub(super) mod crowding;
pub(super) mod entity_types;
pub(crate) mod erasure;
pub(super) mod events;
pub(super) mod gateway;
pub(super) mod group_recovery;
pub(super) mod level;
pub(super) mod machines;
pub(super) mod meters;
#[cfg_attr(not(feature = "export"), allow(dead_code, reason = "only `export` has entity types for a mirror"))]
pub(crate) mod mirror;
pub(crate) mod monitor;
pub(super) mod names;
pub(super) mod polls;
pub(crate) mod programs;
pub(crate) mod repairs;
