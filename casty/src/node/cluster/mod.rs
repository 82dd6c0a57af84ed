//! The parts with which a node takes part in its cluster: it is admitted, follows the meta group, holds replicas, and leaves.

pub(super) mod admission;
mod awaited_point;
pub(super) mod bootstrap;
pub(super) mod hand_over;
pub(super) mod leave;
pub(super) mod marks;
pub(crate) mod meta;
pub(super) mod placement;
pub(super) mod proposals;
pub(super) mod ready;
pub(super) mod replicas;
pub(super) mod splitting;
